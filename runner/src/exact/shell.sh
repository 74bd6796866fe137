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

All processes are paused. This is a copy of the VM, so nothing you do here changes the recorded run.

  nodes                       list the process of each node
  ls nodes logs               list the nodes' disks and logs
  packets                     show the data in flight (unread or unacknowledged bytes)
  nsenter -t PID -n ss -tanp  list the sockets of one node
  gdb -p PID                  attach a debugger
  go 0.01                     resume all processes for 10 ms
  exit                        shut down the VM

TEXT
