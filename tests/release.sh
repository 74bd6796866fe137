#!/usr/bin/env bash
# Builds the release artifacts, and runs the binary from each in an empty container without a network. Needs a Docker
# daemon.
set -euo pipefail
cd "$(dirname "$0")/.."
work=$(mktemp -d)
images=()
runs=()
clean() {
    wait
    docker rmi --force "${images[@]}" >/dev/null 2>&1
    rm -rf "$work"
}
trap clean EXIT
scripts/release.sh "$work/again" >/dev/null &
again=$!
scripts/release.sh "$work/files"
wait $again
diff -r "$work/files" "$work/again" || {
    echo "release: the build is not reproducible; two builds of the same sources differ" >&2
    exit 1
}
commit=$(git rev-parse --short HEAD)
tagged=$(git tag --points-at HEAD)
[[ $(dpkg-deb --field "$work"/files/*.deb Version) == *"$commit" || -n $tagged ]] || {
    echo "release: the package version does not contain $commit, so apt cannot distinguish it from other commits" >&2
    exit 1
}

run() { # image, binary
    local log
    log=$(mktemp --tmpdir="$work")
    docker run --rm --network none "$@" run --seed 1 --time 3s --results /tmp/results >"$log" 2>&1 || {
        echo "release: $* failed to run in an empty image:" >&2
        tail -20 "$log" >&2
        exit 1
    }
}
image_of() { # directory
    images+=("keyquake-release-test:$$-${#images[@]}")
    tar --create --directory "$1" . | docker import - "${images[-1]}" >/dev/null
}
holds() { # directory, file
    [ -s "$1/$2" ] || { echo "release: $2 is missing or empty" >&2; exit 1; }
}

images+=("$(docker load --input "$work"/files/keyquake-image-*.tar.gz | sed -n 's/^Loaded image: //p')")
run "${images[0]}" &
runs+=($!)

mkdir "$work/archive"
tar --extract --directory "$work/archive" --strip-components 1 --file "$work"/files/keyquake-[0-9]*.tar.gz
holds "$work/archive" man/keyquake-run.1
holds "$work/archive" completions/keyquake.bash
grep -q '^Copyright' "$work/archive/notices/crates.txt"
mkdir "$work/archive/tmp"
image_of "$work/archive"
run "${images[-1]}" /keyquake &
runs+=($!)

# Install the package into an empty Debian root.
system=$work/system
mkdir -p "$system"/{tmp,var/lib/dpkg/info,var/lib/dpkg/updates}
touch "$system/var/lib/dpkg/status"
dpkg --root "$system" --force-not-root --install "$work"/files/*.deb >/dev/null
holds "$system" usr/share/man/man1/keyquake-run.1.gz
holds "$system" usr/share/doc/keyquake/notices/crates.txt
image_of "$system"
run "${images[-1]}" /usr/bin/keyquake &
runs+=($!)
for pid in "${runs[@]}"; do
    wait "$pid"
done
echo "release: the image, the archive and the package all run in an empty container"
