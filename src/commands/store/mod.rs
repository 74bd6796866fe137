//! `keyquake store`: creates and tests the file that describes a store.

mod cluster;
mod disks;
mod encryption_checks;
mod failover;
mod operations;
mod plans;
mod replication;
mod writes;

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, anyhow};
use keyquake_operator::InFlight;
use keyquake_runner::with_causes;
use keyquake_systems::{Programs, SystemName, SystemOptions, facts};
use keyquake_trials::progress::warn;
use keyquake_workloads::Protocol;

use self::cluster::TestCluster;
use crate::cli::{StoreArgs, StoreCheckArgs, StoreCommand, StoreNewArgs};
use crate::exit::{Done, Failure, input};

const TEMPLATE: &str = include_str!("template.toml");
/// The file name of the adapter that the template refers to.
const ADAPTER_NAME: &str = "adapter.py";
const ADAPTER: &str = include_str!("../../../examples/adapters/etcd.py");

pub fn store(args: StoreArgs) -> Result<Done, Failure> {
    match args.command {
        StoreCommand::New(args) => new(&args),
        StoreCommand::Check(args) => check(&args),
        StoreCommand::Trust { digest } => trust(&digest),
    }
}

fn trust(digest: &str) -> Result<Done, Failure> {
    let entry = keyquake_systems::trust::add(digest)
        .with_context(|| format!("failed to trust {digest:?}"))
        .map_err(input)?;
    println!("trusted; to undo that, remove {}", entry.display());
    Ok(Done::Fine)
}

/// Writes the commented store file, and an example adapter in the same directory unless one exists.
fn new(args: &StoreNewArgs) -> Result<Done, Failure> {
    let path = args.file.display();
    write_new(&args.file, TEMPLATE)
        .with_context(|| format!("failed to write {path}"))
        .map_err(input)?;
    let adapter = args.file.with_file_name(ADAPTER_NAME);
    let also = match write_new(&adapter, ADAPTER) {
        Ok(()) => format!(" and {} (an example adapter for etcd)", adapter.display()),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => String::new(),
        Err(error) => {
            let failed = format!("failed to write {}", adapter.display());
            return Err(input(anyhow::Error::new(error).context(failed)));
        }
    };
    println!("wrote {path}{also}; fill it in, then test it with `keyquake store check {path}`");
    Ok(Done::Fine)
}

fn write_new(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).open(path)?;
    file.write_all(text.as_bytes())
}

fn check(args: &StoreCheckArgs) -> Result<Done, Failure> {
    let name: SystemName = args.store.parse().map_err(input)?;
    name.warnings().into_iter().for_each(warn);
    if let Some(path) = &args.binary {
        name.check_binary(path, false).map_err(input)?;
    }
    let binaries = Programs {
        other: args.binary.clone(),
        ..Programs::NONE
    };
    let runtime = tokio::runtime::Runtime::new().context("failed to start the async runtime")?;
    let checked = runtime.block_on(try_store(name, &binaries));
    runtime.shutdown_background();
    if let Err(error) = checked {
        println!("✗ {}", with_causes(&error));
        return Ok(Done::Refused);
    }
    let store = facts(name);
    encryption_checks::print(&store);
    println!(
        "\nThe store file works. Run the store under faults with `keyquake run --system {}{}`",
        args.store,
        if store.has_encryption {
            " --scenario rotation"
        } else {
            ""
        }
    );
    Ok(Done::Fine)
}

/// Tests each operation and a kill on the smallest cluster, and then starts the usual one in each configuration.
async fn try_store(name: SystemName, binaries: &Programs) -> anyhow::Result<()> {
    let started = Instant::now();
    plans::check(name)?;
    passed(started, "`keyquake run` can generate plans for the store");
    let plain = SystemOptions::default();
    let store = facts(name);
    let smallest = TestCluster::start(name, binaries, store.nearest_size(1), &plain).await?;
    let checked = try_smallest(&smallest).await;
    smallest.end(checked).await?;
    let usual = TestCluster::start(name, binaries, store.usual_size(), &plain).await?;
    let checked = try_usual(&usual).await;
    usual.end(checked).await?;
    for variant in &store.variants {
        let varied = name.with_variant(variant).unwrap_or(name);
        let setting = format!("the variant `{variant}`");
        try_configuration(varied, binaries, &plain, &setting).await?;
    }
    // Skip stores that implement the encryption rollout. They are not defined by a store file, and they need key files
    // that only a run creates.
    if store.has_encryption && !store.has_rollout && !store.always_encrypts {
        let encrypted = SystemOptions {
            encryption: true,
            ..plain
        };
        try_configuration(name, binaries, &encrypted, "encryption").await?;
    }
    Ok(())
}

