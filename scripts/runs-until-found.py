#!/usr/bin/env python3
"""Counts the runs until a seeded bug is found: scripts/runs-until-found.py DIR BUG..."""

import argparse
import concurrent.futures
import dataclasses
import json
import pathlib
import shutil
import subprocess

PROGRAM = pathlib.Path(__file__).resolve().parent.parent / "target" / "release" / "keyquake"
# Typical options of a user's run. The search cycles through them, with a new seed for each run.
ORDINARY: list[list[str]] = [
    [],
    ["--encryption", "raft", "--faults", "kill,operator"],
    ["--encryption", "raft"],
    ["--encryption", "raft", "--faults", "operator"],
]


@dataclasses.dataclass
class Search:
    """The result of the search for one bug."""

    bug: str
    runs: int = 0
    happened_in: int | None = None
    found_in: int | None = None
    broken: list[str] = dataclasses.field(default_factory=list)

    def row(self) -> str:
        def number(run: int | None) -> str:
            return "-" if run is None else str(run)

        broken = ", ".join(self.broken)
        happened, found = number(self.happened_in), number(self.found_in)
        return f"| `{self.bug}` | {happened} | {found} | {broken} |"


def search(bug: str, options: argparse.Namespace) -> Search:
    result = Search(bug)
    folder: pathlib.Path = options.folder / bug
    for seed in range(1, options.runs + 1):
        ordinary = ORDINARY[(seed - 1) % len(ORDINARY)]
        command = [str(options.program), "run", "--bug", bug, "--seed", str(seed)]
        command += ["--time", "30s", *ordinary, "--results", str(folder), "--json"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        result.runs = seed
        logs = folder.glob("*/logs/*.log")
        if result.happened_in is None and any("took effect" in log.read_text() for log in logs):
            result.happened_in = seed
        if done.returncode == 1:
            result.found_in = seed
            verdicts = json.loads(done.stdout)["invariants"]
            result.broken = [one["id"] for one in verdicts if one["verdict"] == "violated"]
            break
        shutil.rmtree(folder, ignore_errors=True)
    print(result.row(), flush=True)
    return result


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=pathlib.Path)
    parser.add_argument("bugs", nargs="+")
    parser.add_argument("--runs", type=int, default=12, help="maximum number of runs per bug")
    parser.add_argument("--side-by-side", type=int, default=2)
    parser.add_argument("--program", type=pathlib.Path, default=PROGRAM)
    options = parser.parse_args()
    print("| bug | took effect in run | found in run | violated |\n|---|---|---|---|")
    with concurrent.futures.ThreadPoolExecutor(options.side_by_side) as pool:
        searches = list(pool.map(lambda bug: search(bug, options), options.bugs))
    found = sum(one.found_in is not None for one in searches)
    print(f"\n{found} of {len(searches)} found")


if __name__ == "__main__":
    main()
