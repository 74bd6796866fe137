#!/usr/bin/env python3
"""Checks the verdicts of keyquake's Debian package on real stores, in Docker and without root.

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
import math
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
TRACK_RECORD = ROOT / "docs/track-record.toml"
PACKAGE = "keyquake.deb"
DOCKER = ("--runtime", "docker")
INCONCLUSIVE_MAX = 0.05
GATE_CACHE = "runs/.gate-cache"
ROTATION_KILLS = {"leader-kill-in-rotation", "follower-kill-in-rotation"}
EARLY_OR_STALE_PROGRESS = {"F-r8bs", "F-x8gy"}
# The week needs an ID that names its cause. Other bugs of a store keep a general one from being
# marked as fixed.
COMPACTED = "F-ts1v"
WEEK_MINUTES = 60
WEEK_CAMPAIGN = """\
format = 1
system = "elastickv"
time = "10s"
known = "known-findings.toml"
on-new = 'echo "$KEYQUAKE_FINDING" >> notified'

[combine]
runtime = ["docker"]
encryption = ["storage"]
faults = ["kill"]
workload = ["register"]
"""


class Failure(Exception):
    """An item missed its requirement."""


def require(condition: object, message: str) -> None:
    if not condition:
        raise Failure(message)


@dataclass
class Workspace:
    """Runs the commands of one item in its directory."""

    binaries: Path
    directory: Path
    # The item passes only if the track record has each of these findings.
    to_trace: set[str] = field(default_factory=set)

    def run(
        self, *args: object, codes: tuple[int, ...] = (0,), minutes: float | None = None,
        until: Callable[[], object] | None = None,
    ) -> str:
        """Runs keyquake, and interrupts it once `until` holds."""
        name = f"`keyquake {args[0]}`"
        command = [str(arg) for arg in (self.directory / "package/usr/bin/keyquake", *args)]
        environment = {
            **os.environ, "PATH": f"{self.binaries}:{os.environ['PATH']}",
            "KEYQUAKE_RESULTS": str(self.directory / "runs"),
        }
        deadline = time.monotonic() + 60 * (math.inf if minutes is None else minutes)
        with open(self.directory / "log", "a") as log, tempfile.TemporaryFile("w+") as stdout:
            print("$", shlex.join(command), file=log, flush=True)
            # In its own process group, the command receives one signal on Ctrl-C, and can clean up.
            child = subprocess.Popen(
                command, cwd=self.directory, env=environment, process_group=0,
                stdin=subprocess.DEVNULL, stdout=stdout, stderr=log,
            )
            try:
                while child.poll() is None and not (until and until()):
                    require(time.monotonic() < deadline, f"{name} exceeded its time limit")
                    with suppress(subprocess.TimeoutExpired):
                        child.wait(timeout=5)
            finally:
                if child.poll() is None:
                    os.killpg(child.pid, signal.SIGTERM)
                    child.wait()
                stdout.seek(0)
                output = stdout.read()
                log.write(output)
        require(child.returncode in codes, f"{name} exited with {child.returncode}")
        return output

    def report(
        self, *args: object, codes: tuple[int, ...] = (0,), minutes: float | None = None,
    ) -> Any:
        return json.loads(self.run(*args, "--json", codes=codes, minutes=minutes))

    def elastickv(self, binary: str) -> list[object]:
        return ["--system", "elastickv", "--binary", self.binaries / binary]

    def findings(self) -> set[str]:
        return {finding["id"] for finding in self.report("findings")}


def harmless(work: Workspace, minutes: int = 20) -> str:
    started = time.monotonic()
    report = work.report(
        "gate", *work.elastickv("elastickv-harmless"), *DOCKER,
        "--previous-binary", work.binaries / "elastickv", minutes=minutes,
    )
    require(not report["tested"]["are_identical"], "elastickv-harmless is identical to elastickv")
    return (f"exit code 0 after {(time.monotonic() - started) / 60:.1f} min; "
            f"blind spots: {len(report['blind_spots'])}")


def harmless_cached(work: Workspace) -> str:
    # That gate has passed, so this one runs every plan on the candidate again.
    shutil.copytree(work.directory.with_name("harmless") / GATE_CACHE, work.directory / GATE_CACHE)
    return harmless(work, minutes=10)


def etcd_regression(work: Workspace) -> str:
    # The whole suite would run every other plan before it compares the builds.
    (work.directory / "gate.toml").write_text(
        'format = 1\nsystem = "etcd"\n[gate]\nsuite = ["watch"]\n')
    # The older release is the candidate, so that a fixed bug appears as a regression.
    report = work.report(
        "gate", "gate.toml", *DOCKER, "--binary", work.binaries / "etcd-old",
        "--previous-binary", work.binaries / "etcd-new", codes=(1,))
    named = {one["id"]: one for one in report.get("compared", []) if one["result"] == "regression"}
    matches = sorted(EARLY_OR_STALE_PROGRESS & named.keys())
    require(matches, f"the gate names {sorted(named)} instead of the progress notifications")
    return "; ".join(f"{finding}: {named[finding]['title']}" for finding in matches)


def upgrade_in_docker(work: Workspace) -> str:
    # Known bugs of 6B can violate the run.
    faults = work.report(
        "run", "--scenario", "6a-to-6b", "--system", "elastickv", *DOCKER,
        *(f"--binary={release}={work.binaries}/elastickv-{release}" for release in ("6a", "6b")),
        codes=(0, 1),
    )["stats"]["faults"]
    summary = f"{faults['effective']} of {faults['planned']} faults took effect"
    require(0 < faults["effective"] == faults["planned"], summary)
    return summary


def rotation(work: Workspace, *args: object) -> str:
    verdict = work.report("run", "--scenario", "rotation", *args, *DOCKER, codes=(0, 1))
    work.to_trace = work.findings()
    require(work.to_trace or verdict["verdict"] == "valid", "no finding explains the violation")
    ciphertexts = verdict["stats"]["encryption"]["ciphertexts"]
    require(ciphertexts, "the audit read no ciphertext")
    return f"{ciphertexts:,} ciphertexts"


def campaign(work: Workspace, duration: str, *args: object) -> Any:
    # The campaign as a whole is inconclusive if it had no time to try every setting.
    return work.report("campaign", *args, *DOCKER, "--time", duration, codes=(0, 1, 3))


def conclusive_trials(report: Any) -> str:
    trials = report["trials"]
    summary = f"{trials['valid']} of {trials['all']} trials valid, {trials['violated']} violated"
    inconclusive = trials["all"] - trials["valid"] - trials["violated"]
    require(trials["valid"] and inconclusive <= INCONCLUSIVE_MAX * trials["all"], summary)
    return summary


def reference_campaign(work: Workspace) -> str:
    report = campaign(work, "20m", "--system", "reference")
    summary = conclusive_trials(report)
    require(not report["trials"]["violated"], summary)
    return summary


def etcd_campaign(work: Workspace) -> str:
    report = campaign(work, "20m", "--system", "etcd", "--binary", work.binaries / "etcd-new")
    work.to_trace = {finding["id"] for finding in report["open"]}
    for trial in report["all_trials"]:
        if trial["counts"] and trial["verdict"] == "violated":
            require(trial["found"], f"no finding explains the violation in {trial['id']}")
    return conclusive_trials(report)


def elastickv_campaign(work: Workspace) -> str:
    report = campaign(work, "30m", *work.elastickv("elastickv"))
    states = {one["id"]: one["state"] for one in report["situations"] if one["is_possible"]}
    reached = {name for name, state in states.items() if state == "reached"}
    summary = "; ".join([
        f"{len(reached)} of {len(states)} situations reached",
        *(f"{name}: {state}" for name, state in states.items() if name not in reached),
    ])
    require(ROTATION_KILLS <= reached, f"{sorted(ROTATION_KILLS - reached)} not reached; {summary}")
    return summary


def week(work: Workspace) -> str:
    """Follows one bug of elastickv from its discovery to its fix and its return."""
    started = time.monotonic()
    broken, fixed = (work.binaries / f"elastickv-{name}" for name in ("broken", "fixed"))
    steps: dict[str, float] = {}

    def step(
        name: str, *args: object, codes: tuple[int, ...], until: Callable[[], object] | None = None,
    ) -> str:
        before = time.monotonic()
        left = WEEK_MINUTES - (before - started) / 60
        output = work.run(*args, codes=codes, minutes=left, until=until)
        steps[name] = (time.monotonic() - before) / 60
        return output

    def investigation() -> Any:
        found = [one for one in work.report("findings") if one["id"] == COMPACTED]
        return (found and found[0].get("investigation")) or {}

    def night(name: str, binary: Path, is_morning: Callable[[], object]) -> str:
        return step(name, "campaign", "night.toml", "--binary", binary, "--time", "8h",
                    codes=(1, 3), until=is_morning)

    def require_notifications(expected: int) -> None:
        path = work.directory / "notified"
        count = path.read_text().split().count(COMPACTED) if path.exists() else 0
        require(count == expected, f"`on-new` ran {count} times instead of {expected}")

    def triage_and_find_fix() -> object:
        work.run("findings", "accept", "--all", "--reason", "filed")
        return investigation().get("fix")

    (work.directory / "night.toml").write_text(WEEK_CAMPAIGN)
    night("reproducer", broken, lambda: investigation().get("reproducers"))
    require_notifications(1)
    work.run("findings", "accept", COMPACTED, "--reason", "issue 1")
    proof = json.loads(step("proof", "replay", COMPACTED, "--binary", fixed,
                            "--previous-binary", broken, "--json", codes=(0, 3)))
    # The bug masks older ones, which the previous build then cannot show.
    work.to_trace = {line["id"] for line in proof["undecided"]}
    require(COMPACTED in {line["id"] for line in proof["gone"]} and not proof["lacks"],
            f"the fix is not proven: {proof['reason']}")
    night("marked as fixed", fixed, triage_and_find_fix)
    require(investigation().get("fix"), f"{COMPACTED} is not marked as fixed")

    # The finding is accepted, and both builds have it, so only its fix makes it a regression.
    (work.directory / "gate.toml").write_text(
        'format = 1\nsystem = "elastickv"\nknown = "known-findings.toml"\n'
        '[gate]\nsuite = ["kill"]\n')
    gate = step("gate", "gate", "gate.toml", *DOCKER, "--binary", broken,
                "--previous-binary", broken, "--json", codes=(1,))
    problems = [(one["kind"], one["name"]) for one in json.loads(gate)["problems"]]
    require(("regression", COMPACTED) in problems, f"the gate names {problems}")

    night("regression", broken, lambda: (investigation().get("fix") or {}).get("returned"))
    require_notifications(2)
    first = work.report("findings")[0]["id"]
    require(first == COMPACTED, f"`findings` starts with {first} instead of the regression")
    require(investigation()["fix"].get("returned"), f"{COMPACTED} is not a regression")
    return "; ".join(f"{name}: {minutes:.1f} min" for name, minutes in steps.items())


@dataclass
class Item:
    name: str
    binaries: list[str]
    check: Callable[[Workspace], str]
    # The item that must pass before this one runs.
    after: "Item | None" = None


def all_items() -> list[Item]:
    uncached = Item("harmless", ["elastickv", "elastickv-harmless"], harmless)
    return [
        Item("6a-to-6b", ["elastickv-6a", "elastickv-6b"], upgrade_in_docker),
        Item("rotation-kms", ["elastickv-kms", "vault"],
             lambda work: rotation(work, *work.elastickv("elastickv-kms"), "--kms", "vault")),
        Item("rotation-vault", ["vault"], lambda work: rotation(work, "--system", "vault")),
        Item("week", ["elastickv-broken", "elastickv-fixed"], week),
        Item("regression-etcd", ["etcd-new", "etcd-old"], etcd_regression),
        uncached,
        Item("harmless-cached", uncached.binaries, harmless_cached, after=uncached),
        Item("campaign-reference", [], reference_campaign),
        Item("campaign-etcd", ["etcd-new"], etcd_campaign),
        Item("campaign-elastickv", ["elastickv"], elastickv_campaign),
    ]


@cache
def digest(path: Path) -> str:
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def digests(item: Item, binaries: Path) -> dict[str, str]:
    return {name: digest(binaries / name) for name in [PACKAGE, *item.binaries]}


def result_of(item: Item, work: Workspace) -> tuple[str, str]:
    """Returns the item's status and summary for the current binaries and track record."""
    path = work.directory / "result.json"
    result = json.loads(path.read_text()) if path.exists() else {}
    if not result or result["binaries"] != digests(item, work.binaries):
        return "not run", ""
    found, summary = result["findings"], result["summary"]
    known = {entry["id"] for entry in tomllib.loads(TRACK_RECORD.read_text())["finding"]}
    if unknown := [finding for finding in found if finding not in known]:
        return "failed", f"{summary}; not in {TRACK_RECORD.name}: {', '.join(unknown)}"
    return result["status"], f"{summary}; findings: {', '.join(found)}" if found else summary


