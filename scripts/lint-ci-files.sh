#!/usr/bin/env bash
# Lints the GitHub Actions, GitLab CI, Kubernetes and Jenkins files in examples. The linters are installed into a
# temporary directory, and need Go, Python and Node.js. Only Nomad itself can check the Nomad file: run
# `nomad job validate -var share=x nomad.hcl` in a directory that contains a nightly.toml.
set -euo pipefail
cd "$(dirname "$0")/.."
tools=$(mktemp -d)
trap 'chmod -R u+w "$tools"; rm -rf "$tools"' EXIT

GOFLAGS='' GOBIN=$tools GOPATH=$tools/go go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
"$tools/actionlint" examples/{ci,jepsen}/github.yml examples/many-machines/github*.yml

python3 -m venv "$tools/python"
"$tools/python/bin/pip" install --quiet --disable-pip-version-check check-jsonschema==0.40.0 \
    kubernetes-validate==1.37.0
"$tools/python/bin/check-jsonschema" --builtin-schema vendor.gitlab-ci --data-transform gitlab-ci \
    examples/ci/gitlab.yml examples/many-machines/gitlab.yml
"$tools/python/bin/kubernetes-validate" --strict --kubernetes-version 1.33 examples/many-machines/kubernetes.yml

npm install --silent --no-fund --no-audit --prefix "$tools" npm-groovy-lint@19.0.3
# The JVM's optimizing compiler would double the CPU time of this short run.
JAVA_TOOL_OPTIONS='-XX:TieredStopAtLevel=1 -XX:+UseSerialGC' \
    "$tools/node_modules/.bin/npm-groovy-lint" --noserver --failon warning --loglevel warning examples/ci/Jenkinsfile
