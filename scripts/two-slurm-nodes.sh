#!/usr/bin/env bash
# Sets up a Slurm cluster on this host, runs examples/many-machines/slurm.sh on it unchanged, and merges the results.
#
#   apt-get install slurm-wlm munge
#   cargo build --workspace --bin keyquake
#   scripts/two-slurm-nodes.sh --time 15m --kill 5m nightly.toml merged
#
# nightly.toml is the campaign file, and merged is a new directory for the results. Each node has one CPU, so
# `--nodes 1` and `--nodes 2` can be compared. With --kill, the last node and all its jobs are killed after the given
# time, and the node is then restarted. All other files go into a temporary directory that is removed on exit. Slurm
# nodes need root.
set -euo pipefail

time=3m
nodes=2
kill_after=
while [[ ${1:-} == --* ]]; do
    case $1 in
        --time) time=$2 ;;
        --nodes) nodes=$2 ;;
        --kill) kill_after=$2 ;;
        *) echo "two-slurm-nodes: unknown option $1" >&2 && exit 2 ;;
    esac
    shift 2
done
if [ $# != 2 ] || [ -e "$2" ]; then
    echo "two-slurm-nodes: expected a campaign file and a results directory that does not exist yet" >&2
    exit 2
fi
campaign=$(realpath "$1")
merged=$(realpath -m "$2")
cd "$(dirname "$0")/.."
job_file=$PWD/examples/many-machines/slurm.sh
PATH=$PWD/target/debug:$PATH
for program in keyquake munged slurmctld slurmd sbatch; do
    command -v "$program" >/dev/null || { echo "two-slurm-nodes: $program is missing" >&2; exit 4; }
done

dir=$(mktemp -d)
export SLURM_CONF=$dir/slurm.conf TMPDIR=$dir/local USER=${USER:-$(id -un)}

# Prints the PIDs of the jobs on the nodes whose names start with $1, and of the Slurm processes that supervise them.
job_processes() {
    local environment pid
    for environment in /proc/[0-9]*/environ; do
        pid=$(cut -d / -f 3 <<<"$environment")
        if grep -qzxF "SLURM_CONF=$SLURM_CONF" "$environment" && grep -qz "^SLURMD_NODENAME=$1" "$environment"; then
            echo "$pid"
            grep -qzxF "SLURM_TASK_PID=$pid" "$environment" && ps -o ppid= -p "$pid"
        fi
    done 2>/dev/null || true
}
end() {
    trap '' INT TERM
    # shellcheck disable=SC2046
    kill -KILL $(job_processes w) 2>/dev/null || true
    # shellcheck disable=SC2046
    kill $(jobs -p) 2>/dev/null || true
    wait 2>/dev/null || true
    # Clean up after the trials that were still running.
    for trials in "$TMPDIR"/keyquake-*/.campaign/now; do
        [ ! -d "$trials" ] || keyquake heal --results "$trials" || true
    done
    rm -rf "$dir"
}
trap end EXIT
trap 'exit 130' INT TERM

mkdir "$dir/work" "$TMPDIR"
cp "$campaign" "$dir/work/nightly.toml"
head -c 1024 /dev/urandom >"$dir/munge.key"
chmod 600 "$dir/munge.key"
host=$(hostname -s)
cat >"$SLURM_CONF" <<END
ClusterName=keyquake
SlurmctldHost=$host(127.0.0.1)
SlurmctldPort=17000
CommunicationParameters=NoCtldInAddrAny,NoInAddrAny
SlurmUser=$USER
SlurmdUser=$USER
AuthInfo=socket=$dir/munge.socket
StateSaveLocation=$dir/state
SlurmdSpoolDir=$dir/%n
SlurmctldPidFile=$dir/slurmctld.pid
SlurmdPidFile=$dir/%n.pid
SlurmctldLogFile=$dir/slurmctld.log
SlurmdLogFile=$dir/%n.log
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SelectType=select/cons_tres
SlurmdTimeout=15
ReturnToService=2
PartitionName=all Nodes=ALL Default=YES
END
for node in $(seq "$nodes"); do
    echo "NodeName=w$node NodeHostname=$host NodeAddr=127.0.0.1 Port=$((17000 + node)) CPUs=1" >>"$SLURM_CONF"
done

# Waits until Slurm reports $1 nodes in state $2.
await() {
    for _ in $(seq 120); do
        [ "$(sinfo --noheader --Node --states="$2" 2>/dev/null | wc -l)" != "$1" ] || return 0
        sleep 0.5
    done
    echo "two-slurm-nodes: timed out waiting for $1 of the nodes to be $2; Slurm's last log lines:" >&2
    tail -n 5 "$dir"/*.log >&2
    exit 4
}
start_node() {
    taskset --cpu-list "$(($1 - 1))" slurmd -D -N "w$1" >/dev/null 2>&1 &
}
munged --foreground --force --socket="$dir/munge.socket" --key-file="$dir/munge.key" --pid-file="$dir/munged.pid" \
    --seed-file="$dir/munged.seed" --log-file="$dir/munged.log" 2>/dev/null &
slurmctld -D >/dev/null 2>&1 &
for node in $(seq "$nodes"); do start_node "$node"; done
await "$nodes" idle

cd "$dir/work"
job=$(sbatch --parsable --array="1-$nodes" "$job_file" "$time")
echo "job $job runs a campaign of $time; nodes: $nodes"
if [ -n "$kill_after" ]; then
    # Sleep in the background, so that a signal can interrupt the wait.
    sleep "$kill_after" &
    wait $!
    # shellcheck disable=SC2046
    kill -KILL "$(cat "$dir/w$nodes.pid")" $(job_processes "w$nodes")
    echo "killed node w$nodes after $kill_after"
    await 1 down
    start_node "$nodes"
fi
while squeue --noheader --job "$job" 2>/dev/null | grep -q .; do sleep 1; done
tail -n 3 keyquake-*.log
keyquake merge share --results "$merged"
