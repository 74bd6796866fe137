#!/usr/bin/env python3
"""Counts the trials until the example campaign finds a seeded bug.

    scripts/measure/trials-until-found.py DIR [BUG...] [--cpu SECONDS]

Without bug names, a fixed random sample is used. Each bug gets its own campaign in DIR. Its file
is the output of `keyquake campaign --example`, plus a line that enables the bug.

With --cpu, a campaign stops once it and its nodes have used that much CPU time. For the bug `none`,
this measures what a number of trials costs.

A bug counts as found only if a trial violates the bug's invariant, or has another violation and
logs that the bug took effect. Whenever the expected invariant is not among the violated ones, read
the findings: they may be unrelated to the bug, and some bugs do not log that they took effect.
"""

import argparse
import concurrent.futures
import dataclasses
import json
import os
import pathlib
import random
import signal
import statistics
import subprocess
import time
import zlib

PROGRAM = pathlib.Path(__file__).resolve().parents[2] / "target" / "debug" / "keyquake"
SAMPLE_SEED = 117
SAMPLE_SIZE = 30


@dataclasses.dataclass
class Search:
    """The result of the campaign for one bug. Trials are numbered from 1."""

    bug: str
    expected: str
    triggered_in: int | None = None
    found_in: int | None = None
    cpu_s: float = 0
    violated: list[str] = dataclasses.field(default_factory=list)

    def row(self) -> str:
        cells = [self.triggered_in or "-", self.found_in or "-", round(self.cpu_s)]
        cells += [self.expected, ", ".join(self.violated)]
        return f"| `{self.bug}` | {' | '.join(map(str, cells))} |"


def output(program: pathlib.Path, *args: str) -> str:
    return subprocess.check_output([program, *args], text=True)


def finished_trials(results: pathlib.Path) -> list[pathlib.Path]:
    return sorted(note.parent for note in results.glob("[0-9]*/trial.json"))


def cpu_seconds(pid: str) -> float:
    """Returns the CPU time of a process and its descendants, including those that have exited."""
    try:
        fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        lists = [one.read_text() for one in pathlib.Path(f"/proc/{pid}/task").glob("*/children")]
    except OSError:
        return 0
    own = sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
    return own + sum(map(cpu_seconds, " ".join(lists).split()))


def run_campaign(result: Search, options: argparse.Namespace) -> list[pathlib.Path]:
    """Runs trials one at a time until one has a finding, and returns their directories."""
    bug = result.bug
    directory: pathlib.Path = options.directory / bug
    directory.mkdir(parents=True)
    example = output(options.program, "campaign", "--example")
    file, results = directory / "campaign.toml", directory / "runs"
    file.write_text(example.replace("\n[combine]\n", f'\n[combine]\nbug = ["{bug}"]\n'))
    command = [options.program, "campaign", file, "--results", results, "--until-found"]
    command += ["--parallel", "1", "--time", "8h", "--seed", str(zlib.crc32(bug.encode()))]
    with (
        (directory / "output").open("w") as log,
        subprocess.Popen(command, stdout=log, stderr=log) as campaign,
    ):
        while campaign.poll() is None and len(finished_trials(results)) < options.trials:
            result.cpu_s = max(result.cpu_s, cpu_seconds(str(campaign.pid)))
            if result.cpu_s >= options.cpu:
                break
            time.sleep(1)
        campaign.send_signal(signal.SIGINT)
    if not finished_trials(results):
        raise SystemExit(f"the campaign for {bug} ran no trial; see {directory / 'output'}")
    return finished_trials(results)[: options.trials]


def search(bug: str, expected: str, options: argparse.Namespace) -> Search:
    result = Search(bug, expected)
    for number, trial in enumerate(run_campaign(result, options), start=1):
        triggered = any(b"took effect" in log.read_bytes() for log in trial.glob("logs/*.log"))
        if triggered:
            result.triggered_in = result.triggered_in or number
        verdict = trial / "verdict.json"
        invariants = json.loads(verdict.read_text())["invariants"] if verdict.exists() else []
        violated = [one["id"] for one in invariants if one["verdict"] == "violated"]
        result.violated = violated or result.violated
        if expected in violated or (violated and triggered):
            result.found_in = number
            break
    print(result.row(), flush=True)
    return result


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=pathlib.Path)
    parser.add_argument("bugs", nargs="*")
    parser.add_argument("--trials", type=int, default=20, help="maximum number of trials per bug")
    parser.add_argument("--cpu", type=float, default=float("inf"), help="CPU seconds per bug")
    parser.add_argument("--parallel", type=int, default=5, help="number of concurrent campaigns")
    parser.add_argument("--program", type=pathlib.Path, default=PROGRAM)
    options = parser.parse_args()
    catalogue = json.loads(output(options.program, "bugs", "--json"))
    expected = {bug["name"]: bug["breaks"] for bug in catalogue}
    bugs = options.bugs or random.Random(SAMPLE_SEED).sample(sorted(expected), SAMPLE_SIZE)
    if unknown := sorted(set(bugs) - set(expected) - {"none"}):
        parser.error(f"unknown bug {unknown[0]}; `keyquake bugs` lists the names")
    print("| bug | triggered in trial | found in trial | CPU seconds | expected | violated |")
    print("|---|---|---|---|---|---|")
    with concurrent.futures.ThreadPoolExecutor(options.parallel) as pool:
        searches = list(pool.map(lambda bug: search(bug, expected.get(bug, ""), options), bugs))
    found = sum(one.found_in is not None for one in searches)
    # A bug that was not found counts as needing more trials than any other.
    median = statistics.median(one.found_in or float("inf") for one in searches)
    print(f"\n{found} of {len(searches)} found; median number of trials: {median}")


if __name__ == "__main__":
    main()
