#!/usr/bin/env python3
"""Benchmarks `keyquake merge` and the web pages of the merged results, using synthetic trials.

scripts/merge-speed.py [--trials N] [--nights N] [--shards N] [--place DIR]

Run `cargo build --release` first.
"""

import argparse
import datetime
import json
import pathlib
import random
import re
import subprocess
import tempfile
import time
import urllib.request
from typing import Any

ROOT = pathlib.Path(__file__).parent.parent
PROGRAM = str(ROOT / "target/release/keyquake")
BEGIN = datetime.datetime(2026, 1, 1, 22, tzinfo=datetime.timezone.utc)
SEGMENT = 250
TIMES = 10
# For each kind of feature: how many exist, and how many one trial has.
FEATURES = {
    "release": (5, 1),
    "encryption": (4, 1),
    "nodes": (2, 1),
    "snapshots": (3, 1),
    "clients at": (3, 1),
    "load": (4, 1),
    "fault": (25, 3),
    "workload": (20, 4),
    "brings": (8, 4),
    "trigger during": (8, 2),
    "step": (14, 6),
}
OUTCOMES = 80
BUGS = 40


def moment(time_of: datetime.datetime) -> str:
    """Formats a timestamp as keyquake does."""
    return f"{time_of:%Y-%m-%dT%H:%M:%S.%f}Z"


def trial(
    chance: random.Random, began: datetime.datetime, mark: str, part: dict[str, str]
) -> dict[str, Any]:
    """Generates a trial record. One in ten has a finding."""
    features = [
        f"{kind} {number}"
        for kind, (all_of_kind, count) in FEATURES.items()
        for number in chance.sample(range(all_of_kind), count)
    ]
    features += [f"step: outcome {number}" for number in chance.sample(range(OUTCOMES), 12)]
    bug = chance.randrange(BUGS) if chance.random() < 0.1 else None
    sighting = {
        "signature": f"clients: bug {bug}",
        "former": [],
        "invariant": "DUR",
        "anomaly": "lost-write",
        "explanation": "a write was acknowledged, and no later read has it; " * 8,
        "time_ns": 5_000_000_000,
    }
    milliseconds = began.microsecond // 1000
    return {
        "id": f"{began:%Y%m%dT%H%M%S}.{milliseconds:03}Z-s{chance.getrandbits(32)}-{mark}",
        "started": moment(began),
        "system": "reference",
        "builds": ["6f sha256:" + "1" * 64],
        "verdict": "valid" if bug is None else "violated",
        "lacks": None,
        "features": sorted(features),
        "tried": sorted(features[1:]),
        "sightings": [] if bug is None else [sighting],
        "plan_s": 20.0 + chance.randrange(40),
        "entries": 12,
        "phases": {"start": 2500, "main": 33888, "final": 1089, "judge": 1071},
        "machine": "Made-up processor, 2 cores, 8 GB",
        "data_bytes": None,
        "note": {"format": 1, "side_by_side": 2, "counts": True, "part": part},
    }


def session(folder: pathlib.Path, trials: list[dict[str, Any]], about: dict[str, Any]) -> None:
    """Writes the files that one session of a shard uploads."""
    folder.mkdir(parents=True)
    for number, first in enumerate(range(0, len(trials), SEGMENT), 1):
        end = first + SEGMENT
        records = json.dumps({"format": 1, "trials": trials[first:end]}).encode()
        packed = subprocess.run(["zstd", "-1"], input=records, stdout=subprocess.PIPE, check=True)
        (folder / f"trials-{number:04}.json.zst").write_bytes(packed.stdout)
    ended = {"seen": trials[-1]["started"], "is_done": True, "trials": len(trials)}
    (folder / "session.json").write_text(json.dumps({**about, **ended}))


def make(place: pathlib.Path, trials: int, nights: int, shards: int) -> None:
    """Generates the trials. The same arguments always produce the same trials."""
    chance = random.Random(1)
    each = max(trials // nights // shards, 1)
    for night in range(nights):
        began = BEGIN + datetime.timedelta(days=night)
        for shard in range(1, shards + 1):
            mark = f"{night:02}{shard:03}"
            part = {"job": f"nightly-{began:%Y-%m-%d}", "shard": f"{shard}/{shards}"}
            about = {
                "format": 1,
                "mark": mark,
                **part,
                "campaign": "nightly",
                "system": "reference",
                "command": "keyquake campaign nightly.toml",
                "began": moment(began),
                "keep": 20_000_000_000,
            }
            step = datetime.timedelta(hours=8) / each
            made = [trial(chance, began + step * number, mark, part) for number in range(each)]
            name = f"{shard:04}-{began:%Y%m%dT%H%M%SZ}-{mark}"
            session(place / "jobs" / part["job"] / name, made, about)


def timed(what: str, command: list[str]) -> None:
    """Runs a command, and prints its time and memory."""
    measured = ["/usr/bin/time", "-f", "%e s, peak %M KiB", *command]
    with tempfile.TemporaryFile("w+") as output:
        subprocess.run(measured, stdout=subprocess.DEVNULL, stderr=output, check=False)
        output.seek(0)
        print(f"{what:24} {output.read().strip().splitlines()[-1]}", flush=True)


def get(address: str) -> tuple[float, str]:
    """Fetches a page. Returns the response time in milliseconds, and the body."""
    began = time.monotonic()
    with urllib.request.urlopen(address) as answer:
        text = answer.read().decode()
    return (time.monotonic() - began) * 1000, text


def measure_pages(address: str) -> None:
    """Prints the response time of each page."""
    began = time.monotonic()
    while "are loading" in (text := get(address)[1]) or "still loading" in text.lower():
        time.sleep(0.2)
    print(f"loaded all trials in {time.monotonic() - began:.1f} s")
    found = re.search(r"findings/[^\"]*", text)
    pages = {"latest campaign": "", "runs": "runs.html", "a finding": found[0] if found else ""}
    for name, page in pages.items():
        times = []
        for _ in range(TIMES):
            times.append(get(address + page)[0])
            # Spread the requests out, because the server refreshes its index after one second.
            time.sleep(0.3)
        print(f"{name:24} median {sorted(times)[TIMES // 2]:4.0f} ms, max {max(times):4.0f} ms")


def main() -> None:
    """Generates the trials, merges them twice, and requests the pages."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--trials", type=int, default=100_000)
    parser.add_argument("--nights", type=int, default=10)
    parser.add_argument("--shards", type=int, default=20)
    parser.add_argument("--place", type=pathlib.Path, help="keep the synthetic trials here")
    words = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        place = words.place or pathlib.Path(folder) / "share"
        results = str(pathlib.Path(folder) / "results")
        if not place.exists():
            make(place, words.trials, words.nights, words.shards)
        timed("first merge", [PROGRAM, "merge", str(place), "--results", results])
        timed("second merge", [PROGRAM, "merge", str(place), "--results", results])
        timed("findings", [PROGRAM, "findings", "--results", results])
        command = [PROGRAM, "serve", "--port", "0", "--results", results]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
            try:
                assert server.stdout is not None
                measure_pages(server.stdout.readline().strip())
            finally:
                server.terminate()


if __name__ == "__main__":
    main()
