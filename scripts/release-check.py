#!/usr/bin/env python3
"""Checks keyquake's verdicts on real stores.

    scripts/release-check.py BINARIES DIR [ITEM...]

CONTRIBUTING.md lists the items, and the files that BINARIES must contain. DIR keeps each item's
runs and result. An item runs again only if it was interrupted, one of its binaries has changed, or
you delete its directory.

Exit codes: 0 every item passed; 1 an item failed; 2 invalid arguments; 3 some items have not run.
"""

import argparse
import fcntl
import hashlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
import tomllib
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
TRACK_RECORD = ROOT / "docs/track-record.toml"
FINDING_PLAN = ROOT / "docs/plans/track-record/rotated-killed.toml"
FINDING = "F-e2nd"
GATE_MINUTES_MAX = 15
INCONCLUSIVE_MAX = 0.05
REGRESSIONS_MIN = 4
# etcd's database has no data checksums, so these faults cause real violations of any invariant.
CORRUPTING_FAULTS = ["bit-flip", "file-damage"]


class Failure(Exception):
    """An item missed its requirement."""


def require(condition: object, message: str) -> None:
    if not condition:
        raise Failure(message)


@dataclass
class Workspace:
    """Runs keyquake in the directory of one item."""

    binaries: Path
    directory: Path

    def run(self, *args: object, codes: tuple[int, ...] = (0,)) -> str:
        command = [str(arg) for arg in (self.binaries / "keyquake", *args)]
        environment = {
            **os.environ,
            "PATH": f"{self.binaries}:{os.environ['PATH']}",
            "KEYQUAKE_RESULTS": str(self.directory / "runs"),
        }
        with open(self.directory / "log", "a") as log:
            print("$", shlex.join(command), file=log, flush=True)
            # In its own process group, keyquake receives one signal on Ctrl-C, and can clean up.
            child = subprocess.Popen(
                command, cwd=self.directory, env=environment, text=True, process_group=0,
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log,
            )
            try:
                output, _ = child.communicate()
            except KeyboardInterrupt:
                child.terminate()
                child.communicate()
                raise
            log.write(output)
        require(child.returncode in codes, f"`keyquake {args[0]}` exited with {child.returncode}")
        return output

    def report(self, *args: object, codes: tuple[int, ...] = (0,)) -> Any:
        return json.loads(self.run(*args, "--json", codes=codes))

    def elastickv(self, binary: str) -> list[object]:
        return ["--system", "elastickv", "--binary", self.binaries / binary]

    def gate(self, candidate: str, *args: object, code: int) -> Any:
        previous = ["--previous-binary", self.binaries / "elastickv"]
        return self.report("gate", *self.elastickv(candidate), *previous, *args, codes=(code,))

    def findings(self) -> set[str]:
        return {finding["id"] for finding in self.report("findings")}


def harmless(seed: int, work: Workspace) -> str:
    started = time.monotonic()
    report = work.gate("elastickv-harmless", "--seed", seed, code=0)
    minutes = (time.monotonic() - started) / 60
    require(not report["tested"]["are_identical"], "elastickv-harmless is identical to elastickv")
    require(minutes <= GATE_MINUTES_MAX, f"took {minutes:.1f} min, limit {GATE_MINUTES_MAX} min")
    return f"exit code 0 after {minutes:.1f} min"


def regression(binary: str, work: Workspace) -> str:
    expected = binary[binary.rindex("F-"):]
    compared = work.gate(binary, code=1).get("compared", [])
    named = {one["id"]: one for one in compared if one["result"] == "regression"}
    require(expected in named, f"the gate names {sorted(named)} instead of {expected}")
    plan = named[expected]["plan"]
    if binary.startswith("regression-upgrade-"):
        require(plan.startswith("upgrade"), f"named under {plan}, which is not an upgrade")
    return f"named under {plan}: {named[expected]['title']}"


def upgrade_in_docker(work: Workspace) -> str:
    # Known bugs of 6B can violate the run.
    faults = work.report(
        "run", "--scenario", "6a-to-6b", "--system", "elastickv", "--runtime", "docker",
        *(f"--binary={release}={work.binaries}/elastickv-{release}" for release in ("6a", "6b")),
        codes=(0, 1),
    )["stats"]["faults"]
    summary = f"{faults['effective']} of {faults['planned']} faults took effect"
    require(0 < faults["effective"] == faults["planned"], summary)
    return summary


def rotation(work: Workspace, *args: object) -> str:
    verdict = work.report("run", "--scenario", "rotation", *args, codes=(0, 1))
    found = work.findings()
    known = {entry["id"] for entry in tomllib.loads(TRACK_RECORD.read_text())["finding"]}
    require(found <= known, f"{sorted(found - known)} not in {TRACK_RECORD.name}")
    require(found or verdict["verdict"] == "valid", "no finding explains the violation")
    ciphertexts = verdict["stats"]["encryption"]["ciphertexts"]
    require(ciphertexts, "the audit read no ciphertext")
    return f"{ciphertexts:,} ciphertexts; findings: {', '.join(sorted(found)) or 'none'}"


def campaign(system: str, omitted_faults: list[str], work: Workspace) -> str:
    example = work.run("campaign", "--example", "--system", system)
    for fault in omitted_faults:
        example, count = re.subn(f'"{fault}",', "", example)
        require(count == 1, f"the example campaign lists {fault} {count} times instead of once")
    (work.directory / "nightly.toml").write_text(example)
    # The campaign as a whole is inconclusive if it had no time to try every setting.
    trials = work.report("campaign", "nightly.toml", "--time", "20m", codes=(0, 3))["trials"]
    summary = f"{trials['valid']} of {trials['all']} trials valid, {trials['violated']} violated"
    if omitted_faults:
        summary += f", without {' and '.join(omitted_faults)}"
    require(trials["valid"] and not trials["violated"], summary)
    require(trials["all"] - trials["valid"] <= INCONCLUSIVE_MAX * trials["all"], summary)
    return summary


