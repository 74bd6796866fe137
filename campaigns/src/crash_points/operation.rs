//! Builds the plans of crash-point trials. Each plan runs the operation and crashes a node at one step.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::ValueEnum;
use keyquake_cluster::StepPattern;
use keyquake_invariants::Invariant;
use keyquake_operator::{Release, UNNAMED_RELEASE};
use keyquake_plan::{Plan, RuntimeName};
use keyquake_systems::SystemName;
use toml::Value;

use super::kinds::{ClusterOperation, CrashKind};

/// A disk step number that is too high to be reached. The run that records the operation's disk steps uses it, so that
/// the crash trigger never fires.
const NEVER: u32 = 1_000_000;

/// The time by which a run is extended if its plan has operator steps after the crash.
const FOLLOW_UP_TIME: Duration = Duration::from_secs(3);

/// The additional time for the last client write to reach every disk before an online rotation.
const ONLINE_ROTATION_DELAY: Duration = Duration::from_millis(500);

/// A cluster operation to interrupt, and the plan that prepares the cluster and performs the operation.
pub struct CrashedOperation {
    /// The plan without a crash. Its last entry is the operation.
    plan: Plan,
    pub name: ClusterOperation,
    pub node: String,
    pub crashes: Vec<CrashKind>,
    /// The file system whose behavior a power loss simulates.
    like: Option<String>,
}

impl CrashedOperation {
    /// Prepares an operation. Uses the cluster defined in the plan file `cluster` if one is given, and otherwise three
    /// nodes of `system`.
    pub fn new(
        operation: ClusterOperation,
        node: Option<&str>,
        system: SystemName,
        cluster: Option<&Path>,
        crashes: &[CrashKind],
        like: Option<&str>,
    ) -> anyhow::Result<CrashedOperation> {
        let cluster = cluster
            .map(Plan::read)
            .transpose()?
            .map(|plan| plan.cluster);
        let operation = prefer_task(
            operation,
            cluster.as_ref().map_or(system, |cluster| cluster.system),
        );
        let node = node.unwrap_or(operation.node());
        let text = format!(
            "format = 1\nseed = 1\ntime = \"10s\"\nfaults = [{}]\n\
             [cluster]\nsystem = \"reference\"\nnodes = 3\nspares = 1\n\
             [[workloads]]\nname = \"register\"\nclients = 4\nkeys = 1\nrate = 25\nload = \"pauses\"\n",
            operation.entries(node)
        );
        let mut plan = Plan::parse(&text)?;
        match &cluster {
            Some(cluster) => plan.cluster = cluster.clone(),
            None if keyquake_systems::facts(system).is_built_in => {}
            None => {
                plan.cluster.system = system;
                UNNAMED_RELEASE.clone_into(&mut plan.cluster.release);
            }
        }
        check_known(&operation, plan.cluster.system)?;
        if operation == ClusterOperation::RotateKey
            && keyquake_systems::facts(plan.cluster.system).rotates_online()
        {
            // The rotation syncs the same files as any write, so the probe's writes would shift its disk steps.
            plan.probe = false;
            // So would queued client writes. A single client leaves none, and `require` makes its run conclusive.
            let workload = &mut plan.workloads[0];
            (workload.clients, workload.keys, workload.rate) = (1, 20, 12.0);
            plan.require.push(Invariant::Dur.as_str().to_owned());
            plan.faults[0].at += ONLINE_ROTATION_DELAY;
        } else if operation == ClusterOperation::RotateKey && cluster.is_none() {
            // Use a single node, because peers would otherwise restore any data that the node loses.
            (plan.cluster.nodes, plan.cluster.spares) = (1, 0);
        }
        if cluster.is_none() {
            plan.cluster.nodes = keyquake_systems::facts(system).nearest_size(plan.cluster.nodes);
        }
        operation.prepare(&mut plan.cluster);
        ensure!(
            !operation.is_lifecycle() || plan.cluster.release == Release::R9.as_str(),
            "{operation} needs release 9 of {}; pass --plan with a cluster that has release = \"9\"",
            plan.cluster.system
        );
        let crashed = CrashedOperation {
            plan,
            name: operation,
            node: node.to_owned(),
            crashes: crashes.to_vec(),
            like: like.map(str::to_owned),
        };
        crashed
            .listing()
            .with_context(|| format!("cannot run {}", crashed.name))?;
        Ok(crashed)
    }

    pub fn set_runtime(&mut self, runtime: RuntimeName) {
        self.plan.cluster.runtime = runtime;
    }

    /// Returns the index of the operation among the plan's faults and steps.
    pub fn number(&self) -> usize {
        self.plan.faults.len() - 1
    }

    /// Returns a plan that records all disk steps and does not crash.
    pub fn listing(&self) -> anyhow::Result<Plan> {
        let never = StepPattern {
            file: "*".to_owned(),
            event: None,
            before_folder_sync: false,
            number: NEVER,
        };
        self.with_crash(&never, 0, CrashKind::Kill)
    }

