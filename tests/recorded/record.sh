#!/bin/sh
# Runs a plan and stores the complete run directory as tests/recorded/NAME.tar.zst. Needs GNU tar and zstd.
#
#   tests/recorded/record.sh NAME PLAN
#
# KEYQUAKE names the binary (default: target/debug/keyquake).
set -eu

if [ $# -ne 2 ]; then
    echo "usage: $0 NAME PLAN" >&2
    exit 2
fi
here=$(cd "$(dirname "$0")" && pwd)
archive=$here/$1.tar.zst
if [ -e "$archive" ]; then
    echo "$archive exists, and a recording is never replaced" >&2
    exit 2
fi

# A run stores the paths of its binary and its files, so it must not run inside a checkout or a home directory.
work=/tmp/keyquake/$1
mkdir -p /tmp/keyquake
mkdir "$work"
trap 'rm -rf "$work"' EXIT
cp "${KEYQUAKE:-$here/../../target/debug/keyquake}" "$work/keyquake"
cp "$2" "$work/plan.toml"
# Vault is usually installed in a conda environment, whose path must not be stored either.
if vault=$(command -v vault); then
    ln -s "$vault" "$work/vault"
fi
cd "$work"

status=0
env -i PATH="$work:/usr/local/bin:/usr/bin:/usr/sbin:/bin" ./keyquake run --plan plan.toml --results runs || status=$?
case $status in
    0 | 1 | 3) ;; # valid, violated, inconclusive
    *) exit "$status" ;;
esac

# Stores preallocate large files. Turn their zeros into holes, so that unpacking does not write them.
cp -a --sparse=always runs sparse
cd sparse
# The long window lets zstd deduplicate the copies of a disk that were collected as evidence.
tar --create --format=gnu --sparse --sort=name --owner=0 --group=0 --numeric-owner --file ../run.tar -- *
zstd --quiet -15 --long=25 ../run.tar -o "$archive"
du -h "$archive"
