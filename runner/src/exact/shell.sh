# The startup file for the debug shell that `keyquake look` opens in the VM.

PS1='stopped:\w# '
cd /cluster/runs/*/ || cd /

nodes() { # prints the PID and command line of each node
    local process
    for process in /proc/[0-9]*; do
        if grep -qsE -- 'raftId|/nodes/n[0-9]' "$process/cmdline"; then
            printf '%6s  %s\n' "${process#/proc/}" "$(tr '\0' ' ' <"$process/cmdline" | cut -c -150)"
        fi
    done
}

packets() { # prints the data in flight between the nodes
    /bin/keyquake emulated packets
}

go() { # resumes all processes for $1 seconds
    kill -CONT -1
    sleep "${1:?go SECONDS}"
    kill -STOP -1
}

if declare -F commands >/dev/null; then
    commands
    exit
fi

cat <<'TEXT'

All processes stand still. This is a copy of the machine: whatever you do here, the run stays as it is.

  nodes           the process of each node
  ls nodes logs   their disks and logs
  packets         what is under way between them: bytes that were not read or acknowledged yet
  nsenter -t PROCESS -n ss -tanp    the sockets of one node
  gdb -p PROCESS  a debugger
  go 0.01         let all processes run for 10 ms
  exit            end the machine

TEXT