    /// Returns the plan with a crash at `step`. `seed` seeds the choice of which data survives a power loss.
    pub fn with_crash(
        &self,
        step: &StepPattern,
        seed: u32,
        crash: CrashKind,
    ) -> anyhow::Result<Plan> {
        let (node, within) = (&self.node, self.name.within());
        let like = match (&self.like, crash) {
            (Some(like), CrashKind::PowerLoss) => format!(", like = \"{like}\", draw = {seed}"),
            _ => String::new(),
        };
        let event = step.event.map(|event| format!("event = \"{event}\", "));
        let (file, event, number) = (
            Value::from(step.file.as_str()),
            event.unwrap_or_default(),
            step.number,
        );
        // The run that records the operation's disk steps must not include later operator steps, because their disk
        // steps would be recorded too.
        let follow_up = self.name.follow_up().filter(|_| step.number != NEVER);
        let entry = format!(
            "format = 1\nseed = 1\ntime = \"60s\"\n\
             faults = [{{ when = {{ file = {file}, {event}node = \"{node}\", number = {number} }}, within = \"{within}\", \
             for = \"200ms\", fault = \"{crash}\", target = \"{node}\"{like} }}]\n\
             [cluster]\nsystem = \"reference\"\nnodes = {}\n[[workloads]]\nname = \"register\"\n",
            self.plan.all_nodes()
        );
        let mut crash = Plan::parse(&entry)?;
        let mut plan = self.plan.clone();
        plan.faults.append(&mut crash.faults);
        if let Some(entries) = follow_up {
            let text = format!(
                "format = 1\nseed = 1\ntime = \"60s\"\nfaults = [{entries}]\n\
                 [cluster]\nsystem = \"reference\"\nnodes = 3\n[[workloads]]\nname = \"register\"\n"
            );
            plan.faults.extend(Plan::parse(&text)?.faults);
            plan.time += FOLLOW_UP_TIME;
        }
        plan.check()?;
        Ok(plan)
    }
}

/// Returns the store file's task with the same name as a key lifecycle operation, if there is one. Otherwise, returns
/// the operation unchanged.
fn prefer_task(operation: ClusterOperation, system: SystemName) -> ClusterOperation {
    let name = operation.to_string();
    let is_task = keyquake_systems::facts(system).tasks().contains(&name);
    if operation.is_lifecycle() && is_task {
        ClusterOperation::Task(name)
    } else {
        operation
    }
}

/// Rejects a name that is neither a built-in operation nor a task of the store.
fn check_known(operation: &ClusterOperation, system: SystemName) -> anyhow::Result<()> {
    let ClusterOperation::Task(name) = operation else {
        return Ok(());
    };
    let built_in = ClusterOperation::value_variants().iter();
    let mut known: Vec<String> = built_in.map(ToString::to_string).collect();
    known.extend_from_slice(keyquake_systems::facts(system).tasks());
    ensure!(
        known.contains(name),
        "unknown operation `{name}` for {system}; expected one of {}",
        known.join(", ")
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn takes_the_tasks_of_a_store_file() {
        let prepare = |name: &str| {
            let task = ClusterOperation::Task(name.to_owned());
            CrashedOperation::new(task, Some("n2"), "etcd".parse().unwrap(), None, &[], None)
        };
        let plan = prepare("defragment").unwrap().listing().unwrap();
        assert_eq!(plan.faults[0].title(), "task defragment");
        assert_eq!(plan.faults[0].target.named(), [1]);
        let error = prepare("defrag").err().unwrap().to_string();
        assert!(error.contains("add-voter, compact, defragment"), "{error}");
    }

    #[test]
    fn crashed_rewrite_is_followed_by_a_retirement() {
        let prepare = |operation| {
            CrashedOperation::new(operation, None, SystemName::Reference, None, &[], None).unwrap()
        };
        prepare(ClusterOperation::RewrapDeks);
        prepare(ClusterOperation::RetireDek);
        let rewrite = prepare(ClusterOperation::Rewrite);
        let step = StepPattern {
            file: "*".to_owned(),
            event: None,
            before_folder_sync: false,
            number: 1,
        };
        let plan = rewrite.with_crash(&step, 1, CrashKind::Kill).unwrap();
        let calls = Vec::from_iter(
            plan.faults
                .iter()
                .map(|entry| entry.call().unwrap_or("crash")),
        );
        assert_eq!(
            calls,
            [
                "rotate-storage",
                "rewrite",
                "crash",
                "rewrite",
                "retire-dek"
            ]
        );
        assert_eq!((rewrite.number(), &*plan.cluster.release), (1, "9"));
    }

    #[test]
    fn like_applies_only_to_power_loss() {
        let plan = "format = 1\nseed = 1\ntime = \"10s\"\n[cluster]\nsystem = \"reference\"\nnodes = 3\n\
                    [[workloads]]\nname = \"register\"\n";
        let crashed = CrashedOperation {
            plan: Plan::parse(plan).unwrap(),
            name: ClusterOperation::Start,
            node: "n1".to_owned(),
            crashes: Vec::new(),
            like: Some("ext4".to_owned()),
        };
        let step = StepPattern {
            file: "wal/*.jnl".to_owned(),
            event: "synced".parse().ok(),
            before_folder_sync: false,
            number: 3,
        };
        let to_toml = |crash| {
            let plan = crashed.with_crash(&step, 7, crash).unwrap();
            plan.to_toml().unwrap()
        };
        assert!(to_toml(CrashKind::PowerLoss).contains("like = \"ext4\""));
        assert!(!to_toml(CrashKind::Kill).contains("like"));
    }
}
