#!/usr/bin/env python3
"""Measures the overhead of the packet switch between nodes while no link is impaired.

    scripts/measure/switch-cost.py [ROUNDS]     (default: 3; needs root)

Alternates between directly connected nodes ("cable") and nodes on the switch. Prints the medians of
the round-trip time and throughput of a connection between two nodes, and of a run's operations per
second at the default rate and at the maximum rate. Exits with code 1 if the round-trip time grows
by more than 0.2 ms, or if operations per second at the default rate drop by more than 20%.
"""

import json
import pathlib
import statistics
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
RELEASE = ROOT / "target/release"
SECONDS = 8
WAYS = ("cable", "switch")
# A plan with such a fault sends all packets through the switch, even long before the fault starts.
AT_THE_END = f"""
[[faults]]
at = "{SECONDS - 0.5}s"
for = "100ms"
fault = "network-degraded"
target = ["n1 -> n2"]
delay = "5ms"
"""


def output(*words: str | pathlib.Path) -> str:
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout


def connection(way: str) -> tuple[float, float]:
    """Returns the round-trip time in microseconds and the throughput in MB/s."""
    round_trip, speed = output(RELEASE / "examples/round_trip", way).split(", ")
    return float(round_trip.split()[0]), float(speed.split()[0])


def operations(way: str, seed: int, *rate: str) -> float:
    """Returns the successful operations per second of a run with no other faults."""
    words = ["--seed", str(seed), "--time", f"{SECONDS}s", "--faults", "none", *rate]
    plan = output(RELEASE / "keyquake", "plan", *words)
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        (folder / "plan.toml").write_text(plan + (AT_THE_END if way == "switch" else ""))
        run = f"{RELEASE}/keyquake run --plan {folder}/plan.toml --results {folder}/runs"
        subprocess.run(run.split(), check=False, capture_output=True)
        [verdict] = (folder / "runs").glob("*/verdict.json")
        workloads = json.loads(verdict.read_text())["stats"]["workloads"].values()
        return float(sum(workload["ok"] for workload in workloads)) / SECONDS


def main() -> int:
    rounds = int(sys.argv[1]) if len(sys.argv) > 1 else 3
    build = ["cargo", "build", "--release", "--workspace", "--bins", "--example", "round_trip"]
    subprocess.run(build, cwd=ROOT, check=True)
    seen: dict[str, dict[str, list[float]]] = {}

    def note(what: str, way: str, value: float) -> None:
        seen.setdefault(what, {}).setdefault(way, []).append(value)

    for number in range(rounds):
        for _ in range(5):
            for way in WAYS:
                round_trip, speed = connection(way)
                note("round trip in µs", way, round_trip)
                note("MB/s of a connection", way, speed)
        for way in WAYS if number % 2 == 0 else WAYS[::-1]:
            note("operations/s at the default rate", way, operations(way, number))
            fast = operations(way, number, "--rate", "20000")
            note("operations/s at the maximum rate", way, fast)
    print("| | cable | switch | ratio |\n|---|---|---|---|")
    middle = {}
    for what, values in seen.items():
        cable, switch = (statistics.median(values[way]) for way in WAYS)
        middle[what] = (cable, switch)
        print(f"| {what} | {cable:.0f} | {switch:.0f} | {switch / cable:.2f} |")
    cable, switch = middle["round trip in µs"]
    before, after = middle["operations/s at the default rate"]
    return int(switch - cable > 200 or after < 0.8 * before)


if __name__ == "__main__":
    sys.exit(main())
