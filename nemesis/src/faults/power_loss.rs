//! `power-loss`: kills nodes and discards all or some of their unsynced data.

use async_trait::async_trait;
use futures_util::future::join_all;
use keyquake_cluster::{Ending, FileSystem, Loss, Lost};
use keyquake_record::{FaultFacts, counted};
use toml::{Table, Value};

use super::down::{ensure_all_serving, is_down, is_killed};
use super::failing_disk;
use super::join;
use super::kill::kill_all;
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::{FaultKind, Field, Isolation};
use crate::target::Target;

pub static POWER_LOSS: FaultKind = FaultKind {
    name: "power-loss",
    does: "kills nodes simultaneously and discards their unsynced data: file contents written since the file's last \
         fsync, and files created, renamed or removed since the directory's last fsync; with `like` (`ext4`, `xfs` or \
         `btrfs`), some unsynced data survives, as it could on that file system, and the seed `draw` selects which; on \
         healing, restarts the nodes",
    needs: failing_disk::NEEDS,
    proves: "each node was up, its exit status shows SIGKILL, its unsynced data was discarded, and it stayed down; \
        after healing, it serves requests again",
    needs_power: true,
    isolates: Some(Isolation::Sudden),
    terminates_nodes: true,
    is_crash: true,
    explains: is_killed,
    draw_target: |rng, order| match rng.below(2) {
        0 => Target::All,
        _ => rng.one_node(order),
    },
    // Random plans simulate ext4 or XFS instead of dropping all unsynced data, because some stores rely on file system
    // guarantees that go beyond POSIX.
    draw_details: |rng, _| {
        let like = [FileSystem::Ext4, FileSystem::Xfs][rng.below(2) as usize].to_string();
        let draw = rng.below(1_000) as i64;
        Table::from_iter([
            ("like".to_owned(), Value::from(like)),
            ("draw".to_owned(), Value::from(draw)),
        ])
    },
    fields: &[Field::of::<String>("like"), Field::of::<u32>("draw")],
    describe: |details| match loss(details)? {
        Loss::Unsynced => Ok(String::new()),
        Loss::Like(file_system, draw) => Ok(format!("like {file_system}, draw {draw}")),
    },
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(PowerLoss {
        nodes: resolved.nodes,
        loss: loss(resolved.details).unwrap_or(Loss::Unsynced),
        torn_files: Vec::new(),
    })
}

/// Parses the fields of a plan entry that determine which unsynced data is discarded.
fn loss(details: &Table) -> Result<Loss, String> {
    let seed = details.get("draw").and_then(Value::as_integer);
    let like = match details.get("like").and_then(Value::as_str) {
        Some(name) => name.parse().map_err(|error| format!("`like`: {error}"))?,
        None if seed.is_some() => return Err("`draw` requires `like`".to_owned()),
        None => return Ok(Loss::Unsynced),
    };
    Ok(Loss::Like(like, seed.unwrap_or_default() as u64))
}

/// The maximum number of affected files to list for each node.
const NAMES_MAX: usize = 8;

fn describe(node: &str, lost: &Lost) -> String {
    let names = match &lost.names[..] {
        [] => String::new(),
        names if names.len() > NAMES_MAX => format!(" ({}, …)", names[..NAMES_MAX].join(", ")),
        names => format!(" ({})", names.join(", ")),
    };
    format!(
        "{node} lost unsynced data in {}{names} and {}",
        counted(lost.files, "file"),
        counted(lost.entries, "directory change")
    )
}

struct PowerLoss {
    nodes: Vec<u16>,
    loss: Loss,
    torn_files: Vec<(u16, String)>,
}

#[async_trait]
impl Fault for PowerLoss {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    fn facts(&self) -> FaultFacts {
        FaultFacts {
            torn_files: self.torn_files.clone(),
            ..FaultFacts::default()
        }
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        // Kill all processes before touching any disk, so that none of them can still write.
        let killed = kill_all(context, &self.nodes).await?;
        let loss = self.loss;
        let cut = |&node: &u16| context.cluster.cut_power(node, loss);
        let results = join_all(self.nodes.iter().map(cut)).await;
        let mut seen = Vec::new();
        for (&node, result) in self.nodes.iter().zip(results) {
            let torn = result.iter().flat_map(|lost| &lost.torn);
            self.torn_files
                .extend(torn.map(|path| (node, path.display().to_string())));
            seen.push(match result {
                Ok(lost) => Ok(describe(context.cluster.id(node), &lost)),
                Err(error) => Err(error.to_string()),
            });
        }
        let lost = join(seen)?;
        Ok(format!("{killed}; {lost}"))
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let check_node = |&node: &u16| is_down(context, node, Ending::Signal(9));
        join(self.nodes.iter().map(check_node).collect())
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        ensure_all_serving(context, &self.nodes).await
    }
}
