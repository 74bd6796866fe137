//! `pause-loop`: repeatedly pauses and resumes a node until the fault is healed.

use std::sync::Arc;

use async_trait::async_trait;
use keyquake_cluster::Cluster;

use super::join;
use super::pause::resume_all;
use super::repeat::{ActionLabels, Loop, Pace};
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::FaultKind;

pub static PAUSE_LOOP: FaultKind = FaultKind {
    name: "pause-loop",
    does: "repeatedly sends a node SIGSTOP and SIGCONT, pausing it for 50 to 1500 ms and letting it run for 20 to 200 \
         ms; the node is left running on healing",
    proves: "in every pause, all threads stayed stopped until SIGCONT; after healing, no thread is stopped",
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(PauseLoop {
        nodes: resolved.nodes,
        loops: Vec::new(),
    })
}

/// How long the node is paused, and how long it then runs. The loop cycles through these pairs. The short pauses end
/// before an election can complete, so a leader keeps its role. After the long ones, it resumes to find that another
/// node has become the leader.
const RHYTHM_MS: [(u64, u64); 4] = [(50, 100), (700, 20), (200, 200), (1500, 50)];
const PAUSED: ActionLabels = ActionLabels {
    done: "paused",
    noun: "pause",
};

struct PauseLoop {
    nodes: Vec<u16>,
    loops: Vec<Loop>,
}

/// Pauses and resumes a node until the loop is stopped.
async fn pause(cluster: Arc<Cluster>, node: u16, mut pace: Pace) -> Result<(), String> {
    for (still, runs) in RHYTHM_MS.into_iter().cycle() {
        let before = cluster.pause(node).await.map_err(|e| e.to_string())?;
        pace.count();
        let keep_going = pace.wait(still).await;
        let now = cluster.census(node).map_err(|e| e.to_string())?;
        if now != before {
            return Err(format!(
                "it ran while paused: its thread state changed from ({before}) to ({now})"
            ));
        }
        cluster.resume(node).await.map_err(|e| e.to_string())?;
        if !keep_going || !pace.wait(runs).await {
            break;
        }
    }
    Ok(())
}

#[async_trait]
impl Fault for PauseLoop {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let start_one = |&node: &u16| {
            let cluster = Arc::clone(context.cluster);
            Loop::spawn(node, PAUSED, |pace| pause(cluster, node, pace))
        };
        self.loops = self.nodes.iter().map(start_one).collect();
        let names = self.nodes.iter().map(|&node| context.cluster.id(node));
        Ok(format!(
            "{}: repeatedly paused and resumed",
            names.collect::<Vec<_>>().join(", ")
        ))
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for pausing in &mut self.loops {
            seen.push(pausing.check_progress(context).await);
        }
        join(seen)
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        for pausing in &mut self.loops {
            pausing.end().await;
        }
        resume_all(context, &self.nodes).await
    }
}
