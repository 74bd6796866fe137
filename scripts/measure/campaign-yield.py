#!/usr/bin/env python3
"""Prints what finished campaigns have reached and found, to compare two versions of keyquake.

    scripts/measure/campaign-yield.py RESULTS...

Findings are not bugs: look up the cause of each in docs/track-record.md.
"""

import json
import pathlib
import sys
from typing import Any


def latest_summary(results: str) -> dict[str, Any]:
    path = max(pathlib.Path(results).glob("campaigns/2*.json"))
    summary: dict[str, Any] = json.loads(path.read_text())
    return summary


def main() -> None:
    if len(sys.argv) < 2:
        raise SystemExit(__doc__)
    summaries = [latest_summary(results) for results in sys.argv[1:]]
    found: list[dict[str, str]] = [
        {one["id"]: one["title"] for one in summary["open"]} for summary in summaries
    ]
    for results, summary, findings in zip(sys.argv[1:], summaries, found):
        possible = [one for one in summary["situations"] if one["is_possible"]]
        missed = [one["id"] for one in possible if one["state"] != "reached"]
        print(f"{results}: {summary['trials']['all']} trials, {len(findings)} findings")
        print(f"  {len(possible) - len(missed)} of {len(possible)} situations, not {missed}")
    titles = {name: title for findings in found for name, title in findings.items()}
    for name, title in sorted(titles.items(), key=lambda item: item[1]):
        print(*("x" if name in findings else "-" for findings in found), name, title)


if __name__ == "__main__":
    main()
