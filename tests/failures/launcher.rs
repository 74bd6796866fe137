//! Starts a node behind a proxy, and causes the failures that occur at a start.
//!
//! The launcher replaces itself with the store. The proxy stays in the node's process group, so keyquake pauses and
//! kills both together.

use std::convert::Infallible;
use std::fs;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use crate::setup::{Event, PROXY, Setup};
use crate::store::{Node, Store, behind_proxy};
use crate::table::Failure;

pub fn run(dir: &str, args: &[String]) -> anyhow::Result<Infallible> {
    let setup = Setup::read(dir)?;
    let id = std::env::var("KEYQUAKE_NODE").context("the launcher must run as a node")?;
    let file = args.split_last().filter(|_| setup.store.has_config_file());
    let mut config = match file {
        Some((path, _)) => fs::read_to_string(path)?,
        None => args.join("\n") + "\n",
    };
    let node = setup.store.node(id, &config)?;
    ensure!(
        !node.status.ip().is_loopback(),
        "this test needs network namespaces; run it as root"
    );

    let start = setup.count_start(&node.id)?;
    match setup.failure {
        Some(Failure::CrashesOnStart) if start.is_multiple_of(2) => {
            setup.record(Event::Triggered);
            eprintln!("panic: injected crash");
            std::process::exit(2);
        }
        Some(Failure::LosesData) if start > 1 => {
            empty(&node.data)?;
            setup.record(Event::Triggered);
        }
        // Only NATS can run without its key unnoticed. For the other stores, the proxy writes the plaintext.
        Some(Failure::StoresPlaintext) if setup.store == Store::Nats => {
            for option in [" cipher:", " key:", " prev_key:"] {
                ensure!(config.contains(option), "{option} is not set");
                config = config.replace(option, " #");
            }
            setup.record(Event::Triggered);
        }
        _ => {}
    }

    let moved = move_ports(config, &node);
    let mut store = Command::new(&setup.binary);
    match file {
        Some((path, others)) => {
            let copy = format!("{path}.proxied");
            fs::write(&copy, moved)?;
            store.args(others).arg(copy)
        }
        None => store.args(moved.lines()),
    };
    if setup.store == Store::Etcd {
        // This is the default from 3.5 on. Without it, a partition can cause an outage in the control too; see
        // docs/track-record.md.
        store.arg("--pre-vote");
    }
    Command::new(std::env::current_exe()?)
        .args([PROXY, dir, &serde_json::to_string(&node)?])
        .spawn()?;
    Err(store.exec()).with_context(|| format!("failed to start {}", setup.binary.display()))
}

/// Replaces the client ports of all nodes, so that the traffic between nodes bypasses the proxies.
fn move_ports(mut config: String, node: &Node) -> String {
    for &(_, public) in &node.listeners {
        let (old, new) = (public.port(), behind_proxy(public).port());
        config = config
            .replace(&format!(":{old}"), &format!(":{new}"))
            .replace(&format!("\n{old}\n"), &format!("\n{new}\n"));
    }
    config
}

/// Deletes the contents of a directory, which may be a mount point.
fn empty(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            fs::remove_dir_all(path)?;
        } else {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}
