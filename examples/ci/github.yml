# Fails if keyquake finds a regression, or cannot decide. Save this as .github/workflows/keyquake.yml.
#
# If a build supports a KMS (`kekUri`), the job also needs `vault` or `moto_server` in its PATH. Without one, the
# gate exits with code 3.
#
# Below, set KEYQUAKE to the URL of keyquake's Git repository and KEYQUAKE_REV to one of its commit hashes. Also set
# PREVIOUS_RELEASE, and check the name of the default branch.
name: keyquake
on:
  pull_request:
  push:
    # Pull requests and tags can read the caches of the default branch, but not each other's.
    branches: [main]
    tags: ["**"]
  # Each night, the job first records the previous release, so that gates know its old bugs.
  schedule:
    - cron: "17 1 * * *"

permissions:
  contents: read

env:
  # Set these here rather than as repository variables, because those are empty for pull requests from forks.
  KEYQUAKE: ""
  KEYQUAKE_REV: ""
  # The tag, commit or origin/BRANCH of the last version that passed the gate or was deployed. The nearest tag
  # may have failed the gate, and its regressions would then count as old bugs.
  PREVIOUS_RELEASE: ""
  RECORD: ${{ github.event_name == 'schedule' && '2h' || '' }}

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: ${{ github.event_name == 'schedule' && 210 || 90 }}
    steps:
      - uses: actions/checkout@v6
        with:
          # Fetch the history and tags, to find the previous release.
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - uses: actions/cache/restore@v5
        id: cache
        with:
          path: ~/.cargo/bin/keyquake
          key: keyquake-${{ runner.os }}-${{ runner.arch }}-${{ env.KEYQUAKE_REV }}
      - name: Install keyquake
        if: steps.cache.outputs.cache-hit != 'true'
        run: |
          cargo install --locked --git "${KEYQUAKE:?set it to the URL of the keyquake repository}" \
              --rev "${KEYQUAKE_REV:?set it to a commit hash of keyquake}"
      # Save the cache before the gate runs, because a failed job does not save caches when it finishes.
      - uses: actions/cache/save@v5
        if: steps.cache.outputs.cache-hit != 'true'
        with:
          path: ~/.cargo/bin/keyquake
          key: keyquake-${{ runner.os }}-${{ runner.arch }}-${{ env.KEYQUAKE_REV }}
      # Partitions and power losses need unprivileged user namespaces, which Ubuntu restricts by default.
      - name: Allow unprivileged user namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      # The flags make the builds reproducible. The gate reuses trials only for an identical binary.
      - name: Build the candidate
        run: go build -trimpath -buildvcs=false -o new .
      - name: Build the previous release
        run: |
          previous=${PREVIOUS_RELEASE:?set it to the last version that passed the gate or was deployed}
          echo "Comparing with $previous"
          checkout=$(mktemp -d)
          git worktree add --detach "$checkout" "$previous"
          go build -C "$checkout" -trimpath -buildvcs=false -o "$PWD/old" .
          git worktree remove --force "$checkout"
      - uses: actions/cache/restore@v5
        id: record
        with:
          path: results/runs/.gate-record
          key: record-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: record-
      - name: Record the previous release
        run: test -z "$RECORD" || keyquake gate --system elastickv --binary ./old --record "$RECORD"
      - uses: actions/cache/save@v5
        if: always() && env.RECORD != '' && steps.record.outcome == 'success'
        with:
          path: results/runs/.gate-record
          key: ${{ steps.record.outputs.cache-primary-key }}
      # A rerun continues from the earlier trials. If it started over, retrying could pass an intermittent regression.
      - uses: actions/cache/restore@v5
        id: trials
        with:
          path: results/runs/.gate-cache
          # Caches are immutable, so each attempt needs its own key.
          key: gate-${{ env.KEYQUAKE_REV }}-${{ github.sha }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: |
            gate-${{ env.KEYQUAKE_REV }}-${{ github.sha }}-
            gate-${{ env.KEYQUAKE_REV }}-
      - name: Run the gate
        run: keyquake gate --system elastickv --binary ./new --previous-binary ./old
      - uses: actions/cache/save@v5
        if: always() && steps.trials.outcome == 'success'
        with:
          path: results/runs/.gate-cache
          key: ${{ steps.trials.outputs.cache-primary-key }}
      # Artifacts do not preserve file permissions, so wrap the runs in a tar archive.
      - name: Archive one run for each blocking finding
        if: failure() || cancelled()
        run: |
          test ! -s results/runs/gate/blocking-runs.txt ||
            tar -czf failed-runs.tar.gz --sparse --files-from results/runs/gate/blocking-runs.txt
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: keyquake-${{ github.run_attempt }}
          path: |
            results/runs/gate
            results/runs/*/report.html
            results/runs/*/plan.toml
      - uses: actions/upload-artifact@v7
        if: failure() || cancelled()
        with:
          name: keyquake-runs-${{ github.run_attempt }}
          path: failed-runs.tar.gz
          if-no-files-found: ignore
