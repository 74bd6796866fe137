# Reruns the shards of github.yml that died. Save this as .github/workflows/nightly-rerun.yml.
name: nightly rerun
on:
  workflow_run:
    workflows: [nightly]
    types: [completed]

permissions:
  actions: write

jobs:
  rerun:
    if: github.event.workflow_run.conclusion == 'failure' && github.event.workflow_run.run_attempt < 4
    runs-on: ubuntu-latest
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
      RUN: ${{ github.event.workflow_run.id }}
    steps:
      # The `merge` job also fails if there are findings. That alone is no reason to rerun.
      - run: |
          died=$(gh run view "$RUN" --json jobs \
              --jq '[.jobs[] | select(.name | startswith("shard")) | select(.conclusion != "success")] | length')
          echo "$died shards died"
          [ "$died" = 0 ] || gh run rerun "$RUN" --failed
