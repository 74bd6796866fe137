#!/usr/bin/env bash
# Lints all scripts. Installs missing linters, and the prerequisites of scripts/lint-ci-files.sh.
set -euo pipefail
cd "$(dirname "$0")/.."

missing=()
for tool in shellcheck npm; do
    command -v "$tool" >/dev/null || missing+=("$tool")
done
command -v go >/dev/null || missing+=(golang)
python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv)
if [ "${#missing[@]}" -gt 0 ]; then
    apt-get update -q && apt-get install -qy --no-install-recommends "${missing[@]}"
fi
tools=$(mktemp -d)
trap 'rm -rf "$tools"' EXIT
python3 -m venv "$tools"
"$tools/bin/pip" install --quiet --disable-pip-version-check flake8==7.5.0 mypy==2.5.0

shellcheck test tests/*.sh tests/recorded/*.sh .ci/run scripts/*.sh scripts/measure/*.sh examples/many-machines/*.sh
"$tools/bin/flake8" --max-line-length 100 scripts examples/adapters
"$tools/bin/mypy" --strict --python-version "$(cat .python-version)" --cache-dir /dev/null \
    scripts/*.py scripts/measure/*.py examples/adapters/*.py
unformatted=$(gofmt -l examples/adapters)
[ -z "$unformatted" ] || { echo "lint: gofmt would change $unformatted" >&2; exit 1; }
go vet examples/adapters/etcd.go
