#!/usr/bin/env bash
# Checks that `keyquake heal` cleans up after killed runs. Sends SIGKILL to runs at random times, half of them on
# Docker, calls `keyquake heal`, and searches for leftover processes, containers, networks, links, mounts, namespaces,
# cgroups, firewall rules, sockets and journals. In every third run, the first heal is killed too. The resources of a
# run are recorded right before the kill, so other work can share the host. Prints a table, and exits with code 1 if
# anything was left over.
#
#   scripts/kill-runs.sh [RUNS] [SEED] [FAULTS]      (default: 50 runs, seed 1; needs root and a Docker daemon)
#
# FAULTS is passed to every run as --faults. By default, two runs in five use `network,clock`.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 4
runs=${1:-50}
RANDOM=${2:-1}
keyquake=$(realpath "${KEYQUAKE:-target/debug/keyquake}")
[ -x "$keyquake" ] || cargo build --profile test || exit 4
folder=$(mktemp -d)
results=$folder/results
trap 'rm -rf "$folder"' EXIT
run_ms=9000    # duration of the workloads
begin_ms=2500  # approximate startup time before the workloads
heal_ms=3000   # duration of a heal on Docker

# Prints the PIDs of the run, which are those with its results directory in their arguments or environment.
processes() {
    local file pid
    grep -lsF -e "$results" /proc/[0-9]*/environ /proc/[0-9]*/cmdline | while read -r file; do
        pid=${file#/proc/}
        pid=${pid%%/*}
        # Skip this grep itself, and processes that have exited.
        case $(cat "/proc/$pid/comm" 2>/dev/null) in "" | grep) ;; *) echo "$pid" ;; esac
    done | sort -u
}

containers() { docker ps -aq --no-trunc --filter "label=keyquake.run=$1"; }
networks() { docker network ls -q --no-trunc --filter "label=keyquake.run=$1"; }

# Prints the run's processes, namespaces, cgroups, containers, networks and links, one `kind name` per line.
note() { # run id
    local pid kind
    for pid in $(processes) $(containers "$1" | xargs -r docker inspect -f '{{.State.Pid}}'); do
        for kind in net mnt pid ipc uts user; do
            readlink "/proc/$pid/ns/$kind" 2>/dev/null | sed 's/^/namespace /'
        done
        echo "process $pid"
        sed -n 's/^[0-9]*:\([^:]*\):\(.*\)/cgroup \1 \2/p' "/proc/$pid/cgroup" 2>/dev/null
    done
    containers "$1" | sed 's/^/container /'
    networks "$1" | sed 's/^/network /'
    networks "$1" | cut -c1-12 | sed 's/^/link br-/'
}

# Prints the recorded resources that still exist, and any others that refer to the run.
left() { # run id, output of `note`
    local kind name path
    processes | while read -r pid; do
        echo "process $pid: $(tr '\0' ' ' 2>/dev/null <"/proc/$pid/cmdline" | cut -c1-80)"
    done
    containers "$1" | sed 's/^/container /'
    networks "$1" | sed 's/^/network /'
    grep -shF -e "$results" /proc/[0-9]*/mountinfo | sort -u | sed 's/^/mount /'
    find "$results/.journal" "$results"/*/agents -type f -o -type s 2>/dev/null | sed 's/^/file /'
    find /sys/fs/cgroup -type d -name "*$1*" 2>/dev/null | sed 's/^/cgroup /'
    # This script's own namespaces and cgroups are not leftovers.
    sort -u "$2" | grep -vxF -f <(own) | while read -r kind name; do
        case $kind in
            namespace)
                if grep -qsF -- "$name" /proc/[0-9]*/mountinfo || readlink /proc/[0-9]*/ns/* | grep -qxF -- "$name"; then
                    echo "$kind $name"
                fi ;;
            cgroup)
                path=${name#* }
                [ "$path" != "$name" ] || path=/${name# }
                for root in "/sys/fs/cgroup/${name%% *}" /sys/fs/cgroup; do
                    [ "$path" = / ] || [ ! -d "$root$path" ] || echo "cgroup $root$path"
                done ;;
            container)
                grep -shF -e "$name" /proc/[0-9]*/mountinfo | sort -u | sed 's/^/mount /' ;;
            link)
                ! ip link show dev "$name" >/dev/null 2>&1 || echo "link $name"
                (iptables-save; ip6tables-save; nft list ruleset) 2>/dev/null | grep -F -- "$name" | sed 's/^/rule /' ;;
        esac
    done
}
own() {
    local kind
    for kind in net mnt pid ipc uts user; do echo "namespace $(readlink "/proc/self/ns/$kind")"; done
    sed -n 's/^[0-9]*:\([^:]*\):\(.*\)/cgroup \1 \2/p' /proc/self/cgroup
}

# Uses the uptime, because the wall clock may be changed during the measurement.
millis() { local up rest; read -r up rest </proc/uptime; echo $((10#${up/./} * 10)); }
declare -A killed=() cut=() early=() over=() there=() healed=() dirty=() noted=()
count() { eval "$1[\$2]=\$((\${$1[\$2]:-0} + ${3:-1}))"; }

# The host's clock and its number of packet switches must also be unchanged at the end.
booted() { echo $(($(date +%s) - $(millis) / 1000)); }
switches() { ip -oneline link show type tun | wc -l; }
booted_before=$(booted)
switches_before=$(switches)

run=0
ids=()
# A run that finishes before the kill does not count, and another run replaces it.
while [ $((${killed[process]:-0} + ${killed[docker]:-0})) -lt "$runs" ] && [ $run -lt $((runs * 2)) ]; do
    run=$((run + 1))
    runtime=process
    [ "${killed[process]:-0}" -lt $(((runs + 1) / 2)) ] && [ $((run % 2)) = 1 ] || runtime=docker
    [ "${killed[docker]:-0}" -lt $((runs / 2)) ] || runtime=process
    level=off
    [ $((run % 4)) -lt 2 ] || level=raft
    # These faults connect the nodes through a packet switch, with a TUN device in each network, and skew their clocks.
    faults=()
    [ $((run % 5)) -lt 3 ] || faults=(--faults "network,clock")
    [ -z "${3:-}" ] || faults=(--faults "$3")
    rm -rf "$results"
    after=$((RANDOM * (run_ms + 2 * begin_ms) / 32768))
    KEYQUAKE_RESULTS=$results "$keyquake" run --runtime "$runtime" --encryption "$level" --seed $((run + RANDOM)) \
        --time "${run_ms}ms" "${faults[@]}" >"$folder/said" 2>&1 &
    suite=$!
    sleep "$(printf '%d.%03d' $((after / 1000)) $((after % 1000)))"
    id=$(cd "$results" 2>/dev/null && find . -maxdepth 2 -name run.json -printf '%h\n' | sed 's|^\./||')
    id=${id:-none}
    ids+=("$id")
    note "$id" >"$folder/notes"
    # Hides the shell's message that a child was killed.
    { kill -KILL "$suite"; sent=$?; wait "$suite"; } 2>/dev/null
    if [ $sent != 0 ]; then
        count over "$runtime"
    else
        count killed "$runtime"
        [ -e "$results/$id/history.kqh" ] || count early "$runtime"
    fi
    # Confirm that the search finds resources before the heal. Containers outlive keyquake, but processes exit with it.
    count there "$runtime" "$(left "$id" "$folder/notes" | wc -l)"
    # Kill some heals too. The next heal must finish their work.
    if [ $((run % 3)) = 0 ]; then
        KEYQUAKE_RESULTS=$results "$keyquake" heal >/dev/null 2>&1 &
        healer=$!
        after_heal=$((RANDOM * heal_ms / 32768))
        sleep "$(printf '%d.%03d' $((after_heal / 1000)) $((after_heal % 1000)))"
        { kill -KILL "$healer" && count cut "$runtime"; wait "$healer"; } 2>/dev/null
    fi
    begun=$(millis)
    if ! KEYQUAKE_RESULTS=$results "$keyquake" heal >"$folder/healed" 2>&1; then
        echo "run $run ($runtime, killed after $after ms): heal failed: $(cat "$folder/healed")"
    fi
    count healed "$runtime" $(($(millis) - begun))
    count noted "$runtime" "$(sort -u "$folder/notes" | grep -vxFc -f <(own))"
    # The kernel removes namespaces and cgroups shortly after their last process exits.
    for _ in 1 2 3 4 5 6 7 8 9 10; do
        left "$id" "$folder/notes" >"$folder/left"
        [ -s "$folder/left" ] || break
        sleep 0.2
    done
    if [ -s "$folder/left" ]; then
        count dirty "$runtime"
        echo "run $run ($runtime, $id, killed after $after ms) has leftovers:"
        sed 's/^/  /' "$folder/left"
    fi
done

# A slow Docker daemon may create containers after their run was healed.
late=0
for id in "${ids[@]}"; do
    if [ -n "$(containers "$id")$(networks "$id")" ]; then
        echo "run $id: a container or network appeared after the heal"
        late=$((late + 1))
    fi
done
moved=$(($(booted) - booted_before))
if [ "${moved#-}" -gt 1 ] || [ "$(switches)" != "$switches_before" ]; then
    echo "the host changed: its clock moved by $moved s; TUN devices: $switches_before before, $(switches) now"
    late=$((late + 1))
fi
echo "| runtime | killed | killed before the history started | finished before the kill | resources at the kill" \
    "| resources before the heal | heals killed | mean heal time | runs with leftovers |"
echo "|---|---|---|---|---|---|---|---|---|"
for runtime in process docker; do
    all=$((${killed[$runtime]:-0} + ${over[$runtime]:-0}))
    [ "$all" -gt 0 ] || continue
    printf '| %s | %d | %d | %d | %d | %d | %d | %d ms | %d |\n' "$runtime" "${killed[$runtime]:-0}" "${early[$runtime]:-0}" \
        "${over[$runtime]:-0}" "${noted[$runtime]:-0}" "${there[$runtime]:-0}" "${cut[$runtime]:-0}" $((${healed[$runtime]:-0} / all)) "${dirty[$runtime]:-0}"
done
[ $((${dirty[process]:-0} + ${dirty[docker]:-0} + late)) = 0 ]
