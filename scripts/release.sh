#!/usr/bin/env bash
# Builds the release artifacts in the given directory (default: target/release-files):
#   keyquake-VERSION-ARCHITECTURE.tar.gz         the binary, shell completions and man pages
#   keyquake_VERSION_ARCHITECTURE.deb            the same as a Debian package
#   keyquake-image-VERSION-ARCHITECTURE.tar.gz   a container image for `docker load`
# The binary is statically linked and runs on any Linux. Needs cargo, a C compiler, Git, Python and dpkg-deb.
set -euo pipefail
cd "$(dirname "$0")/.."
out=$(realpath -m "${1:-target/release-files}")

cargo rustc --release --locked --bin keyquake -- -C target-feature=+crt-static
version=$(target/release/keyquake --version | cut -d ' ' -f 2)
architecture=$(uname -m)
debian=$(dpkg --print-architecture)
name=keyquake-$version-$architecture

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$out"
# Use the commit time for all timestamps, so that the build is reproducible.
date=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH=$date
pack() { # directory, paths relative to it
    tar --create --directory "$1" --sort=name --mtime="@$date" --owner=0 --group=0 --numeric-owner "${@:2}"
}

files=$work/$name
program=$files/keyquake
mkdir -p "$files/completions"
install --strip -m 755 target/release/keyquake "$program"
install -m 644 CHANGELOG.md LICENSE-APACHE LICENSE-MIT README.md "$files"
install -m 755 scripts/unpack-disks.sh "$files"
scripts/notices.py "$files/notices"
"$program" man-pages "$files/man" >/dev/null
for shell in bash fish zsh; do
    "$program" completions "$shell" >"$files/completions/keyquake.$shell"
done
pack "$work" "$name" | gzip -n >"$out/$name.tar.gz"

# apt treats packages with the same version as identical, so an untagged commit adds its time and hash to the version.
package_version=$version
if ! git tag --points-at HEAD | grep -qx "v$version"; then
    package_version+=+git$(date --utc --date="@$date" +%Y%m%d.%H%M%S).$(git rev-parse --short HEAD)
fi
maintainer=$(git log -1 --format='%an <%ae>')
package=$work/package
share=$package/usr/share
documents=$share/doc/keyquake
install -D -m 755 "$program" "$package/usr/bin/keyquake"
install -D -m 644 "$files/completions/keyquake.bash" "$share/bash-completion/completions/keyquake"
install -D -m 644 "$files/completions/keyquake.fish" "$share/fish/vendor_completions.d/keyquake.fish"
install -D -m 644 "$files/completions/keyquake.zsh" "$share/zsh/vendor-completions/_keyquake"
install -D -m 644 -t "$share/man/man1" "$files"/man/*.1
gzip -9n "$share"/man/man1/*.1
install -D -m 644 LICENSE-MIT "$documents/copyright"
install -D -m 644 -t "$documents" CHANGELOG.md LICENSE-APACHE README.md
install -D -m 755 -t "$share/keyquake" scripts/unpack-disks.sh
install -D -m 644 -t "$documents/notices" "$files"/notices/*
gzip -9n >"$documents/changelog.gz" <<EOF
keyquake ($package_version) unstable; urgency=medium

  * CHANGELOG.md lists the user-visible changes.

 -- $maintainer  $(date --utc --rfc-email --date="@$date")
EOF
mkdir "$package/DEBIAN"
cat >"$package/DEBIAN/control" <<EOF
Package: keyquake
Version: $package_version
Architecture: $debian
Maintainer: $maintainer
Section: devel
Priority: optional
Description: fault injection for replicated key-value stores
 keyquake starts a cluster, and kills, pauses and partitions its nodes while
 clients write. It then checks the history and audits the disks. It is designed
 for stores that encrypt their data at rest.
EOF
# The default compression level takes six times as long, and makes the package only a sixth smaller.
dpkg-deb --root-owner-group -z1 --build "$package" "$out/keyquake_${package_version}_$debian.deb" >/dev/null

# Assemble the image without Docker, which would embed the import time in it.
root=$work/root
image=$work/image
install -D -m 755 "$program" "$root/keyquake"
cp -r "$files/notices" "$root"
mkdir -m 1777 "$root/tmp"
mkdir "$image"
pack "$root" . >"$image/layer.tar"
layer=$(sha256sum "$image/layer.tar" | cut -d ' ' -f 1)
cat >"$image/config.json" <<EOF
{"architecture": "$debian", "os": "linux", "created": "$(date --utc --date="@$date" +%Y-%m-%dT%H:%M:%SZ)",
 "config": {"Entrypoint": ["/keyquake"], "Env": ["PATH=/"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$layer"]}}
EOF
cat >"$image/manifest.json" <<EOF
[{"Config": "config.json", "RepoTags": ["keyquake:$version"], "Layers": ["layer.tar"]}]
EOF
pack "$image" config.json layer.tar manifest.json | gzip -n >"$out/keyquake-image-$version-$architecture.tar.gz"

ls -sh "$out"
