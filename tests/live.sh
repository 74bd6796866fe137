#!/usr/bin/env bash
# Runs the part of `./test --live` and `./test --slow` that needs more than Rust. Installs the prerequisites, and runs
# the test targets named `live*` with nextest.
#
#   tests/live.sh live|slow [NAME]
#   tests/live.sh install           # only installs the prerequisites of `live`, which CI does during its build
#
# When run as root on Debian, this script installs missing packages. Otherwise it skips the tests that need them, and
# the summary lists what to install. In CI, a missing package is an error.
set -euo pipefail
cd "$(dirname "$0")/.."
tier=$1
shift

tools=$PWD/target/tools
# On Debian, only root has mkfs on the PATH.
PATH=$tools/moto/bin:$PATH:/usr/sbin:$tools/nextest/bin:$tools/vault/bin
# The nextest filterset of the tests to run, and the reason for each group of tests that it excludes.
selected='all()'
skipped=()

is_root() { [ "$(id -u)" = 0 ]; }
has() { command -v "$1" >/dev/null; }

apt_updated=false
apt_install() { # package
    is_root && has apt-get || return 1
    $apt_updated || apt-get update -q || return 1
    apt_updated=true
    DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends "$1"
}

skip() { # filterset, reason
    selected+=" & not ($1)"
    skipped+=("$2")
}

missing() { # filterset, what is missing and how to get it
    if [ -n "${CI:-}" ]; then
        echo "test: $2" >&2
        exit 4
    fi
    skip "$@"
}

need() { # binary, Debian package, filterset of the tests that use it
    has "$1" || apt_install "$2" || missing "$3" "$1 is missing (on Debian: apt-get install $2)"
}

conda_install() { # directory in $tools, package from conda-forge
    local manager
    for manager in micromamba mamba conda; do
        if has "$manager" &&
            "$manager" create --yes --quiet --prefix "$tools/$1" --override-channels --channel conda-forge "$2"; then
            return
        fi
    done
    return 1
}

install_nextest() {
    conda_install nextest cargo-nextest=0.9.132 ||
        cargo install --locked --root "$tools/nextest" --version 0.9.132 cargo-nextest
}

install_moto() {
    python3 -c 'import ensurepip' 2>/dev/null || apt_install python3-venv || return 1
    python3 -m venv "$tools/moto" &&
        "$tools/moto/bin/pip" install --quiet --disable-pip-version-check 'moto[s3,sqs,dynamodb,kms]==5.2.7' \
            flask flask-cors
}

# The built-in store file needs NATS 2.10 or later, which Debian 12 does not have.
install_nats() {
    export KEYQUAKE_TEST_NATS=$tools/nats/bin/nats-server
    [ -x "$KEYQUAKE_TEST_NATS" ] ||
        GOBIN=$tools/nats/bin CGO_ENABLED=0 go install github.com/nats-io/nats-server/v2@v2.15.3
}

docker_responds() { has docker && timeout 10 docker info >/dev/null 2>&1; }

dockerd_pid=
start_docker() {
    is_root && has dockerd || return 1
    dockerd --data-root "$TMPDIR/docker" >"$TMPDIR/dockerd.log" 2>&1 &
    dockerd_pid=$!
    for _ in $(seq 60); do
        docker_responds && return
        sleep 0.5
    done
    tail -5 "$TMPDIR/dockerd.log" >&2
    return 1
}

# shellcheck disable=SC2317 # The trap calls it.
clean_up() {
    if [ -n "$dockerd_pid" ]; then
        kill "$dockerd_pid" || true
        wait "$dockerd_pid" || true
    fi
    if mountpoint --quiet "$TMPDIR"; then
        # After Ctrl-C, a run may still be stopping.
        umount --lazy --recursive "$TMPDIR" || true
    fi
    rm -rf --one-file-system "$TMPDIR"
}

TMPDIR=$(mktemp -d)
export TMPDIR
trap clean_up EXIT
if is_root; then
    # A shared disk can delay a sync for seconds, and clusters then miss their deadlines.
    mount -t tmpfs keyquake-test "$TMPDIR" || echo "test: cannot mount a tmpfs; writing temporary files to disk"
fi
# Some tests switch to another user.
chmod 1777 "$TMPDIR"

