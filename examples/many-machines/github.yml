# Runs a sharded campaign on GitHub Actions. Save this as .github/workflows/nightly.yml.
#
# Add nightly.toml to your repository. `keyquake campaign --example --system elastickv` prints a template, in which you
# must set `binary = ["./elastickv"]`.
#
# Below, set KEYQUAKE to the URL of keyquake's Git repository, KEYQUAKE_REV to one of its commit hashes, and SHARE to a
# bucket. Store the bucket's credentials as repository secrets.
name: nightly
on:
  schedule:
    - cron: "0 22 * * 1-5"
  workflow_dispatch:

permissions:
  contents: read

env:
  KEYQUAKE: ""
  KEYQUAKE_REV: ""
  SHARE: s3://BUCKET/nightly
  AWS_REGION: us-east-1
  AWS_ACCESS_KEY_ID: ${{ secrets.AWS_ACCESS_KEY_ID }}
  AWS_SECRET_ACCESS_KEY: ${{ secrets.AWS_SECRET_ACCESS_KEY }}

jobs:
  programs:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - uses: actions/cache@v5
        id: cache
        with:
          path: ~/.cargo/bin/keyquake
          key: keyquake-${{ runner.os }}-${{ runner.arch }}-${{ env.KEYQUAKE_REV }}
      - name: Install keyquake
        if: steps.cache.outputs.cache-hit != 'true'
        run: |
          cargo install --locked --git "${KEYQUAKE:?set it to the URL of the keyquake repository}" \
              --rev "${KEYQUAKE_REV:?set it to a commit hash of keyquake}"
      - name: Build the store
        run: go build -o elastickv .
      # Artifacts do not preserve file permissions, so wrap the binaries in a tar archive.
      - run: tar -cf programs.tar elastickv -C ~/.cargo/bin keyquake
      - uses: actions/upload-artifact@v7
        with:
          name: programs
          path: programs.tar

  shard:
    needs: programs
    runs-on: ubuntu-latest
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20]
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v8
        with:
          name: programs
      # Partitions need unprivileged user namespaces, which Ubuntu restricts by default.
      - name: Allow unprivileged user namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      # Keep the tested build, so that the next night can tell regressions from old bugs.
      - uses: actions/cache@v5
        with:
          path: results/runs/.builds
          key: keyquake-builds-${{ matrix.shard }}-${{ github.run_id }}
          restore-keys: keyquake-builds-${{ matrix.shard }}-
      # A shard that finishes succeeds regardless of its findings. The merge job reports the verdict.
      - name: Run a shard
        run: |
          tar -xf programs.tar
          ./keyquake campaign nightly.toml --time 5h --share "$SHARE" \
              --shard ${{ matrix.shard }}/${{ strategy.job-total }} || case $? in 1 | 3) ;; *) exit 4 ;; esac

  merge:
    needs: shard
    # Run even if some shards died, so that the report lists them. "Re-run failed jobs" reruns them, and
    # github-rerun.yml does so automatically.
    if: ${{ !cancelled() && needs.shard.result != 'skipped' }}
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v8
        with:
          name: programs
      - name: Merge the results
        run: |
          tar -xf programs.tar
          ./keyquake merge "$SHARE" --job "nightly-$GITHUB_RUN_ID"
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: keyquake
          path: |
            results/runs/campaigns
            results/runs/*/report.html
            results/runs/*/plan.toml
