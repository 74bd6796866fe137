#!/usr/bin/env bash
# Checks the files in examples by the linters of GitHub Actions, GitLab CI, Kubernetes and
# Jenkins. They are installed into a temporary folder, and need Go, Python and Node.js. Nomad's file has no linter but
# Nomad: `nomad job validate -var share=x nomad.hcl`, beside a nightly.toml.
set -euo pipefail
cd "$(dirname "$0")/.."
tools=$(mktemp -d)
trap 'chmod -R u+w "$tools"; rm -rf "$tools"' EXIT

GOFLAGS='' GOBIN=$tools GOPATH=$tools/go go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.7
"$tools/actionlint" examples/{ci,jepsen}/github.yml examples/many-machines/github*.yml

python3 -m venv "$tools/python"
"$tools/python/bin/pip" install --quiet --disable-pip-version-check check-jsonschema==0.40.0 \
    kubernetes-validate==1.37.0
"$tools/python/bin/check-jsonschema" --builtin-schema vendor.gitlab-ci --data-transform gitlab-ci \
    examples/ci/gitlab.yml examples/many-machines/gitlab.yml
"$tools/python/bin/kubernetes-validate" --strict --kubernetes-version 1.33 examples/many-machines/kubernetes.yml

npm install --silent --no-fund --no-audit --prefix "$tools" npm-groovy-lint@16.2.0
"$tools/node_modules/.bin/npm-groovy-lint" --noserver --failon warning --loglevel warning examples/ci/Jenkinsfile
