//! `power-loss`: SIGKILL, and all or some unsynced data is gone.

use async_trait::async_trait;
use futures_util::future::join_all;
use keyquake_cluster::{Ending, FileSystem, Loss};
use toml::{Table, Value};

use super::down::{bring_up_all, is_down, is_killed};
use super::failing_disk;
use super::join;
use super::kill::kill_all;
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::{FaultKind, Field, Isolation};
use crate::target::Target;

pub static POWER_LOSS: FaultKind = FaultKind {
    name: "power-loss",
    does: "kills nodes, all in one moment, and takes from their disks what was not synced: file data since the file's last fsync, and files that were made, renamed or removed since the folder's; starts the nodes again when healed. With `like` (`ext4`, `xfs` or `btrfs`) some of that stays, as that file system may keep it: `draw` is a number that chooses what",
    needs: failing_disk::NEEDS,
    proves: "each node was up, its exit status shows our signal 9, and its disk has forgotten what was not synced; it stayed down; healed: it serves again",
    needs_power: true,
    isolates: Some(Isolation::Sudden),
    ends_nodes: true,
    explains: is_killed,
    draw_target: |dice, order| match dice.below(2) {
        0 => Target::All,
        _ => dice.one_node(order),
    },
    // Like real file systems: some stores rely on data that their file system keeps beyond the
    // standard.
    draw_details: |dice, _| {
        let like = [FileSystem::Ext4, FileSystem::Xfs][dice.below(2) as usize].to_string();
        let draw = dice.below(1_000) as i64;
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
    })
}

/// The loss that a plan's entry describes.
fn loss(details: &Table) -> Result<Loss, String> {
    let draw = details.get("draw").and_then(Value::as_integer);
    let like = match details.get("like").and_then(Value::as_str) {
        Some(name) => name.parse().map_err(|error| format!("`like`: {error}"))?,
        None if draw.is_some() => return Err("`draw` goes with `like`".to_owned()),
        None => return Ok(Loss::Unsynced),
    };
    Ok(Loss::Like(like, draw.unwrap_or_default() as u64))
}

/// The number of changed files that are named for each node.
const NAMES_MAX: usize = 8;

struct PowerLoss {
    nodes: Vec<u16>,
    loss: Loss,
}

#[async_trait]
impl Fault for PowerLoss {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        // First all processes, then the disks: no process may write any more.
        let killed = kill_all(context, &self.nodes).await?;
        let loss = self.loss;
        let cut = |&node: &u16| async move {
            let name = context.cluster.id(node);
            let lost = context.cluster.cut_power(node, loss).await;
            let lost = lost.map_err(|error| error.to_string())?;
            let names = match &lost.names[..] {
                [] => String::new(),
                names if names.len() > NAMES_MAX => {
                    format!(" ({}, …)", names[..NAMES_MAX].join(", "))
                }
                names => format!(" ({})", names.join(", ")),
            };
            Ok(format!(
                "{name} lost what was not synced of {} files{names}, and {} changes of folders",
                lost.files, lost.entries
            ))
        };
        let lost = join(join_all(self.nodes.iter().map(cut)).await)?;
        Ok(format!("{killed}; {lost}"))
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let look = |&node: &u16| is_down(context, node, Ending::Signal(9));
        join(self.nodes.iter().map(look).collect())
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        bring_up_all(context, &self.nodes).await
    }
}
