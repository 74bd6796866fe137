# Runs a sharded campaign on GitLab CI. Add this to .gitlab-ci.yml or include it from there, and create a schedule.
#
# Add nightly.toml to your repository. `keyquake campaign --example --system elastickv` prints a template, in which you
# must set `binary = ["./elastickv"]`. Container runners do not support partitions, so omit them from the file.
#
# Set these project variables:
#   KEYQUAKE       the URL of keyquake's Git repository
#   KEYQUAKE_REV   one of its commit hashes
#   SHARE          a bucket, such as s3://BUCKET/nightly
#   AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for that bucket
.nightly:
  image: rust:1
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"

nightly store:
  extends: .nightly
  stage: build
  # This image fetches the Go version that go.mod requires. Debian's Go package is too old to parse a current go.mod.
  image: golang:1
  variables:
    # Link statically, because the binary runs in a different image.
    CGO_ENABLED: "0"
  script:
    - go build -o elastickv .
  artifacts:
    paths:
      - elastickv

nightly keyquake:
  extends: .nightly
  stage: build
  cache:
    key: keyquake-nightly-$KEYQUAKE_REV
    paths:
      - bin
  script:
    - |
      test -x bin/keyquake || cargo install --locked --root . \
          --git "${KEYQUAKE:?set it to the URL of the keyquake repository}" \
          --rev "${KEYQUAKE_REV:?set it to a commit hash of keyquake}"
  artifacts:
    paths:
      - bin/keyquake

nightly shard:
  extends: .nightly
  stage: test
  # keyquake reads the shard number from GitLab's CI_NODE_INDEX.
  parallel: 20
  timeout: 9 hours
  # A shard that died is rerun, and resumes with its remaining time.
  retry: 2
  # Keep the tested build, so that the next night can tell regressions from old bugs.
  cache:
    key: keyquake-builds-$CI_NODE_INDEX
    paths:
      - results/runs/.builds
  script:
    # A shard that finishes succeeds regardless of its findings. The merge job reports the verdict.
    - bin/keyquake campaign nightly.toml --time 8h --share "$SHARE" || case $? in 1 | 3) ;; *) exit 4 ;; esac

nightly merge:
  extends: .nightly
  stage: deploy
  # Run even if some shards died, so that the report lists them.
  when: always
  script:
    - bin/keyquake merge "$SHARE" --job "nightly-$CI_PIPELINE_ID"
  artifacts:
    when: always
    paths:
      - results/runs/campaigns
      - results/runs/*/report.html
      - results/runs/*/plan.toml
