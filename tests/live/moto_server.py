"""Serves moto's S3, SQS and DynamoDB through a proxy that can falsify responses: moto_server.py IP PORT LIE"""

import io
import itertools
import json
import re
import sys
import threading
import time

from moto.moto_server.werkzeug_app import DomainDispatcherApplication, create_backend_app
from moto.sqs import models as sqs
from werkzeug.serving import run_simple
from werkzeug.wrappers import Request, Response

ip, port, lie = sys.argv[1:]
moto = DomainDispatcherApplication(create_backend_app)
# moto's conditional writes and transactions are atomic only if it handles one request at a time.
one_at_a_time = threading.Lock()
turns = itertools.count(1)
# moto deduplicates a message only while it is in the queue, whereas SQS does so for five minutes.
deduplicated = set()
late_batches = itertools.count()
moto_receive = sqs.SQSBackend.receive_message


def receive_in_order(backend, queue_name, *args, **kwargs):
    """Works around a bug in moto, which redelivers the last message of an expired FIFO batch first.

    moto releases expired messages one by one during its scan, so the later ones still block the group of the first.
    This releases all of them before the scan, and stops moto's clock so that none expires during it.
    """
    clock = sqs.unix_time_millis
    now = clock()
    sqs.unix_time_millis = lambda: now
    try:
        pending = backend.get_queue(queue_name).pending_messages
        pending -= {message for message in pending if message.visible}
        return moto_receive(backend, queue_name, *args, **kwargs)
    finally:
        sqs.unix_time_millis = clock


sqs.SQSBackend.receive_message = receive_in_order


def is_turn(kind):
    return lie == kind and next(turns) % 10 == 0


def answer(request):
    call = request.headers.get("x-amz-target", "").rpartition(".")[2]
    if call in ("SendMessage", "DeleteMessage") and is_turn(f"drop-{call}"):
        return Response("{}")
    if call == "SendMessage" and b"MessageDeduplicationId" in request.get_data():
        if request.get_data() in deduplicated:
            return Response("{}")
        deduplicated.add(request.get_data())
    request.environ["wsgi.input"] = io.BytesIO(request.get_data())
    if "if-match" in request.headers and is_turn("ignore-condition"):
        del request.environ["HTTP_IF_MATCH"]
    response = Response.from_app(moto, request.environ, buffered=True)
    body = response.get_data()
    if b"<Contents>" in body and is_turn("short-listing"):
        response.set_data(re.sub(rb"<Contents>.*?</Contents>", b"", body, count=1, flags=re.S))
    elif call == "Query" and b'"v"' in body and is_turn("short-listing"):
        response.set_data(json.dumps({"Items": json.loads(body)["Items"][1:]}))
    elif call == "GetItem" and b".25" in body and is_turn("rounded-number"):
        response.set_data(body.replace(b'.25"', b'"'))
    elif call == "TransactWriteItems" and response.status_code == 200 and is_turn("false-cancellation"):
        return Response(json.dumps({"__type": "TransactionCanceledException", "message": "conflict"}), status=400)
    return response


@Request.application
def proxy(request):
    with one_at_a_time:
        response = answer(request)
    is_fifo_batch = b".fifo" in request.get_data() and response.get_data().count(b'"ReceiptHandle"') > 1
    if lie == "late-batches" and is_fifo_batch and next(late_batches) < 3:
        # The delay is longer than the visibility timeout, but shorter than the client's timeout.
        time.sleep(2.5)
    return response


run_simple(ip, int(port), proxy, threaded=True)
