"""The commands that store.toml needs to start the reference store and to list its ciphertexts."""

import json
import os
import struct
import sys
from pathlib import Path

START, ITEM, END = 1, 2, 3


def start(files, *command):
    """Converts keyquake's key to the raw file that the store expects, and then becomes the node."""
    os.umask(0o077)
    Path(files, "kek").write_bytes(bytes.fromhex(Path(files, "kek.hex").read_text()))
    os.execv(command[0], command)


def values(journal):
    """Yields the offset and value of each row in the complete batches of a fjall journal."""
    batch = []
    while tag := int.from_bytes(journal.read(1), "big"):
        if tag == START:
            journal.read(12)
            batch = []
        elif tag == ITEM and len(header := journal.read(20)) == 20:
            key_bytes, value_bytes = struct.unpack("<10xH4xI", header)
            journal.read(key_bytes)
            batch.append((journal.tell(), journal.read(value_bytes)))
        elif tag == END and journal.read(12).endswith(b"FJL\x03"):
            yield from batch
        else:
            return


def envelopes(copy, keys):
    """Prints the encrypted rows of the state. In a short run, all of them are still in the journal."""
    ids = [int(line.split(":")[1]) for line in Path(keys).read_text().splitlines()]
    headers = {struct.pack(">BxI", 1, key): version for version, key in enumerate(ids, 1)}
    for path in Path(copy).glob("**/fsm.db/**/*.jnl"):
        with path.open("rb") as journal:
            for offset, value in values(journal):
                if version := headers.get(value[9:15]):
                    location = f"{path.relative_to(copy)} at byte {offset}"
                    nonce, digest = value[15:27].hex(), value[-16:].hex()
                    print(json.dumps(dict(location=location, key_id=version, nonce=nonce, digest=digest)))


{"start": start, "envelopes": envelopes}[sys.argv[1]](*sys.argv[2:])
