#!/usr/bin/env bash
# Regenerates the tables in the manual that are derived from the binary: options, calls, invariants and seeded bugs.
set -euo pipefail
cd "$(dirname "$0")/.."
KEYQUAKE_WRITE_TABLES=1 cargo test --workspace --test cli -- docs::tables
