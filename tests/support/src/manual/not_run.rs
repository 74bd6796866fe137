//! The commands of the manual that the tests do not run.

/// Each command, and the reason why it is not run.
pub const NOT_RUN: &[(&str, &str)] = &[
    (
        "cargo run -- run --scenario rollout",
        "first-run.md runs it with the binary that is already built",
    ),
    (
        "scripts/release-check.py binaries release-check",
        "needs builds of real stores, and takes hours",
    ),
    ("./test", "it would run this test recursively"),
    (
        "keyquake crash-points rotate-storage",
        "takes several minutes",
    ),
    (
        "keyquake gate gate.toml",
        "takes several minutes; `gate` runs a part of the suite",
    ),
    (
        "keyquake campaign --system elastickv --binary ./old --runtime docker --time 8h",
        "takes hours; `docker` runs a short campaign",
    ),
    (
        "keyquake campaign --system etcd --runtime docker --time 8h",
        "takes hours; `docker` runs a short campaign",
    ),
    (
        "keyquake replay F-3k9q --binary ./new --previous-binary ./old",
        "needs an existing finding; `week` proves a fix",
    ),
    (
        "keyquake gate --system elastickv --binary ./old --runtime docker --record 2h",
        "takes two hours; `gate` records a short plan",
    ),
    (
        "keyquake gate --system elastickv --binary ./new --previous-binary ./old --runtime docker",
        "needs two builds of elastickv",
    ),
    (
        "keyquake gate gate.toml --shard 3/8 --share /mnt/gates --job build-123",
        "needs a shared directory; `fake_runner` shards a gate",
    ),
    (
        "keyquake replay issue-123.toml --times 200 --shard 3/8 --share /mnt/replays --job issue-123",
        "needs a shared directory; `fake_runner` shards a replay",
    ),
    (
        "keyquake campaign nightly.toml --time 8h --shard 1/2 --share /mnt/nights",
        "takes hours; `fake_runner` runs short campaigns",
    ),
    (
        "keyquake merge /mnt/nights --results merged",
        "needs a shared directory; `fake_runner` tests merging",
    ),
    (
        "keyquake gate keyquake/gate.toml",
        "needs a build of elastickv; `groups` reads the plans",
    ),
    (
        "keyquake campaign nightly.toml --time 8h",
        "takes hours; `trials` runs a short campaign",
    ),
    ("keyquake serve", "never exits; `serve` requests its pages"),
    (
        "keyquake findings show F-3k9q",
        "needs an existing finding; `fake_runner` shows a finding",
    ),
    (
        "keyquake findings accept F-3k9q --reason \"issue 123\" --until 2027-03-01",
        "needs an existing finding; `fake_runner` accepts a finding",
    ),
    (
        "keyquake replay F-3k9q --binary ./fixed --previous-binary ./old > proof.md",
        "needs an existing finding; `week` proves a fix",
    ),
    (
        "keyquake replay F-k6vk.toml --binary ./nats-2.12.4 --previous-binary ./nats-2.12.3",
        "needs two builds of NATS; `week` proves a fix",
    ),
    (
        "keyquake campaign nats.toml --binary ./nats-2.12.4 --time 8h",
        "takes hours; `week` marks a finding as fixed",
    ),
    (
        "keyquake findings duplicate F-3k9q --of F-dt5a",
        "needs existing findings; `fake_runner` marks a duplicate",
    ),
    (
        "keyquake replay F-3k9q --times 20",
        "needs an existing finding; `fake_runner` tests replays",
    ),
    (
        "keyquake replay F-3k9q --exact",
        "needs an existing finding; `exact` replays a finding",
    ),
    (
        "keyquake run --plan plan.toml --exact 17",
        "needs that plan; `exact` runs another plan",
    ),
    (
        "keyquake look F-3k9q --at 4247ms",
        "needs an existing finding; `exact` opens a shell in a run",
    ),
    (
        "keyquake shrink F-3k9q",
        "needs an existing finding; `fake_runner` shrinks a plan",
    ),
    (
        "keyquake bisect F-3k9q --binary 6a=./store-6a --binary 6b=./store-6b --binary head=./store",
        "needs an existing finding; `fake_runner` bisects releases",
    ),
    (
        "keyquake bisect F-3k9q --good v1.2 --bad main --build 'git checkout -q {rev} && go build -o {out} .'",
        "needs the sources of a store",
    ),
    (
        "keyquake findings pin F-3k9q plans/issue-123.toml --on 6d --valid-from 6f",
        "needs an existing finding; `fake_runner` pins a finding",
    ),
    (
        "keyquake replay plans/issue-123.toml --release 6f",
        "needs that plan; `fake_runner` tests replays",
    ),
    (
        "keyquake matrix --runs 1 --clean --out docs/matrix.md",
        "takes hours; `matrix` runs a subset",
    ),
    (
        "cargo fuzz run --fuzz-dir .fuzz TARGET .fuzz/corpus/TARGET .fuzz/seeds/TARGET",
        "needs cargo-fuzz, and never exits",
    ),
    (
        "keyquake run --system elastickv --binary ./elastickv --workload listing,queue",
        "needs a build of elastickv; `aws` runs these workloads on moto",
    ),
    (
        "keyquake run --system elastickv --binary ./elastickv --workload register,append,bank --protocol dynamo --cas",
        "needs a build of elastickv; `aws` runs these workloads on moto",
    ),
    (
        "docker build -f docker/Dockerfile -t keyquake .",
        "builds the project again",
    ),
    (
        "KEYQUAKE_RESULTS=$PWD/results IMAGE=elastickv:head docker compose -f docker/compose.yaml run --rm keyquake",
        "needs both images",
    ),
    (
        "keyquake run --plan docs/plans/track-record/compacted.toml --binary ./elastickv",
        "needs a build with that bug; `docs::commands` validates the plan",
    ),
];
