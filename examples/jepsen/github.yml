# Runs gate.toml every six hours, replacing jepsen-test-scheduled.yml. Save this as .github/workflows/keyquake.yml.
#
# Set KEYQUAKE below to the URL of keyquake's Git repository.
name: keyquake
on:
  schedule:
    - cron: "0 */6 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  KEYQUAKE: ""

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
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
      - name: Build the store
        run: go build -o elastickv .
      - name: Run the workloads
        run: keyquake gate keyquake/gate.toml
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: keyquake
          path: |
            results/runs/gate
            results/runs/*/report.html
            results/runs/*/plan.toml