def stored_finding(work: Workspace) -> str:
    stored = work.report("run", "--plan", FINDING_PLAN, *work.elastickv("elastickv"), codes=(1,))
    require(FINDING in work.findings(), f"{FINDING_PLAN.name} does not show {FINDING}")
    checked = work.report("check", "latest", codes=(1,))
    require(checked["causes"] == stored["causes"], "`check` finds other causes than the run")
    replayed = work.report("replay", FINDING)
    require(replayed["shown"], f"`replay` does not reproduce {FINDING}")
    work.run("shrink", FINDING)
    shrunk = tomllib.loads((work.directory / f"{FINDING}.toml").read_text())["must"]["frequency"]
    require(shrunk["shown"], f"the plan from `shrink` does not reproduce {FINDING}")
    return (f"replayed in {replayed['shown']} of {replayed['trials']} trials, "
            f"and in {shrunk['shown']} of {shrunk['trials']} after shrinking")


@dataclass
class Item:
    name: str
    binaries: list[str]
    check: Callable[[Workspace], str]


def all_items(regressions: list[str]) -> list[Item]:
    return [
        Item("6a-to-6b", ["elastickv-6a", "elastickv-6b"], upgrade_in_docker),
        Item("rotation-kms", ["elastickv-kms", "vault"],
             lambda work: rotation(work, *work.elastickv("elastickv-kms"), "--kms", "vault")),
        Item("rotation-vault", ["vault"], lambda work: rotation(work, "--system", "vault")),
        Item("stored-finding", ["elastickv"], stored_finding),
        *(Item(f"harmless-{seed}", ["elastickv", "elastickv-harmless"], partial(harmless, seed))
          for seed in (1, 2, 3)),
        *(Item(name, ["elastickv", name], partial(regression, name)) for name in regressions),
        Item("campaign-reference", [], partial(campaign, "reference", [])),
        Item("campaign-etcd", ["etcd"], partial(campaign, "etcd", CORRUPTING_FAULTS)),
    ]


@cache
def digest(path: Path) -> str:
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def digests(item: Item, binaries: Path) -> dict[str, str]:
    return {name: digest(binaries / name) for name in ["keyquake", *item.binaries]}


def result_of(item: Item, work: Workspace) -> tuple[str, str]:
    """Returns the item's status and summary for the current binaries."""
    path = work.directory / "result.json"
    result = json.loads(path.read_text()) if path.exists() else {}
    if result.get("binaries") != digests(item, work.binaries):
        return "not run", ""
    return result["status"], result["summary"]


def run_item(item: Item, work: Workspace) -> None:
    # A failure is kept too, because repeating an item until it passes would hide a false alarm.
    if result_of(item, work)[0] != "not run":
        return
    print(f"running {item.name} in {work.directory}", flush=True)
    # Start over, so that a gate's cache cannot shorten the measured time.
    if (work.directory / "log").exists():
        shutil.rmtree(work.directory)
    work.directory.mkdir(exist_ok=True)
    try:
        status, summary = "passed", item.check(work)
    except Failure as failure:
        status, summary = "failed", f"{failure}; see {work.directory / 'log'}"
    result = {"binaries": digests(item, work.binaries), "status": status, "summary": summary}
    temporary = work.directory / "result.tmp"
    temporary.write_text(json.dumps(result, indent=2))
    temporary.rename(work.directory / "result.json")
    print(f"{item.name} {status}: {summary}", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=Path, help="the directory of the binaries, or of links")
    parser.add_argument("dir", type=Path, help="the directory for the results")
    parser.add_argument("item", nargs="*", default=[], help="run only the items with this prefix")
    args = parser.parse_args()
    binaries, directory = args.binaries.resolve(), args.dir.resolve()

    regressions = sorted(path.name for path in binaries.glob("regression-*-F-*"))
    items = all_items(regressions)
    needed = {"keyquake"}.union(*(item.binaries for item in items))
    if missing := sorted(name for name in needed if not shutil.which(binaries / name)):
        parser.error(f"add these executables to {binaries}: {', '.join(missing)}")
    if len(regressions) < REGRESSIONS_MIN or not any(binaries.glob("regression-upgrade-F-*")):
        parser.error(f"add {REGRESSIONS_MIN} builds named regression-AREA-FINDING to {binaries}, "
                     "one of them with the area `upgrade`")
    for prefix in args.item:
        if not any(item.name.startswith(prefix) for item in items):
            parser.error(f"no item starts with `{prefix}`; "
                         f"choose from {', '.join(item.name for item in items)}")

    directory.mkdir(parents=True, exist_ok=True)
    for item in items:
        if item.name.startswith(tuple(args.item or [""])):
            with open(directory / f".{item.name}.lock", "w") as lock:
                try:
                    fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                except BlockingIOError:
                    continue  # Another instance of this script is running the item.
                run_item(item, Workspace(binaries, directory / item.name))

    print("\n| item | status | result |\n|---|---|---|")
    statuses = set()
    for item in items:
        status, summary = result_of(item, Workspace(binaries, directory / item.name))
        print(f"| `{item.name}` | {status} | {summary} |")
        statuses.add(status)
    return 1 if "failed" in statuses else 3 if "not run" in statuses else 0


if __name__ == "__main__":
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("interrupted; run the same command to continue", file=sys.stderr)
        sys.exit(3)
