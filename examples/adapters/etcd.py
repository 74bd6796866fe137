"""An etcd adapter. Reads operations and writes responses as JSON lines. Standard library only."""

import base64
import http.client
import json
import queue
import sys
import threading
from typing import Any

printing = threading.Lock()


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def decode(text: str) -> str:
    return base64.b64decode(text).decode()


class Client(threading.Thread):
    """A keyquake client, which runs one operation at a time on its own connection."""
    def __init__(self, address: str) -> None:
        super().__init__(daemon=True)
        self.address = address
        self.link: http.client.HTTPConnection | None = None
        self.operations: queue.Queue[dict[str, Any] | None] = queue.Queue()
        self.start()

    def call(self, path: str, body: dict[str, Any]) -> Any:
        if self.link is None:
            self.link = http.client.HTTPConnection(self.address, timeout=5)
            self.link.connect()  # if this fails, nothing was sent and the operation had no effect
        self.sent = True
        self.link.request("POST", "/v3/kv/" + path, json.dumps(body))
        answer = self.link.getresponse()
        text = answer.read()
        if answer.status != 200:
            raise OSError(text.decode()[:200])
        return json.loads(text)

    def txn(self, compare: list[dict[str, Any]], puts: dict[str, str]) -> bool:
        pairs = [{"key": encode(key), "value": encode(value)} for key, value in puts.items()]
        body = {"compare": compare, "success": [{"requestPut": pair} for pair in pairs]}
        return bool(self.call("txn", body).get("succeeded", False))

    def lists(self, operations: list[list[Any]]) -> Any:
        """Reads all lists atomically, and appends only if none of them has changed since."""
        keys = sorted({key for _, key, _ in operations})
        reads = [{"requestRange": {"key": encode(key)}} for key in keys]
        found = self.call("txn", {"success": reads})["responses"]
        lists, same, done, changed = {}, [], [], {}
        for key, response in zip(keys, found):
            pairs = response["response_range"].get("kvs", [])
            lists[key] = json.loads(decode(pairs[0]["value"])) if pairs else []
            revision = pairs[0]["mod_revision"] if pairs else "0"
            same.append({"key": encode(key), "target": "MOD", "modRevision": revision})
        for name, key, value in operations:
            if name == "append":
                lists[key] = lists[key] + [value]
                changed[key] = json.dumps(lists[key])
            done.append([name, key, value if name == "append" else lists[key]])
        return done if not changed or self.txn(same, changed) else None

    def answer(self, operation: dict[str, Any]) -> dict[str, Any]:
        what, key = operation["do"], operation.get("key", "")
        if what == "txn":
            done = self.lists(operation["ops"])
            return {"ok": done} if done else {"fail": "conflict with another transaction"}
        if what == "read":  # linearizable by default
            pairs = self.call("range", {"key": encode(key)}).get("kvs", [])
            return {"ok": decode(pairs[0]["value"]) if pairs else None}
        if what == "write":
            return {"ok": self.txn([], {key: operation["value"]})}
        same = {"key": encode(key), "target": "VALUE", "value": encode(operation["from"])}
        return {"ok": self.txn([same], {key: operation["value"]})}

    def run(self) -> None:
        while (operation := self.operations.get()) is not None:
            self.sent = False
            try:
                answer = self.answer(operation)
            except Exception as error:  # the state of the connection is unknown
                self.link = None
                answer = {"info" if self.sent else "fail": repr(error)[:200]}
            with printing:
                print(json.dumps({"id": operation["id"], **answer}), flush=True)


clients: dict[int, Client] = {}
for line in sys.stdin:
    asked = json.loads(line)
    if asked["do"] == "close":
        clients.pop(asked["client"]).operations.put(None)
        continue
    if asked["client"] not in clients:
        clients[asked["client"]] = Client(asked["at"]["client"])
    clients[asked["client"]].operations.put(asked)
