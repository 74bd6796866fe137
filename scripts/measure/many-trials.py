#!/usr/bin/env python3
"""Measures `merge`, `findings`, `serve` and a campaign with many stored trials.

    scripts/measure/many-trials.py RESULTS [--trials N] [--nights N] [--program PATH]

The trials are copies of those in the results directory of a real campaign. Each finding is split
into several, of which 64 are accepted. Run `cargo build --release` first.
"""

import argparse
import datetime
import json
import os
import pathlib
import random
import signal
import subprocess
import tempfile
import time
import urllib.request
from typing import Any

PROGRAM = pathlib.Path(__file__).resolve().parents[2] / "target/release/keyquake"
BEGIN = datetime.datetime(2026, 1, 1, 22, tzinfo=datetime.timezone.utc)
SEGMENT = 250
VARIANTS = 4
ACCEPTED = 64
UPDATES = 10
CAMPAIGN = """format = 1
time = "5s"
known = "known-findings.toml"
keep = "1000GB"
[combine]
faults = ["none"]
"""


def copy(source: pathlib.Path, began: datetime.datetime, chance: random.Random) -> dict[str, Any]:
    """Returns the record of a run, as a trial of the reference store at another time."""
    record: dict[str, Any] = json.loads((source / "record.json").read_text())
    for one in record["sightings"]:
        one["signature"] += f" {chance.randrange(VARIANTS)}"
    record["id"] = f"{began:%Y%m%dT%H%M%S}.000Z-s{chance.getrandbits(32)}"
    record |= {"started": f"{began:%Y-%m-%dT%H:%M:%SZ}", "system": "reference"}
    return record


def make_night(root: pathlib.Path, night: int, trials: int, sources: list[pathlib.Path]) -> None:
    """Writes one job to `share`, and its run directories without data to `stored`."""
    chance, began = random.Random(night), BEGIN + datetime.timedelta(days=night)
    part = {"job": f"nightly-{began:%Y-%m-%d}", "shard": "1/1"}
    records = []
    for number in range(trials):
        source = chance.choice(sources)
        record = copy(source, began + datetime.timedelta(hours=8) * number / trials, chance)
        record["note"] |= {"part": part}
        records.append(record)
        run = root / "stored" / record["id"]
        run.mkdir(parents=True)
        (run / "record.json").write_text(json.dumps(record))
        (run / "trial.json").write_text(json.dumps(record["note"]))
        for name in ["plan.toml", "run.json", "verdict.json"]:
            os.link(source / name, run / name)
    folder = root / "share/jobs" / part["job"] / f"0001-{began:%Y%m%dT%H%M%SZ}-{night:05}"
    folder.mkdir(parents=True)
    for number, first in enumerate(range(0, trials, SEGMENT), 1):
        text = json.dumps({"format": 1, "trials": records[first:][:SEGMENT]})
        path = folder / f"trials-{number:04}.json.zst"
        subprocess.run(["zstd", "-1qo", path], input=text.encode(), check=True)
    session = {"format": 1, "mark": f"{night:05}", **part, "campaign": "nightly", "keep": 10**12}
    session |= {"system": "reference", "command": "", "trials": trials, "is_done": True}
    session |= {"began": records[0]["started"], "seen": records[-1]["started"]}
    (folder / "session.json").write_text(json.dumps(session))


def report(what: str, seconds: float, kib: int) -> None:
    print(f"{what:32} {seconds:7.2f} s of CPU {kib * 1024 / 1e6:6.0f} MB", flush=True)


def timed(what: str, command: list[str]) -> None:
    """Runs a command to its end."""
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    usage = os.wait4(process.pid, 0)[2]
    report(what, usage.ru_utime + usage.ru_stime, usage.ru_maxrss)


def cpu_seconds(task: str) -> float:
    fields = pathlib.Path(f"/proc/{task}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def peak_kib(pid: int) -> int:
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0])


def measure_front_page(program: str) -> None:
    command = [program, "serve", "--port", "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout is not None
            address = server.stdout.readline().strip()
            while b"Campaign of" not in urllib.request.urlopen(address).read():
                time.sleep(0.2)
            report("front page of serve", cpu_seconds(str(server.pid)), peak_kib(server.pid))
        finally:
            server.terminate()


def measure_campaign(program: str, results: pathlib.Path) -> None:
    """A campaign updates its results, and chooses the next trial, on its main thread."""
    pathlib.Path("nightly.toml").write_text(CAMPAIGN)
    command = [program, "campaign", "nightly.toml", "--time", "1h", "--parallel", "1"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        started: set[pathlib.Path] = set()

        def wait_for(trials: int) -> None:
            while len(started) < trials:
                assert process.poll() is None, "the campaign has exited"
                started.update((results / ".campaign/now").glob("2*"))
                time.sleep(0.02)

        try:
            pid, main_thread = process.pid, f"{process.pid}/task/{process.pid}"
            wait_for(1)
            report("start of a campaign", cpu_seconds(str(pid)), peak_kib(pid))
            before = cpu_seconds(main_thread)
            wait_for(1 + UPDATES)
            each = (cpu_seconds(main_thread) - before) / UPDATES
            report("update after a trial", each, peak_kib(pid))
        finally:
            process.send_signal(signal.SIGINT)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("results", type=pathlib.Path)
    parser.add_argument("--trials", type=int, default=30_000)
    parser.add_argument("--nights", type=int, default=30)
    parser.add_argument("--program", type=pathlib.Path, default=PROGRAM)
    options = parser.parse_args()
    program = str(options.program.resolve())
    verdicts = options.results.resolve().glob("*/verdict.json")
    sources = sorted(one.parent for one in verdicts if one.with_name("record.json").exists())
    # Hard links need the same file system.
    with tempfile.TemporaryDirectory(dir=options.results.resolve().parent) as folder:
        os.chdir(folder)
        root, each = pathlib.Path(folder), options.trials // options.nights
        for night in range(options.nights):
            make_night(root, night, each, sources)
            if night + 1 == options.nights // 3:
                command = [program, "merge", "share", "--results", "third"]
                timed(f"merge of {each * (night + 1)} trials", command)
        timed(f"merge of {each * options.nights} trials", [program, "merge", "share"])
        timed("repeated merge", [program, "merge", "share"])
        found = json.loads(subprocess.check_output([program, "findings", "--json"]))
        for one in found[:ACCEPTED]:
            accept = [program, "findings", "accept", one["id"], "--reason", "known"]
            subprocess.run(accept, stdout=subprocess.DEVNULL, check=True)
        occurrences = sum(len(one["trials"]) for one in found)
        print(f"{len(found)} findings with {occurrences} occurrences, {ACCEPTED} accepted")
        results = root / "results/runs"
        for run in (root / "stored").iterdir():
            run.rename(results / run.name)
        timed("merge that finds the runs", [program, "merge", "share"])
        timed("findings", [program, "findings"])
        measure_front_page(program)
        measure_campaign(program, results)


if __name__ == "__main__":
    main()
