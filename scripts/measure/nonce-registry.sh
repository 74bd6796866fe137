#!/usr/bin/env bash
# Measures the insert rate and the size on disk of the nonce registry. Inserts PAIRS (key, nonce) pairs in batches of
# BATCH, and syncs after each batch, as an audit does. Prints a table. Exits with code 1 if realistic nonces are
# inserted at under 200,000 pairs per second, or take more than 1 GB per 10 million pairs.
#
#   scripts/measure/nonce-registry.sh [PAIRS] [BATCH]      (default: 10000000 and 100000)
set -euo pipefail
cd "$(dirname "$0")/../.."
pairs=${1:-10000000}
batch=${2:-100000}
cargo build --release --quiet -p keyquake-audit --example nonce_speed
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT

status=0
echo "| nonces | pairs | wall time | CPU time | new pairs per second | size on disk | bytes per pair |"
echo "|---|---|---|---|---|---|---|"
for shape in dense again gaps random; do
    read -r spent processor bytes held < <(target/release/examples/nonce_speed "$folder/$shape" "$pairs" "$batch" $shape)
    rm -f "$folder/$shape"
    rate=$((held * 1000 / (spent > 0 ? spent : 1)))
    printf '| %s | %d | %d.%d s | %d.%d s | %d | %d MB | %d |\n' $shape "$held" $((spent / 1000)) \
        $((spent % 1000 / 100)) $((processor / 1000)) $((processor % 1000 / 100)) $rate $((bytes / 1000000)) $((bytes / held))
    [ $shape = random ] || { [ $rate -ge 200000 ] && [ $((bytes / held)) -le 100 ]; } || status=1
done
exit $status
