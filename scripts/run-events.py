#!/usr/bin/env python3
"""Counts the cluster events that faults and steps caused: scripts/run-events.py RUN_DIR...

Prints one line per run, and the medians. Nodes log their snapshots only at debug level:

    export RUST_LOG=info,keyquake_node::consensus::driver=debug
"""

import argparse
import dataclasses
import json
import pathlib
import statistics
import tomllib
import typing

# The first releases that support keys, the storage cutover and the Raft log cutover.
KEYS, STORAGE, RAFT = "6b", "6d", "6e"

Record = dict[str, typing.Any]


@dataclasses.dataclass
class Events:
    """The event counts of one run."""

    elections: int
    snapshots_taken: int
    snapshots_sent: int
    # Restarts of a node that had keys in its sidecar.
    restarts_with_keys: int
    # Upgrades or downgrades across the release that introduced a cutover that the run reached.
    rolls_across_cutover: int
    # Nodes that caught up from the log after an outage, without a snapshot.
    catch_ups_by_log: int


def lines_with(run: pathlib.Path, text: str) -> int:
    """Counts the lines that contain this text in the logs of all nodes."""
    logs = [log.read_text(errors="replace") for log in sorted((run / "logs").glob("*.log"))]
    return sum(text in line for log in logs for line in log.splitlines())


def has_keys(sidecars: list[Record], node: str, time_ns: int) -> bool:
    """Returns whether the node's sidecar had keys at this time."""
    seen = [one for one in sidecars if one["node"] == node and one["time_ns"] <= time_ns]
    return bool(seen) and any(seen[-1].get("active", []))


def cutover_releases(sidecars: list[Record]) -> list[str]:
    """Returns the first release of each cutover that the run reached, including the bootstrap."""
    shown = {
        KEYS: any(any(one.get("active", [])) for one in sidecars),
        STORAGE: any(one.get("storage_on") for one in sidecars),
        RAFT: any(one.get("raft_cutover") for one in sidecars),
    }
    return [release for release, is_on in shown.items() if is_on]


def events_of(run: pathlib.Path) -> Events:
    evidence: Record = json.loads((run / "evidence" / "evidence.json").read_text())
    plan: Record = tomllib.loads((run / "plan.toml").read_text())
    sidecars: list[Record] = evidence.get("sidecars", [])
    cutovers = cutover_releases(sidecars)
    releases: dict[str, str] = {}
    with_keys = across = 0
    for load in evidence.get("loads", []):
        node, release = load["node"], load["release"]
        if node in releases:
            with_keys += has_keys(sidecars, node, load["begun_ns"])
            low, high = sorted([releases[node], release])
            across += any(low < cutover <= high for cutover in cutovers)
        releases[node] = release
    kinds = [fault["fault"] for fault in plan.get("faults", [])]
    held = sum(kind.startswith(("pause", "partition")) for kind in kinds)
    starts = lines_with(run, "keyquake_node::start: serving") - plan["cluster"]["nodes"]
    sent = lines_with(run, "installing a snapshot")
    return Events(
        elections=lines_with(run, "became leader at term") - 1,
        snapshots_taken=lines_with(run, "snapshot written, log cut"),
        snapshots_sent=sent,
        restarts_with_keys=with_keys,
        rolls_across_cutover=across,
        catch_ups_by_log=max(starts + held - sent, 0),
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("runs", nargs="+", type=pathlib.Path, help="directories of finished runs")
    runs: list[pathlib.Path] = parser.parse_args().runs
    names = [field.name for field in dataclasses.fields(Events)]
    width = max(len(run.name) for run in runs)
    print(" " * width, *(name.replace("_", "-") for name in names))
    rows: list[list[int]] = []
    for run in runs:
        events = events_of(run)
        row = [getattr(events, name) for name in names]
        rows.append(row)
        print_row(run.name, row, names, width)
    print_row("median", [statistics.median(column) for column in zip(*rows)], names, width)


def print_row(title: str, row: typing.Sequence[float], names: list[str], width: int) -> None:
    cells = (f"{value:>{len(name)}g}" for value, name in zip(row, names))
    print(title.ljust(width), *cells)


if __name__ == "__main__":
    main()
