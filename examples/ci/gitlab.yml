# Blocks a release if keyquake finds a bug. Add this to .gitlab-ci.yml, or include it from there.
#
# Set the variable KEYQUAKE to the URL of keyquake's Git repository, and add gate.toml to your repository.
# `keyquake gate --example` prints a template. Container runners do not support partitions, so omit them from gate.toml.
store:
  stage: build
  # This image fetches the Go version that go.mod requires. Debian's Go package is too old to parse a current go.mod.
  image: golang:1
  variables:
    # Link statically, because the binary runs in a different image.
    CGO_ENABLED: "0"
    # The previous release is the latest tag.
    GIT_DEPTH: "0"
  script:
    - go build -o elastickv .
    - git worktree add --force --detach previous-source "$(git describe --tags --abbrev=0 HEAD^)"
    - go build -C previous-source -o ../previous .
  artifacts:
    paths:
      - elastickv
      - previous

keyquake:
  stage: test
  image: rust:1
  timeout: 90 minutes
  variables:
    CARGO_INSTALL_ROOT: $CI_PROJECT_DIR/.cargo
  cache:
    key: keyquake-1
    # Save the cache even if the gate fails, so that the next pipeline does not rebuild keyquake.
    when: always
    paths:
      - .cargo/bin
  before_script:
    - export PATH="$CARGO_INSTALL_ROOT/bin:$PATH"
    - command -v keyquake || cargo install --locked --git "$KEYQUAKE"
  script:
    - keyquake gate gate.toml --previous-binary ./previous
  artifacts:
    when: always
    paths:
      - results/runs/gate
      - results/runs/*/report.html
      - results/runs/*/plan.toml
    reports:
      junit: results/runs/gate/junit.xml
