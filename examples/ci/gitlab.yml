# Keeps a build back in which keyquake finds a bug. Add it to .gitlab-ci.yml, or include it there.
#
# Set the variable KEYQUAKE to the address of keyquake's Git repository, and put gate.toml beside your sources:
# `keyquake gate --example` prints one. Runners in containers allow no partitions, so don't name them there.
store:
  stage: build
  # Go takes the version that go.mod asks for; Debian's package is too old to read today's go.mod.
  image: golang:1
  variables:
    # The program runs in another image.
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
  timeout: 1 hour
  variables:
    CARGO_INSTALL_ROOT: $CI_PROJECT_DIR/.cargo
  cache:
    key: keyquake-1
    # Also when the gate keeps a build back: the next one need not build keyquake again.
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
