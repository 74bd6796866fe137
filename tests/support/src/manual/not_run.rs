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
        "keyquake gate --system elastickv --binary ./old --record 2h",
        "takes two hours; `gate` records a short plan",
    ),
    (
        "keyquake gate --system elastickv --binary ./new --previous-binary ./old",
        "needs two builds of elastickv",
    ),
    (
        "keyquake gate gate.toml --shard 3/8 --share /mnt/gates --job build-123",
        "needs a shared directory; `fake_runner` shards a gate",
    ),
    (
        "keyquake merge /mnt/gates --job build-123",
        "needs a shared directory; `fake_runner` merges a gate",
    ),
    (
        "keyquake findings pin F-3k9q issue-123.toml",
        "needs an existing finding; `fake_runner` pins a finding",
    ),
    (
        "keyquake replay issue-123.toml --times 200 --shard 3/8 --share /mnt/replays --job issue-123",
        "needs a shared directory; `fake_runner` shards a replay",
    ),
    (
        "keyquake merge /mnt/replays --job issue-123",
        "needs a shared directory; `fake_runner` tests merging",
    ),
    (
        "keyquake campaign nightly.toml --time 8h --shard 1/2 --share /mnt/nights",
        "takes hours; `fake_runner` runs short campaigns",
    ),
    (
        "keyquake campaign nightly.toml --time 8h --shard 2/2 --share /mnt/nights",
        "takes hours; `fake_runner` runs short campaigns",
    ),
    (
        "keyquake merge /mnt/nights --results merged",
        "needs a shared directory; `fake_runner` tests merging",
    ),
    (
        "keyquake run --groups 2 --workload append,bank --faults kill,operator --encryption storage",
        "takes half a minute; `groups` runs a shorter plan",
    ),
    (
        "keyquake gate keyquake/gate.toml",
        "needs a build of elastickv; `groups` reads the plans",
    ),
    (
        "keyquake run --scenario 6a-to-6b --system elastickv --runtime docker \
         --binary 6a=./elastickv-6a --binary 6b=./elastickv-6b",
        "needs two builds of elastickv; the release check runs it",
    ),
    (
        "keyquake serve --results merged",
        "never exits; `serve` requests its pages",
    ),
    (
        "keyquake gate gate.toml --save-baseline",
        "the example names no baseline; `fake_runner` saves a baseline",
    ),
    (
        "keyquake run --plan docs/plans/whole-life.toml",
        "takes 42 s; `encrypted` runs it with --slow",
    ),
    (
        "keyquake campaign nightly.toml --time 8h",
        "takes hours; `trials` runs a short campaign",
    ),
    (
        "keyquake campaign --system etcd --time 8h",
        "takes hours; `trials` runs a short campaign",
    ),
    (
        "keyquake campaign --system elastickv --binary ./elastickv --time 8h",
        "takes hours; `trials` runs a short campaign",
    ),
    ("keyquake serve", "never exits; `serve` requests its pages"),
    (
        "keyquake findings show F-3k9q",
        "needs an existing finding; `fake_runner` shows a finding",
    ),
    (
        "keyquake findings show F-3k9q --markdown > issue.md",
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
        "keyquake replay F-3k9q --binary ./fixed --previous-binary ./old",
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
        "echo 'nodes; grep -h leader logs/*' | keyquake look F-3k9q --at 4247ms",
        "needs an existing finding; `exact` opens a shell in a run",
    ),
    (
        "keyquake replay F-3k9q --exact --from 3.9s --times 20",
        "needs an existing finding, and takes several minutes",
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
        "keyquake bisect F-3k9q --fixed --binary 3.5.0=./etcd-3.5.0 --binary 3.5.5=./etcd-3.5.5 \
         --binary 3.7.4=./etcd-3.7.4",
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
        "keyquake matrix --clean",
        "takes hours; `matrix` runs a subset",
    ),
    (
        "keyquake matrix --runs 1 --clean --out docs/matrix.md",
        "takes hours; `matrix` runs a subset",
    ),
    (
        "scripts/peers.sh",
        "needs the other checkers, and takes 15 minutes",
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
        "docker build -t elastickv:head ./elastickv",
        "needs the sources of elastickv",
    ),
    (
        "keyquake run --system elastickv --runtime docker --image elastickv:head --time 60s",
        "needs that image; `docker` runs images",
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
