# Keeps a build back in which keyquake finds a bug. Goes to .github/workflows/keyquake.yml.
#
# Write the address of keyquake's Git repository below, and put gate.toml beside your sources:
# `keyquake gate --example` prints one.
name: keyquake
on:
  pull_request:
  push:
    tags: ["*"]

permissions:
  contents: read

env:
  # In this file and not among the repository's variables: those are empty for pull requests from forks.
  KEYQUAKE: ""

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          # The previous release is the latest tag.
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - uses: actions/cache/restore@v5
        id: cache
        with:
          path: ~/.cargo/bin/keyquake
          key: keyquake-${{ runner.os }}-1
      - name: Install keyquake
        if: steps.cache.outputs.cache-hit != 'true'
        run: cargo install --locked --git "${KEYQUAKE:?write the address of its repository into keyquake.yml}"
      # Before the gate: a job that fails keeps nothing that is saved at its end.
      - uses: actions/cache/save@v5
        if: steps.cache.outputs.cache-hit != 'true'
        with:
          path: ~/.cargo/bin/keyquake
          key: keyquake-${{ runner.os }}-1
      # Without this, Ubuntu lets no user make networks, and gate.toml can't ask for partitions.
      - name: Allow networks of one's own
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - name: Build the store
        run: go build -o elastickv .
      - name: Build the previous release
        run: |
          git worktree add --detach previous-source "$(git describe --tags --abbrev=0 HEAD^)"
          go build -C previous-source -o ../previous .
      - name: May it be released?
        run: keyquake gate gate.toml --previous-binary ./previous
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: keyquake
          path: |
            results/runs/gate
            results/runs/*/report.html
            results/runs/*/plan.toml
