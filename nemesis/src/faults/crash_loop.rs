//! `crash-loop`: repeatedly kills and restarts a node until the fault is healed.

use std::sync::Arc;

use async_trait::async_trait;
use keyquake_cluster::{Cluster, Ending};

use super::down::{ensure_all_serving, is_killed};
use super::join;
use super::repeat::{ActionLabels, Loop, Pace};
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::FaultKind;

pub static CRASH_LOOP: FaultKind = FaultKind {
    name: "crash-loop",
    does: "repeatedly kills a node with SIGKILL and restarts it, letting it run for 50 to 700 ms each time; the node \
        is left running on healing",
    proves: "the number of SIGKILL exits kept increasing throughout the fault; after healing, the node serves requests \
        again",
    terminates_nodes: true,
    explains: is_killed,
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(CrashLoop {
        nodes: resolved.nodes,
        loops: Vec::new(),
    })
}

/// How long the node runs between two kills. The loop cycles through these values. Some are too short for the node to
/// read its own log, and some are long enough for it to catch up and become leader.
const UPTIMES_MS: [u64; 4] = [50, 400, 150, 700];
const KILLED: ActionLabels = ActionLabels {
    done: "killed",
    noun: "kill",
};

struct CrashLoop {
    nodes: Vec<u16>,
    loops: Vec<Loop>,
}

/// Kills and restarts a node until the loop is stopped. Fails if the node exits in any other way.
async fn crash(cluster: Arc<Cluster>, node: u16, mut pace: Pace) -> Result<(), String> {
    for life in UPTIMES_MS.into_iter().cycle() {
        match cluster.kill(node).await {
            Ok(Ending::Signal(9)) => pace.count(),
            Ok(exit_status) => return Err(format!("it was sent SIGKILL, but {exit_status}")),
            Err(error) => return Err(error.to_string()),
        };
        if !pace.wait(0).await {
            break;
        }
        let started = cluster.start(node).await;
        started.map_err(|error| error.to_string())?;
        if !pace.wait(life).await {
            break;
        }
    }
    Ok(())
}

#[async_trait]
impl Fault for CrashLoop {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let start_one = |&node: &u16| {
            let cluster = Arc::clone(context.cluster);
            Loop::spawn(node, KILLED, |pace| crash(cluster, node, pace))
        };
        self.loops = self.nodes.iter().map(start_one).collect();
        let before = self.nodes.iter().map(|&node| context.cluster.id(node));
        Ok(format!(
            "{}: repeatedly killed and restarted",
            before.collect::<Vec<_>>().join(", ")
        ))
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for crashing in &mut self.loops {
            let progress = crashing.check_progress(context).await;
            seen.push(progress.map(|killed| format!("{killed} with SIGKILL")));
        }
        join(seen)
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        for crashing in &mut self.loops {
            crashing.end().await;
        }
        ensure_all_serving(context, &self.nodes).await
    }
}
