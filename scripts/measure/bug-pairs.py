#!/usr/bin/env python3
"""Measures whether one seeded bug hides another that occurs in the same run.

    scripts/measure/bug-pairs.py DIR --seed 1

Two bugs are candidates if the plan of one in docs/matrix.toml has all faults, steps and cluster
settings of the other's plan. They run under that plan, with the workloads of both. A randomly
drawn pair is skipped if it cannot occur in one run: a bug alone does not violate its invariant
under that plan, or logs that it took effect only when alone.

A bug's own findings are those that it has alone and that the other bug does not have alone. A pair
passes if its run lists an own finding of each bug, which stays open when all findings of the other
bug are accepted.

DIR keeps the runs of failed pairs, and caches those of single bugs for the same keyquake binary.
"""

import argparse
import collections
import concurrent.futures
import dataclasses
import hashlib
import json
import pathlib
import random
import shutil
import subprocess
import threading
import tomllib
from collections.abc import Iterator
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parents[2]
STAGES = ["off", "keys", "storage", "raft"]
# The keys of a fault that say when and where it happens, as opposed to what it does.
PLACEMENT = {"at", "for", "target", "expect"}
# Bugs that rule each other out.
EXCLUSIVE = [
    # A node that keeps its epoch has no new epoch to register or to persist.
    {"epoch-restarts", "seals-unregistered"},
    {"epoch-restarts", "epoch-not-synced"},
    # A node that cannot restart never gets a new epoch.
    {"replay-halts", "seals-unregistered"},
    # A power loss discards the entire log, including its reference to the lost snapshot.
    {"log-dir-not-synced", "snapshot-not-synced"},
    # A node that skips an entry does not halt.
    {"6a-skips", "halt-advances"},
    {"6a-skips", "halted-serves"},
    {"6a-skips", "halt-leaves-mark"},
    # A dropped write is never proposed.
    {"barrier-loses-write", "barrier-doubles-write"},
]
Plan = dict[str, Any]


@dataclasses.dataclass
class Pair:
    bugs: tuple[str, str]
    plan_name: str
    plan: Plan


@dataclasses.dataclass
class Run:
    results: pathlib.Path
    violated: set[str]
    findings: set[str]
    took_effect: set[str]


def inline(value: Any) -> str:
    """Formats a value as inline TOML."""
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{key} = {inline(one)}" for key, one in value.items()) + " }"
    if isinstance(value, list):
        return "[" + ", ".join(map(inline, value)) + "]"
    return json.dumps(value)


def conditions(plan: Plan) -> set[str]:
    """Returns what a plan does to the cluster, regardless of timing and targets."""
    cluster = dict(plan["cluster"])
    stages = STAGES[: STAGES.index(cluster.pop("encryption", "off")) + 1]
    if "snapshot-every" in cluster:
        cluster["snapshot-every"] = "often"
    faults = [
        inline({key: fault[key] for key in sorted(fault.keys() - PLACEMENT)})
        for fault in plan.get("faults", [])
    ]
    return {*stages, *faults, *(inline([key, value]) for key, value in cluster.items())}


def with_workloads(plan: Plan, other: Plan) -> Plan:
    def kind(workload: Plan) -> tuple[str, str | None]:
        return workload["name"], workload.get("protocol")

    known = set(map(kind, plan["workloads"]))
    added = [one for one in other["workloads"] if kind(one) not in known]
    return plan | {"workloads": plan["workloads"] + added}


def candidates(matrix: dict[str, Any]) -> list[Pair]:
    paths = {bug: ROOT / "docs" / row["plans"][0] for bug, row in matrix.items() if "plans" in row}
    plans = {
        bug: tomllib.loads(path.read_text())
        for bug, path in sorted(paths.items())
        if "same-as" not in matrix[bug]
    }
    needs = {bug: conditions(plan) for bug, plan in plans.items()}
    pairs: dict[frozenset[str], Pair] = {}
    for bug, plan in plans.items():
        for other in plans:
            if other != bug and needs[other] <= needs[bug] and {bug, other} not in EXCLUSIVE:
                pair = Pair((bug, other), paths[bug].stem, with_workloads(plan, plans[other]))
                pairs.setdefault(frozenset(pair.bugs), pair)
    return list(pairs.values())


def draw(pool: list[Pair], seed: int) -> Iterator[Pair]:
    """Yields each pair once, as if by picking a random bug and then one of its partners."""
    rng, left = random.Random(seed), list(pool)
    partners = collections.Counter(bug for pair in pool for bug in pair.bugs)
    while left:
        weights = [sum(1 / partners[bug] for bug in pair.bugs) for pair in left]
        (pair,) = rng.choices(left, weights)
        left.remove(pair)
        yield pair


