#!/usr/bin/env python3
"""Measures how rare findings reproduce in exact runs: scripts/measure/exact-findings.py PLAN...

For each plan, counts how many real-time runs show a finding, and searches for a seed that shows it
in the VM. Then repeats that seed, both on the same VM image and on a rebuilt one.
"""

import argparse
import collections
import concurrent.futures
import dataclasses
import json
import os
import pathlib
import statistics
import subprocess
import tempfile
import typing

PROGRAM = pathlib.Path(__file__).resolve().parents[2] / "target" / "debug" / "keyquake"


@dataclasses.dataclass
class Outcome:
    """The JSON output of a command, and the resource usage of it and its children."""

    answer: typing.Any
    processor_s: float
    memory_mb: float


@dataclasses.dataclass
class Measurement:
    """Runs the commands that measure one plan."""

    options: argparse.Namespace
    plan: pathlib.Path
    folder: pathlib.Path

    def keyquake(self, *words: str, results: str = "runs", cache: str = "cache") -> Outcome:
        command = [str(self.options.program), *words, "--json"]
        command += ["--results", str(self.folder / self.plan.stem / results)]
        if words[0] != "findings" and 'system = "elastickv"' in self.plan.read_text():
            command += ["--binary", str(self.options.elastickv)]
        environment = {**os.environ, "XDG_CACHE_HOME": str(self.folder / cache)}
        with subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, env=environment
        ) as child:
            printed = child.stdout.read() if child.stdout else b""
            _, _, usage = os.wait4(child.pid, 0)
        cost = usage.ru_utime + usage.ru_stime
        return Outcome(json.loads(printed or "null"), cost, usage.ru_maxrss / 1000)

    def repeat(self, seed: str, results: str, cache: str) -> tuple[str, Outcome]:
        """Performs an exact run. Returns its output digest, or "" if it found no violation."""
        words = ["run", "--plan", str(self.plan), "--exact", seed]
        outcome = self.keyquake(*words, results=results, cache=cache)
        runs = (self.folder / self.plan.stem / results).glob("*/run.json")
        digests = [json.loads(run.read_text())["exact"]["digest"] for run in runs]
        is_violated = outcome.answer and outcome.answer["verdict"] == "violated"
        return (digests[0] if is_violated else ""), outcome

    def row(self) -> str:
        trials, times = self.options.trials, self.options.times
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda _: self.keyquake("run", "--plan", str(self.plan)), range(trials)))
        findings = self.keyquake("findings").answer
        if not findings:
            return f"| {self.plan.stem} | 0 of {trials} |"
        finding = max(findings, key=lambda one: len(one["trials"]))
        row = f"| {self.plan.stem} | {len(finding['trials'])} of {trials} |"
        if times == 0:
            return row
        replay = self.keyquake("replay", finding["id"], "--exact", "--parallel", "1").answer
        if not replay or not replay.get("seed"):
            return f"{row} none of 20 |"
        seed = replay["seed"]
        repeats = [self.repeat(seed, f"again-{turn}", "cache") for turn in range(times)]
        digest, equal = collections.Counter(one for one, _ in repeats).most_common(1)[0]
        anew, _ = self.repeat(seed, "anew", "other-cache")
        processor_s = statistics.median(outcome.processor_s for _, outcome in repeats)
        memory_mb = max(outcome.memory_mb for _, outcome in repeats)
        return (
            f"{row} {seed} | {equal if digest else 0} of {times} | "
            f"{'equal' if digest and anew == digest else 'different'} | "
            f"{processor_s:.0f} s | {memory_mb:.0f} MB |"
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("plans", nargs="+", type=pathlib.Path)
    parser.add_argument("--elastickv", type=pathlib.Path, help="path to the elastickv binary")
    parser.add_argument("--trials", type=int, default=20, help="real-time runs per plan")
    parser.add_argument("--times", type=int, default=10, help="exact runs per seed")
    parser.add_argument("--program", type=pathlib.Path, default=PROGRAM)
    parser.add_argument("--keep", type=pathlib.Path, help="directory to keep runs and VM images in")
    options = parser.parse_args()
    print("| plan | real runs | seed | equal runs | rebuilt image | CPU time | memory |")
    print("|---|---|---|---|---|---|---|")
    with tempfile.TemporaryDirectory() as temporary:
        for plan in options.plans:
            folder = (options.keep or pathlib.Path(temporary)).resolve()
            print(Measurement(options, plan, folder).row(), flush=True)


if __name__ == "__main__":
    main()
