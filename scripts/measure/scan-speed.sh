#!/usr/bin/env bash
# Compares the speed of the audit's scan, which searches for a key and for canaries in all encodings, with `grep -F -f`
# on the plain canaries. Both use one core and read from the page cache. CPU time is measured, so other processes do not
# affect the result. Prints a table. Exits with code 1 if ciphertext is scanned at under 1 GB/s, or if the scan misses a
# canary that grep finds.
#
#   scripts/measure/scan-speed.sh [MEGABYTES] [CANARIES]      (default: 1000 and 100000)
set -euo pipefail
cd "$(dirname "$0")/../.."
megabytes=${1:-1000}
canaries=${2:-100000}
cargo build --release --quiet -p keyquake-audit --example scan_speed
scan=target/release/examples/scan_speed
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
"$scan" make "$folder" "$megabytes" "$canaries"
TIMEFORMAT='%U %S'

status=0
rate() { awk "BEGIN { printf \"%.2f\", $megabytes / ($1 > 0 ? $1 : 1) }"; }
echo "| content, $megabytes MB | scan, GB/s | canaries found | grep -F, GB/s | grep matches | ratio |"
echo "|---|---|---|---|---|---|"
for content in ciphertext base64 letters clear; do
    cat "$folder/$content" >/dev/null
    read -r _ ours hits < <("$scan" scan "$folder/$content" "$canaries")
    grepped=$( { time LC_ALL=C grep -a -o -F -f "$folder/patterns" "$folder/$content" >"$folder/met" || true; } 2>&1)
    theirs=$(awk '{ printf "%d", ($1 + $2) * 1000 }' <<<"$grepped")
    met=$(wc -l <"$folder/met")
    echo "| $content | $(rate "$ours") | $hits | $(rate "$theirs") | $met |" \
        "$(awk "BEGIN { printf \"%.1f\", $theirs / ($ours > 0 ? $ours : 1) }") |"
    [ "$hits" -ge "$met" ] || status=1
    [ $content != ciphertext ] || [ "$ours" -le "$megabytes" ] || status=1
done
exit $status
