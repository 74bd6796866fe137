#!/usr/bin/env bash
# Regenerates the parts of the manual that are derived from the binary: options, calls, invariants and sample output.
set -euo pipefail
cd "$(dirname "$0")/.."
KEYQUAKE_WRITE_TABLES=1 cargo test --workspace --test cli -- docs::tables
KEYQUAKE_WRITE_TABLES=1 cargo test --workspace --test fake_runner -- samples::
