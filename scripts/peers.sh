#!/usr/bin/env bash
# Compares `keyquake check` with other checkers: verdicts, time and memory, in one run. Writes docs/checker-speed.md.
#
#   scripts/peers.sh [PART...]       corpora single transactions fit same (all unless told), exhaustive
#
# A part replaces its section of the page. Other checkers come as commands, each of which is called
# `COMMAND MODEL LEVEL FILE...` and prints `FILE valid|violated|undecided` a line. Those that are not
# given are omitted:
#
#   PORCUPINE=… PORCUPINE_RUST=… PORCUPINE_RS=… KNOSSOS=… ELLE=… ADYA=… scripts/peers.sh
#
# Public histories are read from KEYQUAKE_CORPORA, or ../shared/corpora; drawn ones (5 GB)
# are kept in target/peers. Runs of the checkers take turns; all but `exhaustive` takes a quarter hour.
set -euo pipefail
cd "$(dirname "$0")/.."
cargo build --release --quiet --workspace --bin keyquake --example operations --example transactions
cargo build --profile dist --quiet
exec python3 scripts/peers.py "$@"
