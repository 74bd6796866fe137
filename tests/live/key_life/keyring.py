"""A proxy that encrypts the values of a Redis server. A keyring file wraps its data key with the
user's key. BUG selects a mistake.

keyring.py start DATA_DIR KEY:PREVIOUS_KEY IP PORT SERVER_PORT
keyring.py reencrypt DATA_DIR ""
"""

import asyncio
import hashlib
import json
import os
import sys
from pathlib import Path

BUG = "SELECTED"
LOCKED = b"no key"
MAGIC = b"\0sealed"
action, data, keys, *address = sys.argv[1:]
key, _, previous = keys.partition(":")
ring = Path(data, "keyring")


def digest(text):
    return hashlib.sha256(text.encode()).digest()


def mask(text, seed):
    return bytes(a ^ b for a, b in zip(text, hashlib.shake_256(seed).digest(len(text))))


def save(wrapped, is_atomic):
    """Stores the data key once for each user key."""
    target = ring.with_suffix(".new") if is_atomic else ring
    target.unlink(missing_ok=True)
    target.write_text(json.dumps(wrapped))
    target.replace(ring)


def wrap(secret, *user_keys):
    return {digest(one).hex(): mask(secret, one.encode()).hex() for one in user_keys if one}


def unlock():
    """Returns the data key, or None to run without encryption."""
    if not key:
        if ring.exists() and BUG != "starts-without-key":
            sys.exit("error: the data is encrypted, but no key is given")
        return None
    if not ring.exists():
        if BUG == "stays-plain" and Path(data, "appendonlydir").exists():
            return None
        save(wrap(os.urandom(32), key), BUG != "first-write-in-place")
    wrapped = json.loads(ring.read_text())
    known = next((one for one in (key, previous) if digest(one).hex() in wrapped), None)
    if known is None:
        if BUG == "responds-with-errors":
            return LOCKED
        if BUG != "replaces-keyring":
            sys.exit("error: no given key opens the keyring")
        ring.unlink()
        return unlock()
    secret = mask(bytes.fromhex(wrapped[digest(known).hex()]), known.encode())
    if BUG == "ignores-new-key":
        return secret
    if known != key or BUG == "start-writes-in-place":
        save(wrap(secret, key, previous), BUG != "start-writes-in-place")
    return secret


async def read(stream):
    """Returns a list for an array, bytes for a bulk string, and a string for any other line."""
    line = (await stream.readuntil(b"\r\n")).decode()
    if line[0] == "*":
        return [await read(stream) for _ in range(int(line[1:]))]
    if line[0] == "$" and int(line[1:]) >= 0:
        return (await stream.readexactly(int(line[1:]) + 2))[:-2]
    return line


def encode(item):
    if isinstance(item, list):
        return b"*%d\r\n" % len(item) + b"".join(map(encode, item))
    return item.encode() if isinstance(item, str) else b"$%d\r\n%s\r\n" % (len(item), item)


async def forward(requests, client):
    try:
        responses, server = await asyncio.open_connection(address[0], address[2])
        while True:
            request = await read(requests)
            if secret == LOCKED and request[0].upper() == b"SET":
                client.write(b"-ERR locked\r\n")
                continue
            if secret and request[0].upper() == b"SET":
                nonce = os.urandom(8)
                request[2] = MAGIC + nonce + mask(MAGIC + request[2], secret + nonce)
            server.write(encode(request))
            response = await read(responses)
            if secret and isinstance(response, bytes) and response.startswith(MAGIC):
                sealed = response.removeprefix(MAGIC)
                text = mask(sealed[8:], secret + sealed[:8])
                is_intact = text.startswith(MAGIC)
                response = text.removeprefix(MAGIC) if is_intact else "-ERR cannot decrypt\r\n"
            client.write(encode(response))
    except (OSError, EOFError):
        client.close()


async def serve():
    await (await asyncio.start_server(forward, address[0], address[1])).serve_forever()


if action == "reencrypt":
    # The latest key is the first.
    save(dict(list(json.loads(ring.read_text()).items())[:1]), BUG != "reencrypts-in-place")
else:
    secret = unlock()
    asyncio.run(serve())
