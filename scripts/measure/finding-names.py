#!/usr/bin/env python3
"""Measures whether each bug maps to one finding: finding-names.py run|rates DIR [options]

`run` runs the seeded bugs, and `rates` compares the findings that `keyquake findings` lists for
them. `same-as` in docs/matrix.toml marks bugs that are variants of the same defect.
"""

import argparse
import collections
import concurrent.futures
import dataclasses
import itertools
import json
import pathlib
import random
import subprocess
import tomllib

ROOT = pathlib.Path(__file__).resolve().parents[2]
MATRIX = ROOT / "docs" / "matrix.toml"
PROGRAM = ROOT / "target" / "debug" / "keyquake"

Bugs = dict[str, dict[str, str | list[str]]]
Causes = frozenset[str]


def read_bugs() -> Bugs:
    with open(MATRIX, "rb") as file:
        bugs: Bugs = tomllib.load(file)["bugs"]
    return bugs


def with_bugs(plan: str, bugs: list[str]) -> str:
    """Returns the text of the plan with these bugs enabled."""
    text = (ROOT / "docs" / plan).read_text()
    return text.replace("[cluster]\n", f"[cluster]\nbugs = {json.dumps(bugs)}\n", 1)


def commands(options: argparse.Namespace) -> list[list[str]]:
    """Returns each run's options: matrix plans, random runs with one bug, and runs with two."""
    bugs = read_bugs()
    names = options.bugs.split(",") if options.bugs else sorted(bugs)
    draw = random.Random(options.seed)
    plans = options.folder / "plans"
    plans.mkdir(parents=True, exist_ok=True)

    def planned(*seeded: str) -> list[str]:
        file = plans / f"{len(all_runs)}.toml"
        file.write_text(with_bugs(bugs[seeded[0]]["plans"][0], list(seeded)))
        return ["--plan", str(file)]

    all_runs: list[list[str]] = []
    for _ in range(options.times):
        for name in names:
            all_runs.append(planned(name))
    for _ in range(options.random):
        encryption = draw.choice(["off", "raft"])
        all_runs.append(["--bug", draw.choice(names), "--encryption", encryption])
    for _ in range(options.pairs):
        # Prefer two bugs that the same plan exposes.
        name = draw.choice(names)
        alike = bugs[name]["plans"]
        others = [one for one in names if one != name and bugs[one]["plans"] == alike]
        if not others:
            others = [one for one in names if one != name]
        other = draw.choice(others)
        all_runs.append(planned(name, other))
    return all_runs


def run(options: argparse.Namespace) -> None:
    def one(arguments: list[str]) -> int:
        command = [options.program, "run", *arguments, "--results", options.folder, "--json"]
        return subprocess.run(command, capture_output=True, check=False).returncode

    with concurrent.futures.ThreadPoolExecutor(options.side_by_side) as pool:
        codes = collections.Counter(pool.map(one, commands(options)))
    print("exit codes:", dict(sorted(codes.items())))


@dataclasses.dataclass
class Run:
    """A run with a violation: its seeded defects, and the signatures of its findings."""

    defects: frozenset[str]
    findings: frozenset[str]


def read_runs(options: argparse.Namespace) -> list[Run]:
    command = [options.program, "findings", "--results", options.folder, "--json"]
    listed = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
    found: dict[str, set[str]] = collections.defaultdict(set)
    for finding in listed:
        for trial in finding["trials"]:
            found[trial].add(finding["signature"])
    bugs = read_bugs()
    runs = []
    for folder in sorted(options.folder.glob("*/plan.toml")):
        with open(folder, "rb") as file:
            seeded = tomllib.load(file)["cluster"].get("bugs", [])
        defects = frozenset(str(bugs[bug].get("same-as", bug)) for bug in seeded)
        findings = frozenset(found[folder.parent.name])
        if findings and (options.bugs is None or defects <= set(options.bugs.split(","))):
            runs.append(Run(defects, findings))
    return runs


def rates(options: argparse.Namespace) -> None:
    """Prints how often the same defect gives the same finding, and different defects do not."""
    runs = read_runs(options)
    single = [run for run in runs if len(run.defects) == 1]
    usual: dict[frozenset[str], frozenset[str]] = {}
    for defects in {run.defects for run in single}:
        all_of = collections.Counter(run.findings for run in single if run.defects == defects)
        usual[defects] = all_of.most_common(1)[0][0]

    def share(what: str, good: int, count: int) -> None:
        print(f"{what}: {good} of {count} ({100 * good / max(count, 1):.1f} %)")

    alone = [run for run in single if len(run.findings) == 1]
    share("runs with one bug and one finding", len(alone), len(single))
    pairs = list(itertools.combinations(single, 2))
    same = [one.findings == other.findings for one, other in pairs if one.defects == other.defects]
    share("pairs of runs with the same bug and the same finding", sum(same), len(same))
    apart = [
        one.findings.isdisjoint(other.findings)
        for one, other in pairs
        if one.defects != other.defects
    ]
    share("pairs of runs with different bugs and different findings", sum(apart), len(apart))
    kinds = list(itertools.combinations(usual, 2))
    told = [usual[one].isdisjoint(usual[other]) for one, other in kinds]
    share("pairs of bugs with distinct findings", sum(told), len(told))
    both = [run for run in runs if len(run.defects) == 2]
    none: frozenset[str] = frozenset()
    expected = [
        none.union(*(usual.get(frozenset([one]), none) for one in run.defects)) for run in both
    ]
    share(
        "runs with two bugs whose findings all occur with one of the bugs alone",
        sum(run.findings <= names for run, names in zip(both, expected, strict=True)),
        len(both),
    )
    if options.verbose:
        for run in sorted(runs, key=lambda run: sorted(run.defects)):
            print(" + ".join(sorted(run.defects)), "->", " | ".join(sorted(run.findings)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=["run", "rates"])
    parser.add_argument("folder", type=pathlib.Path)
    parser.add_argument("--program", default=PROGRAM, type=pathlib.Path)
    parser.add_argument("--bugs", help="only these bugs, separated by commas")
    parser.add_argument("--times", type=int, default=3, help="runs of each bug's plan")
    parser.add_argument("--random", type=int, default=50, help="random runs with one bug")
    parser.add_argument("--pairs", type=int, default=20, help="runs with two bugs")
    parser.add_argument("--side-by-side", type=int, default=4)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--verbose", action="store_true", help="print the findings of each run")
    options = parser.parse_args()
    (run if options.action == "run" else rates)(options)


main()