def run_item(item: Item, work: Workspace) -> None:
    # A failure is kept too, because repeating an item until it passes would hide a false alarm.
    if result_of(item, work)[0] != "not run":
        return
    if item.after:
        earlier = Workspace(work.binaries, work.directory.with_name(item.after.name))
        if result_of(item.after, earlier)[0] != "passed":
            print(f"skipping {item.name} until {item.after.name} has passed", flush=True)
            return
    print(f"running {item.name} in {work.directory}", flush=True)
    # Start over, so that a gate's cache cannot shorten the measured time.
    if (work.directory / "log").exists():
        shutil.rmtree(work.directory)
    work.directory.mkdir(exist_ok=True)
    (work.directory / "log").touch()
    subprocess.run(
        ["dpkg-deb", "--extract", work.binaries / PACKAGE, work.directory / "package"], check=True)
    try:
        status, summary = "passed", item.check(work)
    except Failure as failure:
        status, summary = "failed", f"{failure}; see {work.directory / 'log'}"
    result = {
        "binaries": digests(item, work.binaries), "status": status, "summary": summary,
        "findings": sorted(work.to_trace),
    }
    temporary = work.directory / "result.tmp"
    temporary.write_text(json.dumps(result, indent=2))
    temporary.rename(work.directory / "result.json")
    status, summary = result_of(item, work)
    print(f"{item.name} {status}: {summary}", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=Path, help="the directory of the binaries, or of links")
    parser.add_argument("dir", type=Path, help="the directory for the results")
    parser.add_argument("item", nargs="*", default=[], help="run only the items with this prefix")
    args = parser.parse_args()
    binaries, directory = args.binaries.resolve(), args.dir.resolve()

    if os.geteuid() == 0:
        parser.error("run this as a user who can use Docker, because root hides permission errors")

    items = all_items()
    for prefix in args.item:
        if not any(item.name.startswith(prefix) for item in items):
            parser.error(f"no item starts with `{prefix}`; "
                         f"choose from {', '.join(item.name for item in items)}")

    selected = [item for item in items if item.name.startswith(tuple(args.item or [""]))]
    # The binaries of earlier results are needed to check whether they have changed.
    started = [item for item in items if (directory / item.name).exists()]
    needed = {name for item in selected + started for name in item.binaries}
    if not (binaries / PACKAGE).is_file():
        parser.error(f"add the package from scripts/release.sh to {binaries}, as {PACKAGE}")
    if missing := sorted(name for name in needed if not shutil.which(binaries / name)):
        parser.error(f"add these executables to {binaries}: {', '.join(missing)}")

    directory.mkdir(parents=True, exist_ok=True)
    for item in selected:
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
