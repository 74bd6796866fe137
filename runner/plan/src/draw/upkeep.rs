//! An operator's steps on a store that a file describes: its tasks, changes of its members, and its next key. They come
//! one at a time, each between two faults.

use std::time::Duration;

use anyhow::ensure;
use keyquake_nemesis::{Dice, PlannedFault, Target};
use keyquake_operator::{
    MEMBER, Maintenance, Member, MemberChange, ROTATE_KEY, Roll, TASK, planned,
};
use toml::Table;

use super::operator::spares;
use crate::untried::OPERATOR;
use crate::{ClusterPlan, Encryption};

const FIRST: Duration = Duration::from_secs(2);
/// The time of a step: a member is replaced in it if the machine is quiet.
const TAKES: Duration = Duration::from_secs(7);
/// Between a fault and the next step.
const CALM: Duration = Duration::from_secs(2);
const KEY: [u8; 32] = *b"upkeep of a store by its file   ";

/// The steps that the store of a cluster has.
pub struct Upkeep {
    nodes: u16,
    /// The node that is added and removed in turn; `None` if the store can't do that.
    spare: Option<u16>,
    replaces: bool,
    tasks: Vec<String>,
    has_keys: bool,
}

impl Upkeep {
    /// # Errors
    /// If the store has no step at all.
    pub fn of(cluster: &ClusterPlan, store: &dyn Maintenance) -> anyhow::Result<Upkeep> {
        let has = |change| {
            store
                .membership()
                .is_some_and(|members| members.has(change))
        };
        let can_remove = has(MemberChange::Remove) && has(MemberChange::AddVoter);
        let upkeep = Upkeep {
            nodes: cluster.nodes,
            spare: (can_remove && spares(cluster.nodes) > 0).then_some(cluster.nodes),
            // Two members are no majority without the third.
            replaces: can_remove && cluster.nodes > 2,
            tasks: store.tasks().into_iter().map(str::to_owned).collect(),
            has_keys: store.has_keys() && cluster.encryption != Encryption::Off,
        };
        ensure!(
            can_remove || upkeep.has_keys || !upkeep.tasks.is_empty(),
            "{} has no steps: the file that describes it has neither [tasks] nor [members]; leave `{OPERATOR}` out",
            cluster.system
        );
        Ok(upkeep)
    }

    pub fn spares(&self) -> u16 {
        u16::from(self.spare.is_some())
    }

    /// Draws steps, and puts each before one of the faults. Faults without time are left out.
    pub fn between(
        &self,
        faults: Vec<PlannedFault>,
        time: Duration,
        seed: u64,
    ) -> Vec<PlannedFault> {
        let mut dice = Dice::new(KEY, seed);
        let mut faults = faults.into_iter();
        let (mut schedule, mut at, mut is_added) = (Vec::new(), FIRST, false);
        while at + TAKES <= time {
            let step = self.step(&mut dice, &mut is_added);
            schedule.push(PlannedFault { at, ..step });
            at += TAKES;
            let Some(fault) = faults.next().filter(|fault| at + fault.hold <= time) else {
                continue;
            };
            let hold = fault.hold;
            schedule.push(PlannedFault { at, ..fault });
            at += hold + CALM;
        }
        schedule
    }

    fn step(&self, dice: &mut Dice, is_added: &mut bool) -> PlannedFault {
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
            let change = match is_added {
                true => MemberChange::Remove,
                false => MemberChange::AddVoter,
            };
            steps.push(member(spare, change));
        }
        let node = dice.below(self.nodes.into()) as u16;
        if self.replaces {
            steps.push(member(node, MemberChange::Replace));
        }
        steps.extend(self.tasks.iter().map(|task| {
            let says = Table::from_iter([("name".to_owned(), task.as_str().into())]);
            planned(0, &TASK, Target::Nodes(vec![node]), &says)
        }));
        if self.has_keys {
            steps.push(PlannedFault::held(0, 0, &ROTATE_KEY, Target::All));
        }
        let drawn = steps.swap_remove(dice.below(steps.len() as u64) as usize);
        *is_added ^= self.spare.is_some() && drawn.target.named() == [self.nodes];
        drawn
    }
}

#[cfg(test)]
mod tests {
    use crate::Plan;
    use keyquake_nemesis::KILL;

    use super::*;

    fn upkeep(system: &str) -> anyhow::Result<Upkeep> {
        let text = format!(
            "format = 1\nseed = 1\ntime = \"9s\"\n[cluster]\nsystem = \"{system}\"\nnodes = 3\n\
             [[workloads]]\nname = \"register\"\n"
        );
        let cluster = Plan::parse(&text).unwrap().cluster;
        let store = keyquake_systems::system(cluster.system).maintenance(&[]);
        Upkeep::of(&cluster, &*store.unwrap())
    }

    #[test]
    fn a_node_is_added_before_it_is_removed_and_steps_stand_between_faults() {
        let upkeep = upkeep("etcd").unwrap();
        assert_eq!(upkeep.spares(), 1);
        let mut drawn = std::collections::BTreeSet::new();
        for seed in 0..60 {
            let kill = PlannedFault::held(0, 1_500, &KILL, Target::Leader);
            let schedule = upkeep.between(vec![kill; 3], Duration::from_secs(60), seed);
            let mut is_member = false;
            for step in &schedule {
                let change = Member::of(step).map(|member| member.change);
                if step.target.named() == [3] {
                    assert_eq!(change == Some(MemberChange::Remove), is_member);
                    is_member = !is_member;
                }
                drawn.insert(step.title());
            }
            let kinds: Vec<bool> = schedule.iter().map(|one| one.kind.step).collect();
            assert_eq!(kinds[..6], [true, false, true, false, true, false]);
        }
        assert!(drawn.len() >= 6, "{drawn:?}");
    }

    #[test]
    fn a_store_without_steps_is_named() {
        let error = upkeep("redis").err().unwrap().to_string();
        assert!(error.starts_with("redis has no steps"), "{error}");
    }
}