/// Checks that a cluster serves requests with one of the store's optional settings.
async fn try_configuration(
    name: SystemName,
    binaries: &Programs,
    options: &SystemOptions,
    setting: &str,
) -> anyhow::Result<()> {
    let started = Instant::now();
    let failed = || format!("the store check failed with {setting} enabled");
    let usual = TestCluster::start(name, binaries, facts(name).usual_size(), options)
        .await
        .with_context(failed)?;
    let mut checked = usual.serves().await.map(drop);
    if checked.is_ok() {
        passed(started, &format!("{} with {setting}", usual.starts()));
        if options.encryption {
            checked = disks::check(&usual, true, passed).await;
        }
    }
    usual.end(checked).await.with_context(failed)
}

async fn try_smallest(smallest: &TestCluster) -> anyhow::Result<()> {
    let started = Instant::now();
    smallest.serves().await?;
    passed(started, "n1 starts, becomes ready, and stores a value");
    let capabilities = smallest.system.facts().capabilities(Protocol::Resp);
    for (what, outcome) in operations::each(&*smallest.connect(), capabilities).await {
        let started = Instant::now();
        outcome.with_context(|| format!("check failed: {what}"))?;
        passed(started, what);
    }
    if capabilities.registers {
        let started = Instant::now();
        let writes = writes::during_a_kill(smallest).await?;
        passed(started, &writes);
    }
    Ok(())
}

async fn try_usual(usual: &TestCluster) -> anyhow::Result<()> {
    let started = Instant::now();
    let leader = usual.serves().await?;
    let name = usual.cluster.id(leader);
    if usual.specs.len() > 1 {
        passed(
            started,
            &format!("{}, and {name} is the leader", usual.starts()),
        );
        let started = Instant::now();
        if replication::check(usual, leader).await? {
            passed(
                started,
                &format!("every node returns a write through {name}"),
            );
        }
    }
    // The failover comes early, because a readiness check that passes too early only shows in a new cluster.
    if usual.specs.len() > 2 {
        try_failover(usual, leader).await?;
    }
    try_tasks(usual).await?;
    disks::check(usual, usual.system.facts().always_encrypts, passed).await
}

async fn try_failover(usual: &TestCluster, leader: u16) -> anyhow::Result<()> {
    let (started, name) = (Instant::now(), usual.cluster.id(leader));
    match failover::check(usual, leader).await? {
        Some(next) => passed(
            started,
            &format!(
                "{} takes over when {name} is killed, and {name} rejoins",
                usual.cluster.id(next)
            ),
        ),
        None => println!(
            "! no node takes over when {name} is killed, which is correct only for a fixed primary"
        ),
    }
    Ok(())
}

async fn try_tasks(usual: &TestCluster) -> anyhow::Result<()> {
    let leader = usual.serves().await?;
    let name = usual.cluster.id(leader);
    let Some(maintenance) = usual.system.maintenance(&usual.specs) else {
        return Ok(());
    };
    let flight = InFlight::default();
    for task in maintenance.tasks() {
        let started = Instant::now();
        let done = maintenance.perform(task, &usual.specs[usize::from(leader)], &flight);
        let done = done.await.map_err(|error| anyhow!(error));
        done.with_context(|| format!("the task `{task}` failed on {name}"))?;
        passed(started, &format!("the task `{task}` succeeds on {name}"));
    }
    Ok(())
}

fn passed(started: Instant, what: &str) {
    println!("✓ {what} ({:.1} s)", started.elapsed().as_secs_f64());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unmodified_template_is_valid() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("my-store.toml");
        new(&StoreNewArgs { file: file.clone() }).unwrap();
        let name: SystemName = file.display().to_string().parse().unwrap();
        assert_eq!(name.as_str(), "my-store");
        assert!(TEMPLATE.contains(ADAPTER_NAME) && dir.path().join(ADAPTER_NAME).is_file());
        let again = new(&StoreNewArgs { file }).err().unwrap();
        assert!(matches!(again, Failure::Input(_)));
    }
}
