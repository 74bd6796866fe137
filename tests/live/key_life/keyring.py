"""Runs nats-server with a data key that a keyring file wraps with the user's key. BUG selects a mistake.

keyring.py start|reencrypt DATA_DIR KEY:PREVIOUS_KEY [SERVER ARGUMENT...]
"""

import hashlib
import json
import os
import sys
from pathlib import Path

BUG = "SELECTED"
action, data, keys, *server = sys.argv[1:]
key, _, previous = keys.partition(":")
ring = Path(data, "keyring")


def digest(text):
    return hashlib.sha256(text.encode()).digest()


def mask(secret, user_key):
    return bytes(a ^ b for a, b in zip(secret, digest("mask" + user_key), strict=True))


def save(wrapped, is_atomic):
    """Stores the data key once for each user key."""
    target = ring.with_suffix(".new") if is_atomic else ring
    target.unlink(missing_ok=True)
    target.write_text(json.dumps(wrapped))
    target.replace(ring)


def wrap(secret, *user_keys):
    return {digest(one).hex(): mask(secret, one).hex() for one in user_keys if one}


def unlock():
    """Returns the data key, or None to run without encryption."""
    if not key:
        if ring.exists() and BUG != "starts-without-key":
            sys.exit("error: the data is encrypted, but no key is given")
        return None
    if not ring.exists():
        if BUG == "stays-plain" and Path(data, "jetstream").exists():
            return None
        save(wrap(os.urandom(32), key), BUG != "first-write-in-place")
    wrapped = json.loads(ring.read_text())
    known = next((one for one in (key, previous) if digest(one).hex() in wrapped), None)
    if known is None:
        if BUG != "replaces-keyring":
            sys.exit("error: no given key opens the keyring")
        ring.unlink()
        return unlock()
    secret = mask(bytes.fromhex(wrapped[digest(known).hex()]), known)
    if BUG == "ignores-new-key":
        return secret
    if known != key or BUG == "start-writes-in-place":
        save(wrap(secret, key, previous), BUG != "start-writes-in-place")
    return secret


if action == "reencrypt":
    # The latest key is the first.
    save(dict(list(json.loads(ring.read_text()).items())[:1]), BUG != "reencrypts-in-place")
else:
    secret = unlock()
    os.execvpe(server[0], server, os.environ | {"JS_KEY": f'"{secret.hex() if secret else ""}"'})
