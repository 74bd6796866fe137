#!/usr/bin/env bash
# Compares the verdicts, time and memory of `keyquake check` with other checkers, and updates checker/elle-rs/BENCHMARKS.md.
#
#   scripts/measure/peers.sh [PART...]       corpora single transactions fit same (the default), or exhaustive
#
# Each part replaces its section of the page. Other checkers are configured through environment variables, and skipped
# if theirs is not set. Each is called as `COMMAND MODEL LEVEL FILE...`, and must print one line
# `FILE valid|violated|undecided` per file:
#
#   PORCUPINE=… PORCUPINE_RUST=… PORCUPINE_RS=… KNOSSOS=… ELLE=… ADYA=… scripts/measure/peers.sh
#
# Public histories are read from KEYQUAKE_CORPORA (default: ../shared/corpora). Generated histories (5 GB) are cached in
# target/peers. The checkers run in turn. The default parts take about 15 minutes. `exhaustive` checks
# KEYQUAKE_ROUNDS histories per model and level (default: 100,000), and takes about 10 minutes of CPU time.
set -euo pipefail
cd "$(dirname "$0")/../.."
cargo build --release --quiet --workspace --bin keyquake --example operations --example transactions
exec python3 scripts/measure/peers.py "$@"
