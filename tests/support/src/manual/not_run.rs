//! The commands of the manual that the tests do not run.

/// Each command, and the reason why it is not run.
pub const NOT_RUN: &[(&str, &str)] = &[
    (
        "cargo install --locked --path .",
        "the program is built already",
    ),
    (
        "cargo run --release -- run --scenario rollout",
        "first-run.md runs it with the binary that is already built",
    ),
    (
        "cargo run --release -- run --scenario rollout --bug epoch-restarts",
        "`scenarios` runs it with the binary that is already built",
    ),
    ("./test", "this test is part of it"),
    ("keyquake crash-points rotate-storage", "takes some minutes"),
    (
        "keyquake gate gate.toml",
        "takes a minute; `gate` runs shorter ones",
    ),
    (
        "keyquake gate gate.toml --shard 3/8 --share /mnt/gates --job build-123",
        "needs that folder; `gate` splits one",
    ),
    (
        "keyquake merge /mnt/gates --job build-123",
        "needs that folder; `gate` merges one",
    ),
    (
        "keyquake findings pin F-3k9q issue-123.toml",
        "needs that finding; `fake_runner` keeps one",
    ),
    (
        "keyquake replay issue-123.toml --times 200 --shard 3/8 --share /mnt/replays --job issue-123",
        "needs that folder; `fake_runner` splits one",
    ),
    (
        "keyquake merge /mnt/replays --job issue-123",
        "needs that folder; `fake_runner` merges one",
    ),
    (
        "keyquake campaign nightly.toml --time 8h --shard 1/2 --share /mnt/nights",
        "takes the night; `fake_runner` runs short ones",
    ),
    (
        "keyquake campaign nightly.toml --time 8h --shard 2/2 --share /mnt/nights",
        "takes the night; `fake_runner` runs short ones",
    ),
    (
        "keyquake merge /mnt/nights --results merged",
        "needs that folder; `fake_runner` merges one",
    ),
    (
        "keyquake run --groups 2 --workload append,bank --faults kill,operator --encryption storage",
        "takes half a minute; `groups` runs a shorter plan",
    ),
    (
        "keyquake gate keyquake/gate.toml",
        "needs a build of elastickv; `groups` reads the plans",
    ),
    ("sbatch slurm.sh", "needs Slurm"),
    (
        "keyquake merge share --results merged",
        "needs that job; `fake_runner` merges one",
    ),
    (
        "keyquake serve --results merged",
        "does not end; `serve` asks for its pages",
    ),
    (
        "keyquake gate gate.toml --previous-binary ./previous",
        "it needs two builds; tests/fake_runner/previous_release.rs runs it",
    ),
    (
        "keyquake gate gate.toml --save-baseline",
        "the example names no baseline; `gate` writes one",
    ),
    (
        "keyquake run --plan docs/plans/whole-life.toml",
        "takes 42 s; `encrypted` runs it with --slow",
    ),
    (
        "keyquake campaign nightly.toml --time 8h",
        "takes the night; `campaign` runs a short one",
    ),
    ("keyquake serve", "does not end; `serve` asks for its pages"),
    (
        "keyquake findings show F-3k9q",
        "needs that finding; `campaign` shows one",
    ),
    (
        "keyquake findings show F-3k9q --markdown > issue.md",
        "needs that finding; `campaign` shows one",
    ),
    (
        "keyquake findings accept F-3k9q --because \"issue 123\" --until 2027-03-01",
        "needs that finding; `campaign` accepts one",
    ),
    (
        "keyquake replay F-3k9q --times 20",
        "needs that finding; `repeat` replays one",
    ),
    (
        "keyquake replay F-3k9q --exact",
        "needs that finding; `exact` replays one",
    ),
    (
        "keyquake run --plan plan.toml --exact 17",
        "needs that plan; `exact` runs one",
    ),
    (
        "keyquake look F-3k9q --at 4247ms",
        "needs that finding; `exact` looks into a run",
    ),
    (
        "echo 'nodes; grep -h leader logs/*' | keyquake look F-3k9q --at 4247ms",
        "needs that finding; `exact` looks into a run",
    ),
    (
        "keyquake replay F-3k9q --exact --from 3.9s --times 20",
        "needs that finding, and takes some minutes",
    ),
    (
        "keyquake shrink F-3k9q",
        "needs that finding; `repeat` shrinks one",
    ),
    (
        "keyquake bisect F-3k9q --binary 6a=./store-6a --binary 6b=./store-6b --binary head=./store",
        "needs that finding; `repeat` bisects one",
    ),
    (
        "keyquake bisect F-3k9q --mended --binary 3.5.0=./etcd-3.5.0 --binary 3.5.5=./etcd-3.5.5 --binary 3.7.4=./etcd-3.7.4",
        "needs that finding; `repeat` bisects one",
    ),
    (
        "keyquake bisect F-3k9q --good v1.2 --bad main --build 'git checkout -q {rev} && go build -o {out} .'",
        "needs the sources of a store",
    ),
    (
        "keyquake findings pin F-3k9q plans/issue-123.toml --on 6d --valid-from 6f",
        "needs that finding; `repeat` keeps one",
    ),
    (
        "keyquake replay plans/issue-123.toml --release 6f",
        "needs that plan; `repeat` replays one",
    ),
    (
        "keyquake matrix --clean",
        "takes the night; `matrix` runs a part",
    ),
    (
        "keyquake matrix --runs 1 --clean --out docs/matrix.md",
        "takes the night; `matrix` runs a part",
    ),
    (
        "scripts/peers.sh",
        "needs the other checkers, and a quarter of an hour",
    ),
    (
        "cargo fuzz run --fuzz-dir .fuzz TARGET .fuzz/corpus/TARGET .fuzz/seeds/TARGET",
        "needs cargo-fuzz, and does not end",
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
        "needs a build with that bug; the next test reads the plan",
    ),
    (
        "keyquake run --plan docs/plans/real-disks.toml --binary ./elastickv",
        "takes 70 s, and needs a build of elastickv",
    ),
    (
        "cp -a --sparse=always results/runs/RUN copy",
        "needs that run",
    ),
    (
        "printf x | dd of=copy/nodes/n1/fsm.db/000015.sst bs=1 seek=166080 conv=notrunc",
        "needs that run",
    ),
    ("keyquake audit copy", "needs that run"),
];
