# Fails if keyquake finds a regression, or cannot decide. Add this to .gitlab-ci.yml.
#
# If a build supports a KMS (`kekUri`), the job also needs `vault` or `moto_server` in its PATH. Without one, the
# gate exits with code 3.
#
# Network faults and power losses need namespaces, TUN and FUSE, so the `keyquake` job needs a privileged runner. Without
# them, the gate exits with code 3. See "Gate a release in CI" in keyquake's manual for how to skip those plans.
#
# These jobs run in merge request pipelines. If your other jobs do not, add `workflow: rules` for merge requests, or the
# pipeline of a merge request will contain only the gate.
#
# The cache remembers what blocked a commit. Configure a distributed cache, or send the `keyquake` job to a single runner.
# Protected refs have their own caches, so protect the release tags if the default branch is protected.
#
# Add a nightly pipeline schedule for the default branch. Its job first records the previous release, so that gates know
# its old bugs. Merge requests share the record's cache, so anyone who can run a pipeline can replace the record.
#
# Set these project variables, and leave them unprotected so that merge requests can read them:
#   KEYQUAKE       the URL of keyquake's Git repository
#   KEYQUAKE_REV   one of its commit hashes
.keyquake:
  variables:
    RECORD_POLICY: pull
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
      variables:
        RECORD: 2h
        RECORD_POLICY: pull-push
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
    - if: $CI_COMMIT_TAG
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH

store:
  extends: .keyquake
  stage: build
  # This image fetches the Go version that go.mod requires. Debian's Go package is too old to parse a current go.mod.
  image: golang:1
  variables:
    # Link statically, because the binary runs in a different image.
    CGO_ENABLED: "0"
    # Fetch the history and tags, to find the previous release.
    GIT_DEPTH: "0"
    # The tag, commit or origin/BRANCH of the last version that passed the gate or was deployed. The nearest tag
    # may have failed the gate, and its regressions would then count as old bugs.
    PREVIOUS_RELEASE: ""
  script:
    # The flags make the builds reproducible. The gate reuses trials only for an identical binary.
    - go build -trimpath -buildvcs=false -o new .
    - |
      previous=${PREVIOUS_RELEASE:?set it to the last version that passed the gate or was deployed}
      echo "Comparing with $previous"
      checkout=$(mktemp -d)
      git worktree add --detach "$checkout" "$previous"
      go build -C "$checkout" -trimpath -buildvcs=false -o "$PWD/old" .
      git worktree remove --force "$checkout"
  artifacts:
    paths:
      - new
      - old

keyquake:
  extends: .keyquake
  stage: test
  image: rust:1
  timeout: 210 minutes
  # The caches are saved even if the gate fails.
  cache:
    - key: keyquake-$KEYQUAKE_REV
      when: always
      paths:
        - .keyquake/bin
    # A rerun continues from the earlier trials. If it started over, retrying could pass an intermittent regression.
    - key: keyquake-gate-$KEYQUAKE_REV-$CI_COMMIT_REF_SLUG
      fallback_keys:
        - keyquake-gate-$KEYQUAKE_REV-$CI_DEFAULT_BRANCH
      when: always
      paths:
        - results/runs/.gate-cache
    - key: keyquake-record
      policy: $RECORD_POLICY
      unprotect: true
      when: always
      paths:
        - results/runs/.gate-record
  script:
    - |
      test -x .keyquake/bin/keyquake || cargo install --locked --root .keyquake \
          --git "${KEYQUAKE:?set it to the URL of the keyquake repository}" \
          --rev "${KEYQUAKE_REV:?set it to a commit hash of keyquake}"
    - export PATH="$PWD/.keyquake/bin:$PATH"
    - test -z "$RECORD" || keyquake gate --system elastickv --binary ./old --record "$RECORD"
    - keyquake gate --system elastickv --binary ./new --previous-binary ./old
  # A job has only one archive. If that exceeded GitLab's default limit of 100 MB, the report would be lost too.
  after_script:
    - |
      if [ -s results/runs/gate/blocking-runs.txt ]; then
        tar -czf failed-runs.tar.gz --sparse --files-from results/runs/gate/blocking-runs.txt
        if [ "$(wc -c <failed-runs.tar.gz)" -gt 80000000 ]; then
          echo "warning: The failed runs are too large, and are archived without their disks"
          tar -czf failed-runs.tar.gz --exclude nodes --exclude evidence --files-from results/runs/gate/blocking-runs.txt
        fi
      fi
  artifacts:
    when: always
    paths:
      - failed-runs.tar.gz
      - results/runs/gate
      - results/runs/*/report.html
      - results/runs/*/plan.toml
    reports:
      junit: results/runs/gate/junit.xml
