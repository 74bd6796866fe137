#!/usr/bin/env python3
"""Compares the exits and halts in elastickv's logs with the verdicts of the stored runs.

    scripts/measure/exits-in-logs.py RESULTS

Each must be a finding, or be explained by a fault or step. Prints how many have each explanation,
lists the others, and exits with code 1 if there are any. The script reads only the logs, the
verdicts and the reports' tables of faults, and shares no code with the checkers.
"""

import collections
import html
import json
import pathlib
import re
import sys
from collections.abc import Iterator
from typing import NamedTuple

LINE = re.compile(r"\s*([\d.]+) (---|out|err) (.*)")
EXIT = re.compile(r"exited with code [1-9]|ended by signal (?!9 |15 )")
HALT = re.compile(r"ERROR .*(requested halt|halting apply)")
FAULT_ROW = re.compile(r'<tr><th[^>]*scope="row">(\d+ [a-z][^<]*)</th>(.*?)</tr>')
# The faults under which a node may give up.
DISK_FAULT = re.compile(r"\d+ (full-disk|disk-error|bit-flip|file-damage|memory-limit)")
# How long after an exit or halt it may be recorded, in seconds.
RECORDED_WITHIN = 35


class Failure(NamedTuple):
    node: str
    started: float
    time: float
    message: str


class Finding(NamedTuple):
    time: float
    text: str


class Fault(NamedTuple):
    title: str
    start: float
    end: float
    text: str


def failures(log: pathlib.Path) -> Iterator[Failure]:
    """Yields each process that halted or exited with an error, at its first sign of that."""
    started, last, has_failed = 0.0, "", False
    for line in log.read_text(errors="replace").splitlines():
        if not (match := LINE.match(line)):
            continue
        time, stream, text = float(match[1]), match[2], match[3]
        if stream != "---":
            last = text
        elif text.startswith("started"):
            started, last, has_failed = time, "", False
        if not has_failed and (EXIT if stream == "---" else HALT).search(text):
            has_failed = True
            yield Failure(log.stem, started, time, last)


def faults(report: str) -> Iterator[Fault]:
    for title, row in FAULT_ROW.findall(report):
        if times := [float(time) for time in re.findall(r">([\d.]+) s</span>", row)]:
            yield Fault(title, min(times), max(times), html.unescape(re.sub("<[^>]+>", "", row)))


def names(text: str, node: str) -> bool:
    return re.search(rf"\b{node}\b", text) is not None


def explain(one: Failure, findings: list[Finding], all_faults: list[Fault]) -> str | None:
    so_far = [finding for finding in findings if finding.time < one.time + RECORDED_WITHIN]
    if any(time > one.time - 3 and names(text, one.node) for time, text in so_far):
        return "a finding on the node"
    if HALT.search(one.message) and any("every replica" in text for _, text in so_far):
        return "a finding that halts every replica"
    outcome = re.compile(rf"s [^:]*\b{one.node}: (refused|halts)")
    for fault in (fault for fault in all_faults if fault.start - 1 < one.time < fault.end + 3):
        if DISK_FAULT.match(fault.title) and names(fault.title, one.node):
            return "a fault on its disk or memory"
        if outcome.search(fault.text):
            return "the checked outcome of a step"
    return None


def main() -> int:
    counts: collections.Counter[str] = collections.Counter()
    for run in sorted(logs.parent for logs in pathlib.Path(sys.argv[1]).glob("*/logs")):
        if not (run / "verdict.json").exists():
            continue
        invariants = json.loads((run / "verdict.json").read_text())["invariants"]
        findings = [
            Finding(finding["time_ns"] / 1e9, f"{finding.get('node')} {finding['explanation']}")
            for invariant in invariants
            if invariant["id"].startswith(("ROL-", "KMS-"))
            for finding in invariant["findings"]
            if finding.get("time_ns") is not None
        ]
        all_faults = list(faults((run / "report.html").read_text()))
        last_fault = max((fault.end for fault in all_faults), default=0.0)
        for log in sorted(run.glob("logs/n*.log")):
            explained: set[str] = set()
            for one in failures(log):
                reason = explain(one, findings, all_faults)
                error = re.sub(r"\d+", "", one.message)[-60:]
                if reason:
                    explained.add(error)
                elif error in explained and one.started > last_fault:
                    reason = "the same error again at the final restart"
                counts[reason or "unexplained"] += 1
                if not reason:
                    print(f"{run.name} {one.node} at {one.time} s: {one.message[:200]}")
    for reason, count in counts.most_common():
        print(f"{count:4} {reason}")
    return int("unexplained" in counts or not counts)


if __name__ == "__main__":
    sys.exit(main())