has cargo-nextest || install_nextest
need etcd etcd-server 'test(etcd)'
need nats-server nats-server 'test(nats::) - binary(live-failures)'
need redis-server redis-server 'test(/^(stores|key_life)::.*redis_|^failures::.*redis::/)'
need python3 python3 'test(python) | test(your-store.md)'
need git git 'test(/^ci_templates::/)'
need mkfs.ext4 e2fsprogs 'test(ext4)'
need mkfs.xfs xfsprogs 'test(xfs)'
has chromium || need chromium-headless-shell chromium-headless-shell 'test(/^browser::/)'
need chromium-headless-shell chromium-headless-shell 'test(/^manual::.*browser::/)'
if [ "$tier" = slow ]; then
    need qemu-system-x86_64 qemu-system-x86 'test(/^exact::/)'
    need go golang 'test(_in_go) | package(process-clock)'
    [ -n "${KEYQUAKE_TEST_NATS:-}" ] || install_nats ||
        missing 'test(/^failures::.*nats::/)' \
            "NATS could not be built (set KEYQUAKE_TEST_NATS to a current nats-server)"
    [ -n "${KEYQUAKE_TEST_ELASTICKV:-}" ] ||
        skip 'test(/^failures::.*elastickv::/)' "elastickv is missing (set KEYQUAKE_TEST_ELASTICKV to its binary)"
fi
# The seeded bugs and plans that need a KMS. They may use either server.
kms_plans='binary(live-plans) & test(/kms|old-kek-destroyed/)'
# The tests import moto and patch it, so they need the pinned release and its own interpreter.
[ -x "$tools/moto/bin/moto_server" ] || install_moto ||
    missing "test(/^aws::|^key_lifecycle::.*moto/) | ($kms_plans)" \
        "moto could not be installed (on Debian: apt-get install python3-venv)"
has vault || conda_install vault vault=2.0.1 ||
    missing "test(/^vault::|^(key_lifecycle|failures)::.*vault/) | ($kms_plans)" \
        "vault is missing (conda install -c conda-forge vault)"
docker_responds || has dockerd || apt_install docker.io || true
[ "$tier" != install ] || exit 0
docker_responds || start_docker ||
    missing 'test(/^docker::|in_containers/) | package(keyquake-docker) | binary(live-containers)' \
        "no Docker daemon responds (on Debian, as root: apt-get install docker.io)"

# The remaining prerequisites are properties of the host, so they cannot be installed.
is_root || skip 'test(as_root::) | package(forgetful-disk)' "some tests need root"
is_root || unshare --user --map-root-user --net true 2>/dev/null ||
    skip 'binary(live-failures)' "network namespaces need root or unprivileged user namespaces"
[ -w /dev/fuse ] || skip 'test(/fuse_disk|^crash_points::/) - test(/^docker::/) | package(forgetful-disk)' "/dev/fuse is not writable"
[ -w /dev/net/tun ] || skip 'test(/^links::/)' "/dev/net/tun is not writable"
grep -qw xfs /proc/filesystems || modprobe xfs 2>/dev/null || skip 'test(xfs)' "the kernel does not support XFS"
[ -f "${KEYQUAKE_CORPORA:-../shared/corpora}/MANIFEST.md" ] ||
    skip 'binary(live-corpora)' "the public histories are missing (set KEYQUAKE_CORPORA)"

# The global limit on concurrent clusters. A cluster mostly waits, and takes about a third of a core.
export NEXTEST_TEST_THREADS=${NEXTEST_TEST_THREADS:-$((3 * $(nproc)))}
export KEYQUAKE_TEST_RETRIES=$TMPDIR/retries
install -m 666 /dev/null "$KEYQUAKE_TEST_RETRIES"
export KEYQUAKE_TEST_CONTROLS=$TMPDIR/controls
cargo build --profile test --locked --workspace --example run
status=0
cargo nextest run --locked --workspace --test 'live*' --profile "$tier" --filterset "$selected" "$@" ||
    status=$?

# The container test binaries remove their images only when they run outside nextest, so run them once without tests.
if [ -z "$dockerd_pid" ] && docker_responds; then
    cargo test --quiet --locked --workspace --test live --test live-containers -- --exact no-test >/dev/null
fi

if [ "$tier" = slow ] && [ $# = 0 ]; then
    if docker_responds; then
        tests/release.sh || status=$?
    else
        skipped+=("testing the release artifacts needs Docker")
    fi
fi

for reason in "${skipped[@]}"; do
    echo "skipped: $reason"
done
if [ -s "$KEYQUAKE_TEST_RETRIES" ]; then
    sed 's/^/retried: /' "$KEYQUAKE_TEST_RETRIES"
fi
exit "$status"
