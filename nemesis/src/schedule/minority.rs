//! Limits `file-damage` to a strict minority of the nodes. Damage is permanent, so the limit applies to the whole
//! schedule.

use std::collections::BTreeSet;

use crate::faults::FILE_DAMAGE;
use crate::planned::PlannedFault;
use crate::target::Target;

/// Returns how many nodes of a cluster may be damaged.
fn limit(nodes: u16) -> usize {
    usize::from(nodes.saturating_sub(1) / 2)
}

/// Counts the damaged nodes while a schedule is validated from start to end.
#[derive(Default)]
pub(crate) struct DamagedNodes {
    named: BTreeSet<u16>,
    /// The number of entries that target a role. Each of them may hit a different node.
    roles: usize,
    has_step: bool,
}

impl DamagedNodes {
    /// Advances to the next entry. Rejects it if the undamaged nodes might no longer be a majority.
    pub(crate) fn next(&mut self, planned: &PlannedFault, nodes: u16) -> Result<(), String> {
        self.has_step |= planned.kind.step;
        if planned.kind == &FILE_DAMAGE {
            let named = planned.target.named();
            self.roles += usize::from(named.is_empty());
            self.named.extend(named);
        }
        let (damaged, allowed) = (self.named.len() + self.roles, limit(nodes));
        if damaged > allowed {
            return Err(format!(
                "`{FILE_DAMAGE}` may affect {damaged} nodes in this run, but at most {allowed} of {nodes} may be \
                 damaged; name the same node each time, because each use of a role such as \"leader\" counts as \
                 a different node"
            ));
        }
        if damaged > 0 && self.has_step {
            return Err(format!(
                "`{FILE_DAMAGE}` can't be combined with operator steps, which may change the membership and expect \
                 every node to serve; use separate plans"
            ));
        }
        Ok(())
    }
}

/// Changes the targets in a schedule so that `file-damage` affects only a minority of the nodes. The schedule must have
/// no steps, and `nodes` must be at least 3. A schedule without `file-damage` is not changed.
///
/// A damaged node may stay down, and a fault on its process would then have no effect. Later faults that would hit such
/// a node are therefore redirected to the leader.
pub fn confine_damage(schedule: &mut [PlannedFault], nodes: u16) {
    let mut damaged: Vec<u16> = Vec::new();
    for planned in schedule {
        let (kind, named) = (planned.kind, planned.target.named());
        if kind == &FILE_DAMAGE {
            let mut node = named.first().copied().unwrap_or_default();
            if !damaged.contains(&node) {
                if damaged.len() < limit(nodes) {
                    damaged.push(node);
                } else {
                    node = damaged.last().copied().unwrap_or(node);
                }
            }
            planned.target = Target::Nodes(vec![node]);
        } else if !kind.needs_links && (kind.targets.fits)(&Target::Leader) {
            let hits = |node: &u16| planned.target == Target::All || named.contains(node);
            if damaged.iter().any(hits) {
                planned.target = Target::Leader;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::KILL;
    use crate::kind::FaultKind;

    fn damage(target: Target) -> PlannedFault {
        PlannedFault::held(0, 500, &FILE_DAMAGE, target)
    }

    fn on(node: u16) -> Target {
        Target::Nodes(vec![node])
    }

    fn check(schedule: &[PlannedFault], nodes: u16) -> Result<(), String> {
        let mut damaged = DamagedNodes::default();
        let mut entries = schedule.iter();
        entries.try_for_each(|planned| damaged.next(planned, nodes))
    }

    #[test]
    fn only_a_strict_minority_may_be_damaged() {
        assert!(check(&[on(1), on(1)].map(damage), 3).is_ok());
        assert!(check(&[damage(Target::Leader)], 3).is_ok());
        assert!(check(&[damage(on(0))], 2).is_err());
        for targets in [[on(0), on(1)], [Target::Leader, Target::Leader]] {
            let schedule = targets.map(damage);
            assert!(check(&schedule, 4).is_err());
            assert!(check(&schedule, 5).is_ok());
        }
    }

    #[test]
    fn rejects_steps_in_either_order() {
        static STEP: FaultKind = FaultKind::STEP;
        let mut schedule = [damage(on(0)), PlannedFault::held(0, 0, &STEP, on(1))];
        assert!(check(&schedule, 3).is_err());
        schedule.reverse();
        assert!(check(&schedule, 3).is_err());
    }

    #[test]
    fn retargets_damage_and_later_faults() {
        let kill = |target| PlannedFault::held(0, 500, &KILL, target);
        let mut schedule = [
            kill(on(1)),
            damage(on(1)),
            damage(on(2)),
            kill(on(1)),
            kill(on(2)),
        ];
        confine_damage(&mut schedule, 3);
        assert_eq!(
            schedule.map(|planned| planned.target),
            [on(1), on(1), on(1), Target::Leader, on(2)]
        );
    }
}
