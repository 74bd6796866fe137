#!/usr/bin/env python3
"""Benchmarks `keyquake serve` with many runs: scripts/serve-speed.py RUN... [--runs N]

The runs are copies of the given run directories with new timestamps. Only the latest copy includes
the history. Run `cargo build --release` first.
"""

import argparse
import datetime
import json
import pathlib
import re
import shutil
import subprocess
import tempfile
import time
import urllib.request

FILES = ["run.json", "verdict.json", "plan.toml"]
TIMES = 20


def make(results: pathlib.Path, sources: list[pathlib.Path], count: int) -> list[str]:
    """Creates one run per minute and one campaign per day. Returns the run IDs, latest first."""
    begin = datetime.datetime(2026, 1, 1, tzinfo=datetime.timezone.utc)
    ids = []
    for number in range(count):
        at = begin + datetime.timedelta(minutes=number)
        run = f"{at:%Y%m%dT%H%M%S}.000Z-s{number}"
        source = sources[number % len(sources)]
        folder = results / run
        if number == count - 1:
            shutil.copytree(source, folder, symlinks=True, ignore=shutil.ignore_patterns("nodes"))
        else:
            folder.mkdir()
            for file in FILES:
                shutil.copy(source / file, folder / file)
        info = json.loads((source / "run.json").read_text())
        info.update(id=run, started=f"{at:%Y-%m-%dT%H:%M:%SZ}")
        (folder / "run.json").write_text(json.dumps(info))
        ids.append(run)
        if number % 1440 == 0:
            summary = results / "campaigns" / f"{at:%Y%m%dT%H%M%SZ}.md"
            summary.parent.mkdir(exist_ok=True)
            summary.write_text("# Campaign\n\n**violated: findings**\n")
    return ids[::-1]


def get(address: str) -> tuple[float, str]:
    """Fetches a page. Returns the response time in seconds, and the body."""
    began = time.monotonic()
    with urllib.request.urlopen(address) as answer:
        text = answer.read().decode()
    return time.monotonic() - began, text


def measure(address: str, ids: list[str]) -> None:
    """Prints the response time of each page."""
    began = time.monotonic()
    while "are loading" in (text := get(address)[1]) or "still loading" in text.lower():
        time.sleep(0.2)
    print(f"loaded all runs in {time.monotonic() - began:.1f} s")
    finding = re.search(r"findings/[^\"]*", text)
    pages = {
        "latest campaign": "",
        "all runs": "runs.html",
        "last page of runs": "runs.html?page=1000000",
        "filtered runs": "runs.html?verdict=violated&text=register%20pause",
        "a run": f"runs/{ids[0]}/index.html",
        "two runs": f"compare.html?run={ids[0]}&run={ids[1]}",
    }
    if finding:
        pages["a finding"] = finding[0]
    for name, page in pages.items():
        times = []
        for _ in range(TIMES):
            times.append(get(address + page)[0] * 1000)
            # Spread the requests out, because the server refreshes its index after one second.
            time.sleep(0.3)
        print(f"{name:20} median {sorted(times)[TIMES // 2]:4.0f} ms, max {max(times):4.0f} ms")


def main() -> None:
    """Creates the runs, starts the server, and measures its pages."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("run", type=pathlib.Path, nargs="+")
    parser.add_argument("--runs", type=int, default=10_000)
    words = parser.parse_args()
    root = pathlib.Path(__file__).parent.parent
    with tempfile.TemporaryDirectory() as results:
        ids = make(pathlib.Path(results), words.run, words.runs)
        program = str(root / "target/release/keyquake")
        command = [program, "serve", "--port", "0", "--results", results]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
            try:
                assert server.stdout is not None
                measure(server.stdout.readline().strip(), ids)
            finally:
                server.terminate()


if __name__ == "__main__":
    main()
