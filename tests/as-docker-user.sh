#!/usr/bin/env bash
# Runs a test as keyquake's users run Docker: without root, and only with the group of the engine's socket.
# `.config/nextest.toml` selects the tests. Any user other than root runs them as they are.
set -euo pipefail
[ "$(id -u)" = 0 ] || exec "$@"
socket=${DOCKER_HOST:-/var/run/docker.sock}
user=(setpriv --reuid 65534 --regid 65534 --groups "$(stat -L -c %g "${socket#unix://}")")
# A checkout below root's home directory is hidden from other users. This capability allows only reading.
"${user[@]}" test -r "$1" || user+=(--inh-caps +dac_read_search --ambient-caps +dac_read_search)
HOME=${TMPDIR:-/tmp} exec "${user[@]}" "$@"
