#!/usr/bin/env bash
# Measures the cost of a run: its overhead in seconds on top of the workload duration, CPU time, memory and disk space.
# Prints a table with the medians for each configuration. Exits with code 1 if a run is not valid, or if its overhead
# exceeds 5 s (10 s on Docker). The Docker rows are skipped if no daemon responds.
#
#   scripts/measure/run-cost.sh [RUNS] [SECONDS]     (default: 3 runs of 30 s per configuration)
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 4
runs=${1:-3}
seconds=${2:-30}
keyquake=${KEYQUAKE:-target/release/keyquake}
[ -n "${KEYQUAKE:-}" ] || cargo build --release || exit 4
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
# Uses the uptime, because the wall clock may be changed during the measurement.
millis() { local up rest; read -r up rest </proc/uptime; echo $((10#${up/./} * 10)); }
middle() { printf '%s\n' "$@" | sort -g | sed -n "$(($# / 2 + 1))p"; }

# Prints the memory use of a process and its descendants in KiB. Shared pages count once.
memory() {
    local pids
    pids=$(ps -e -o pid=,ppid= | awk -v root="$1" '$1 == root || $2 in tree { tree[$1]; print $1 }')
    for pid in $pids; do cat "/proc/$pid/smaps_rollup"; done 2>/dev/null | awk '/^Pss:/ { sum += $2 } END { print sum + 0 }'
}

status=0
row() { # runtime, maximum overhead in seconds, nodes, encryption
    local beyond=() processor=() peaks=() disks=() valid=0
    for run in $(seq "$runs"); do
        local begun peak=0 now code=0
        begun=$(millis)
        TIMEFORMAT='%U %S' bash -c 'time "$@"' - "$keyquake" run --runtime "$1" --nodes "$3" --encryption "$4" \
            --seed "$run" --time "${seconds}s" --results "$folder/runs" >"$folder/said" 2>"$folder/times" &
        while kill -0 $! 2>/dev/null; do
            now=$(memory $!)
            peak=$((now > peak ? now : peak))
            sleep 0.5
        done
        wait $! || code=$?
        now=$(($(millis) - begun))
        if [ $code = 0 ]; then valid=$((valid + 1)); else tail -20 "$folder/said" >&2; fi
        beyond+=("$(awk "BEGIN { print ($now - $seconds * 1000) / 1000 }")")
        processor+=("$(tail -1 "$folder/times" | awk '{ print $1 + $2 }')")
        peaks+=("$((peak / 1024))")
        disks+=("$(du -sm "$folder/runs" | cut -f 1)")
        rm -rf "$folder/runs"
    done
    # CPU time and memory exclude processes in containers, which are not children of keyquake.
    local most
    most=$(printf '%s\n' "${beyond[@]}" | sort -g | tail -1)
    printf '| %s | %d | %s | %.1f s | %.1f s | %s MB | %s MB | %d of %d |\n' "$1" "$3" "$4" "$(middle "${beyond[@]}")" \
        "$(middle "${processor[@]}")" "$(middle "${peaks[@]}")" "$(middle "${disks[@]}")" $valid "$runs"
    [ $valid = "$runs" ] && awk "BEGIN { exit !($most <= $2) }" || status=1
}

echo "| runtime | nodes | encryption | overhead on $seconds s of workload | CPU time | memory | disk | valid |"
echo "|---|---|---|---|---|---|---|---|"
row process 5 3 off
row process 5 3 raft
row process 5 5 raft
if docker version >/dev/null 2>&1; then
    row docker 10 3 off
    row docker 10 3 raft
fi
exit $status
