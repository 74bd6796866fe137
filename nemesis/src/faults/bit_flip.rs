//! `bit-flip`: restarts a node on a disk that returns one flipped bit.

use async_trait::async_trait;
use keyquake_cluster::{DiskFailure, FailureKind};
use toml::{Table, Value};

use super::down::is_disk_failure_exit;
use super::failing_disk::{self, FailingDisks};
use super::join;
use super::kill::kill_all;
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::{FaultKind, Field};

pub static BIT_FLIP: FaultKind = FaultKind {
    name: "bit-flip",
    does: "kills and restarts a node, and flips one bit in its first read of a file whose path ends with `file`; the \
        seed `draw` selects the bit; on healing, reads are correct again, and the node is restarted if it has \
        exited",
    needs: failing_disk::NEEDS,
    proves: "the node was killed with SIGKILL and read the flipped bit after it restarted; after healing, the disk \
        works and the node serves requests",
    needs_power: true,
    terminates_nodes: true,
    explains: is_disk_failure_exit,
    draw_details: |rng, _| {
        let random_seed = rng.below(1_000) as i64;
        Table::from_iter([("draw".to_owned(), Value::from(random_seed))])
    },
    fields: &[Field::of::<String>("file"), Field::of::<u32>("draw")],
    describe: |details| Ok(format!("in {}", failing_disk::file(details))),
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(BitFlip(FailingDisks {
        nodes: resolved.nodes,
        failure: DiskFailure {
            kind: FailureKind::FlippedBit(random_seed(resolved.details)),
            file: failing_disk::file(resolved.details),
            times: Some(1),
        },
    }))
}

fn random_seed(details: &Table) -> u64 {
    let seed = details.get("draw").and_then(Value::as_integer);
    seed.unwrap_or_default() as u64
}

struct BitFlip(FailingDisks);

#[async_trait]
impl Fault for BitFlip {
    fn nodes(&self) -> Vec<u16> {
        self.0.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let killed = kill_all(context, &self.0.nodes).await?;
        let injected = self.0.apply(context).await?;
        let mut seen = vec![Ok(killed), Ok(injected)];
        for &node in &self.0.nodes {
            let name = context.cluster.id(node);
            let started = context.cluster.start(node).await;
            seen.push(match started {
                Ok(pid) => {
                    context.supervisor.restarted(context, node).await;
                    Ok(format!("{name} was restarted (pid {pid})"))
                }
                Err(error) => Err(error.to_string()),
            });
        }
        join(seen)
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        self.0.check(context).await
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        self.0.heal(context).await
    }
}
