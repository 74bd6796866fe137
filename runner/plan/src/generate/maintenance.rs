//! Generates operator steps for a store defined by a store file: tasks, membership changes and key rotations. The
//! steps alternate with faults and never overlap.

use std::time::Duration;

use anyhow::ensure;
use keyquake_nemesis::{PlannedFault, SeededRng, Target};
use keyquake_operator::{
    KeyRotation, KeyStep, MEMBER, Member, MemberChange, ROTATE_KEY, Roll, SupportedSteps, TASK,
    planned,
};
use toml::Table;

use super::operator::spares;
use crate::untried::OPERATOR;
use crate::{ClusterPlan, Encryption};

const FIRST: Duration = Duration::from_secs(2);
/// The time reserved for a step. It is enough to replace a member on an idle host.
pub const TAKES: Duration = Duration::from_secs(7);
/// The gap between a fault and the next step.
const FAULT_GAP: Duration = Duration::from_secs(2);
const KEY: [u8; 32] = *b"upkeep of a store by its file   ";

/// The steps that a cluster's store supports.
pub struct MaintenanceSteps {
    nodes: u16,
    /// The spare node that is alternately added and removed, or `None` if the store does not support membership
    /// changes.
    spare: Option<u16>,
    replaces: bool,
    tasks: Vec<String>,
    /// Whether the nodes can be started with a wrong key, which is the step of a store that has no other.
    takes_wrong_key: bool,
    /// The step that rotates the key, if the cluster has one.
    pub rotation: Option<PlannedFault>,
}

/// Checks whether a generated step is a single request: a task, or an online key rotation.
pub fn is_task(step: &PlannedFault) -> bool {
    step.kind == &TASK || step.kind == &ROTATE_KEY && step.target == Target::Leader
}

impl MaintenanceSteps {
    /// Determines the steps that the store supports.
    ///
    /// # Errors
    /// The store supports no steps at all.
    pub fn of(cluster: &ClusterPlan, store: &SupportedSteps) -> anyhow::Result<MaintenanceSteps> {
        let can_remove = store.changes_voters();
        let has_keys = store.rotation.is_some() && cluster.encryption != Encryption::Off;
        let rotated = if store.rotation == Some(KeyRotation::Online) {
            Target::Leader
        } else {
            Target::All
        };
        let maintenance_steps = MaintenanceSteps {
            nodes: cluster.nodes,
            spare: (can_remove && spares(cluster.nodes) > 0).then_some(cluster.nodes),
            // With only two members, removing one would leave no majority.
            replaces: can_remove && cluster.nodes > 2,
            tasks: store.tasks.clone(),
            takes_wrong_key: cluster.encryption != Encryption::Off
                && store.key_steps.contains(&KeyStep::WrongKey),
            rotation: has_keys.then(|| PlannedFault::held(0, 0, &ROTATE_KEY, rotated)),
        };
        ensure!(
            can_remove
                || has_keys
                || maintenance_steps.takes_wrong_key
                || !maintenance_steps.tasks.is_empty(),
            "{} has no operator steps, because its store file has neither [tasks] nor [members]; remove \
             `{OPERATOR}` from --faults",
            cluster.system
        );
        Ok(maintenance_steps)
    }

    /// Returns one step for each task on this node, and the key rotation if it is online.
    pub fn tasks(&self, node: u16) -> impl Iterator<Item = PlannedFault> {
        let tasks = self.tasks.iter().map(move |task| {
            let details = Table::from_iter([("name".to_owned(), task.as_str().into())]);
            planned(0, &TASK, Target::Nodes(vec![node]), &details)
        });
        tasks.chain(self.rotation.clone().filter(is_task))
    }

    /// Returns the key rotation if it restarts the nodes.
    pub fn rolling_rotation(&self) -> Option<PlannedFault> {
        self.rotation.clone().filter(|step| !is_task(step))
    }

    pub fn spares(&self) -> u16 {
        u16::from(self.spare.is_some())
    }