class Measurement:
    def __init__(self, program: pathlib.Path, directory: pathlib.Path, matrix: dict[str, Any]):
        self.program, self.matrix = program, matrix
        self.directory = directory / hashlib.sha256(program.read_bytes()).hexdigest()[:8]
        self.locks: dict[pathlib.Path, threading.Lock] = {}

    def findings(self, results: pathlib.Path, *args: str | pathlib.Path) -> str:
        command = [self.program, "findings", *args, "--results", results]
        return subprocess.check_output([str(part) for part in command], text=True)

    def run(self, plan: Plan, *bugs: str) -> Run:
        """Runs a plan with these bugs, unless it already has a stored verdict."""
        plan = plan | {"cluster": plan["cluster"] | {"bugs": list(bugs)}}
        text = "".join(f"{key} = {inline(value)}\n" for key, value in plan.items())
        digest = hashlib.sha256(text.encode()).hexdigest()[:8]
        results = self.directory / f"{'+'.join(bugs)}-{digest}"
        with self.locks.setdefault(results, threading.Lock()):
            if not any(results.glob("*/verdict.json")):
                results.mkdir(parents=True, exist_ok=True)
                (results / "plan.toml").write_text(text)
                with (results / "output").open("w") as log:
                    args = ["run", "--plan", f"{results}/plan.toml", "--results", str(results)]
                    subprocess.run([self.program, *args], stdout=log, stderr=log, check=False)
        verdicts = [json.loads(path.read_text()) for path in results.glob("*/verdict.json")]
        invariants = [one for verdict in verdicts for one in verdict["invariants"]]
        logs = b"".join(path.read_bytes() for path in results.glob("*/logs/*.log"))
        return Run(
            results,
            {one["id"] for one in invariants if one["verdict"] == "violated"},
            {one["id"] for one in json.loads(self.findings(results, "--json"))},
            {bug for bug in bugs if f"seeded bug {bug} took effect".encode() in logs},
        )

    def open_after_accepting(self, alone: Run, both: Run) -> set[str]:
        """Accepts the findings of one bug, and returns those of `both` that remain open."""
        known = both.results / f"known-{alone.results.name}.toml"
        for run in (alone, both):
            for one in sorted(alone.findings & run.findings):
                self.findings(run.results, "accept", one, "--reason", "known", "--known", known)
        lines = self.findings(both.results, "--known", known).splitlines()
        return {line.split()[0] for line in lines if "(accepted: known)" not in line}

    def check(self, pair: Pair) -> tuple[str, str]:
        """Returns `passed`, `failed` or `skipped`, and the reason."""
        alone: dict[str, Run] = {}
        # Start with the bug for which the plan was not written, which is the likelier to be missed.
        for bug in reversed(pair.bugs):
            alone[bug] = self.run(pair.plan, bug)
            if not any(alone[bug].results.glob("*/verdict.json")):
                return "skipped", f"{bug} did not run; see {alone[bug].results}/output"
            if self.matrix[bug]["breaks"] not in alone[bug].violated:
                return "skipped", f"{bug} is not found alone"
        both = self.run(pair.plan, *pair.bugs)
        for bug in pair.bugs:
            if both.violated and alone[bug].took_effect - both.took_effect:
                return "skipped", f"{bug} takes effect only alone"
        for bug, other in (pair.bugs, pair.bugs[::-1]):
            own = (alone[bug].findings - alone[other].findings) & both.findings
            if not own:
                return "failed", f"{bug} has no finding of its own in {both.results}"
            if not own & self.open_after_accepting(alone[other], both):
                return "failed", f"accepting {other} also accepts {bug} in {both.results}"
        shutil.rmtree(both.results)
        return "passed", ", ".join(sorted(both.findings))


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("directory", type=pathlib.Path)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--pairs", type=int, default=30, help="number of pairs to measure")
    parser.add_argument("--parallel", type=int, default=3, help="number of concurrent clusters")
    parser.add_argument("--program", type=pathlib.Path, default=ROOT / "target/debug/keyquake")
    options = parser.parse_args()
    matrix = tomllib.loads((ROOT / "docs/matrix.toml").read_text())["bugs"]
    pool = candidates(matrix)
    bugs = {bug for pair in pool for bug in pair.bugs}
    print(f"{len(pool)} candidate pairs of {len(bugs)} bugs\n")
    print("| bugs | plan | result | details |\n|---|---|---|---|", flush=True)
    measurement = Measurement(options.program.resolve(), options.directory.resolve(), matrix)
    # Unlike a generator, the iterator of a list can be shared by threads.
    pairs = iter(list(draw(pool, options.seed)))

    def measure_next(_: int) -> bool:
        for pair in pairs:
            result, details = measurement.check(pair)
            cells = [", ".join(pair.bugs), pair.plan_name, result, details]
            print(f"| {' | '.join(cells)} |", flush=True)
            if result != "skipped":
                return result == "passed"
        raise SystemExit("no candidate pairs are left; use a smaller value for --pairs")

    with concurrent.futures.ThreadPoolExecutor(options.parallel) as threads:
        passed = sum(threads.map(measure_next, range(options.pairs)))
    print(f"\n{passed} of {options.pairs} pairs passed")


if __name__ == "__main__":
    main()
