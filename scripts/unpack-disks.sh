#!/usr/bin/env bash
# Restores the original lengths, holes and hard links of a run's files, so that a store's own tools can read them.
# Needs jq.
set -euo pipefail
cd "${1:?usage: scripts/unpack-disks.sh RUN-DIRECTORY}"
jq -r '
  if any(.files[] | (.path, .links[], .extents // empty); test("^/|(^|/)[.][.](/|$)"))
  then error("the layout has a path outside the run") else . end
  | .files[] | . as $file
  | (select(.extents) | foreach .data[] as $range (0; . + $range.end - $range.start;
      ($range.end - $range.start) as $bytes
      | @sh "dd if=\($file.extents) of=\($file.path) skip=\(. - $bytes) seek=\($range.start) count=\($bytes)"
        + " iflag=skip_bytes,count_bytes oflag=seek_bytes status=none")),
    @sh "truncate -s \(.bytes) -- \(.path)",
    (.links[] | @sh "ln -f -- \($file.path) \(.)")
' evidence/layout.json | sh -e
