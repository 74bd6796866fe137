# Blocks a release if keyquake finds a bug. Save this as .github/workflows/keyquake.yml.
#
# Set KEYQUAKE below to the URL of keyquake's Git repository, and add gate.toml to your repository.
# `keyquake gate --example` prints a template.
name: keyquake
on:
  pull_request:
  push:
    tags: ["*"]

permissions:
  contents: read

env:
  # Set this here rather than as a repository variable, because those are empty for pull requests from forks.
  KEYQUAKE: ""

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 90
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
        run: cargo install --locked --git "${KEYQUAKE:?set it to the URL of the keyquake repository in keyquake.yml}"
      # Save the cache before the gate runs, because a failed job does not save caches when it finishes.
      - uses: actions/cache/save@v5
        if: steps.cache.outputs.cache-hit != 'true'
        with:
          path: ~/.cargo/bin/keyquake
          key: keyquake-${{ runner.os }}-1
      # Partitions need unprivileged user namespaces, which Ubuntu restricts by default.
      - name: Allow unprivileged user namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - name: Build the store
        run: go build -o elastickv .
      - name: Build the previous release
        run: |
          git worktree add --detach previous-source "$(git describe --tags --abbrev=0 HEAD^)"
          go build -C previous-source -o ../previous .
      - name: Run the release gate
        run: keyquake gate gate.toml --previous-binary ./previous
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: keyquake
          path: |
            results/runs/gate
            results/runs/*/report.html
            results/runs/*/plan.toml