    /// Generates steps and inserts one before each fault. Faults that no longer fit in the run are dropped.
    pub fn between(
        &self,
        faults: Vec<PlannedFault>,
        time: Duration,
        seed: u64,
    ) -> Vec<PlannedFault> {
        let mut rng = SeededRng::new(KEY, seed);
        let mut faults = faults.into_iter();
        let (mut schedule, mut at, mut is_added) = (Vec::new(), FIRST, false);
        while at + TAKES <= time {
            let step = self.step(&mut rng, &mut is_added);
            schedule.push(PlannedFault { at, ..step });
            at += TAKES;
            let Some(fault) = faults.next().filter(|fault| at + fault.hold <= time) else {
                continue;
            };
            let hold = fault.hold;
            schedule.push(PlannedFault { at, ..fault });
            at += hold + FAULT_GAP;
        }
        schedule
    }

    /// Picks a step. `is_added` tracks whether the spare is a member.
    pub fn step(&self, rng: &mut SeededRng, is_added: &mut bool) -> PlannedFault {
        let member = |node, change| {
            let roll = Roll::default();
            planned(
                0,
                &MEMBER,
                Target::Nodes(vec![node]),
                &Member { change, roll },
            )
        };
        let mut steps = Vec::new();
        if let Some(spare) = self.spare {
            let change = if *is_added {
                MemberChange::Remove
            } else {
                MemberChange::AddVoter
            };
            steps.push(member(spare, change));
        }
        let node = rng.below(self.nodes.into()) as u16;
        if self.replaces {
            steps.push(member(node, MemberChange::Replace));
        }
        steps.extend(self.tasks(node));
        steps.extend(self.rolling_rotation());
        if steps.is_empty() && self.takes_wrong_key {
            steps.push(KeyStep::WrongKey.entry(node));
        }
        let chosen = steps.swap_remove(rng.below(steps.len() as u64) as usize);
        *is_added ^= self.spare.is_some() && chosen.target.named() == [self.nodes];
        chosen
    }
}

#[cfg(test)]
mod tests {
    use crate::Plan;
    use keyquake_nemesis::KILL;

    use super::*;

    fn maintenance_steps(system: &str) -> anyhow::Result<MaintenanceSteps> {
        let text = format!(
            "format = 1\nseed = 1\ntime = \"9s\"\n[cluster]\nsystem = \"{system}\"\nnodes = 3\n\
             [[workloads]]\nname = \"register\"\n"
        );
        let cluster = Plan::parse(&text).unwrap().cluster;
        let store = keyquake_systems::facts(cluster.system).maintenance;
        MaintenanceSteps::of(&cluster, &store.unwrap())
    }

    #[test]
    fn adds_spare_before_removing_it_and_alternates_steps_with_faults() {
        let maintenance_steps = maintenance_steps("etcd").unwrap();
        assert_eq!(maintenance_steps.spares(), 1);
        let mut generated = std::collections::BTreeSet::new();
        for seed in 0..60 {
            let kill = PlannedFault::held(0, 1_500, &KILL, Target::Leader);
            let schedule = maintenance_steps.between(vec![kill; 3], Duration::from_secs(60), seed);
            let mut is_member = false;
            for step in &schedule {
                let change = Member::of(step).map(|member| member.change);
                if step.target.named() == [3] {
                    assert_eq!(change == Some(MemberChange::Remove), is_member);
                    is_member = !is_member;
                }
                generated.insert(step.title());
            }
            let kinds: Vec<bool> = schedule.iter().map(|one| one.kind.step).collect();
            assert_eq!(kinds[..6], [true, false, true, false, true, false]);
        }
        assert!(generated.len() >= 6, "{generated:?}");
    }

    #[test]
    fn rejects_store_without_steps() {
        let error = maintenance_steps("redis").err().unwrap().to_string();
        assert!(error.starts_with("redis has no operator steps"), "{error}");
    }
}
