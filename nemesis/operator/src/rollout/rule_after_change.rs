//! Re-evaluates a call against the state of the cluster after the call. While the call is in flight, the leader may
//! change and an unreachable member may become reachable again.

use std::time::{Duration, Instant};

use keyquake_nemesis::HEAL_WITHIN;
use keyquake_rollout::{Outcome, Step};

use super::{Expect, Rollout, StepRule};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Rollout {
    /// Returns whether the model would conclude from this outcome that an earlier call, whose response was lost, was
    /// committed. That is wrong if the outcome is instead due to a member that returned during this call.
    pub(crate) fn may_mislead(&self, step: &Step, outcome: &Outcome) -> bool {
        matches!(outcome, Outcome::Accepted | Outcome::Indeterminate)
            && self
                .state()
                .model
                .as_ref()
                .is_some_and(|model| model.rules_out_a_state(step, outcome))
    }

    /// Waits until the model knows the outcome of each member's start. A starting member may already respond to the
    /// leader, but the model counts it as down until it serves clients.
    pub(crate) async fn wait_for_starts(&self, is_running: impl Fn(u16) -> bool) {
        let has_starting_member = || {
            self.state().model.as_ref().is_some_and(|model| {
                let mut members = model.members().into_iter();
                members.any(|node| !model.is_up(node) && is_running(node))
            })
        };
        let deadline = Instant::now() + HEAL_WITHIN;
        while has_starting_member() && Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Recomputes the allowed outcomes of a call from the current state of the cluster. Returns `None` if they do not
    /// include the observed outcome.
    ///
    /// `leader` is the current leader. `named` is set if the plan sent the call to a specific node instead of the
    /// leader. `away` returns the members that were unreachable from a node both before and after the call.
    pub(crate) fn rule_after_change(
        &self,
        step: &Step,
        plan: &Expect,
        outcome: &Outcome,
        (leader, named): (Option<u16>, bool),
        away: impl Fn(u16) -> Vec<u16>,
    ) -> Option<(StepRule, Step)> {
        let mut now = step.clone();
        let Step::Call {
            at,
            leads,
            unreachable,
            ..
        } = &mut now
        else {
            return None;
        };
        if named {
            *leads |= leader == Some(*at)
        } else {
            *at = leader.unwrap_or(*at)
        }
        let before = std::mem::replace(unreachable, away(*at));
        // The plan's `expect` assumes that the planned faults are still active. If a member became reachable again
        // during the call, ignore `expect` and use only the model.
        let has_healed = before.iter().any(|node| !unreachable.contains(node));
        let plan = if has_healed { &Expect::default() } else { plan };
        // Query the model even if the leader and the unreachable members are unchanged, because a node may have been
        // started during the call.
        let rule = self.rule(&now, plan)?;
        rule.allows(outcome).then_some((rule, now))
    }
}

#[cfg(test)]
mod tests {
    use keyquake_rollout::{Call, Observation, Release, Setup};

    use super::*;

    const OLD: Setup = Setup::bare(Release::R6A);
    const NEW: Setup = Setup::full(Release::R6F);

    fn call(call: Call, at: u16, unreachable: Vec<u16>) -> Step {
        let mut step = Step::call(call, at);
        if let Step::Call {
            unreachable: away, ..
        } = &mut step
        {
            *away = unreachable;
        }
        step
    }

    /// Checks whether the change in the cluster explains the outcome.
    fn explained(
        rollout: &Rollout,
        step: &Step,
        outcome: &Outcome,
        leader: Option<u16>,
        away: &[u16],
    ) -> bool {
        let plan = Expect::default();
        let before = rollout.rule(step, &plan).unwrap();
        assert!(!before.allows(outcome), "{before:?}");
        let leader = (leader, false);
        let after = rollout.rule_after_change(step, &plan, outcome, leader, |_| away.to_vec());
        after.is_some()
    }

    #[test]
    fn call_is_checked_against_the_new_leader() {
        let rollout = Rollout::modelled(&[NEW, OLD, NEW], 0, &[]);
        let refused = Outcome::Refused(Some("proposer-not-configured".to_owned()));
        let step = call(Call::Bootstrap, 0, vec![]);
        assert!(explained(&rollout, &step, &refused, Some(1), &[]));
        assert!(!explained(&rollout, &step, &refused, Some(0), &[]));
        assert!(!explained(&rollout, &step, &refused, Some(2), &[]));
        assert!(!explained(&rollout, &step, &refused, None, &[]));
    }

    #[test]
    fn named_node_may_have_become_leader() {
        let rollout = Rollout::modelled(&[NEW; 3], 0, &[]);
        let mut step = call(Call::Bootstrap, 1, vec![]);
        if let Step::Call { leads, .. } = &mut step {
            *leads = false;
        }
        let is_explained = |leader| {
            let plan = Expect::default();
            let accepted = Outcome::Accepted;
            let now =
                rollout.rule_after_change(&step, &plan, &accepted, (leader, true), |_| vec![]);
            now.is_some()
        };
        assert!(is_explained(Some(1)));
        assert!(!is_explained(Some(2)) && !is_explained(None));
    }

    #[test]
    fn recovered_member_counts_as_reachable() {
        let rollout = Rollout::modelled(&[NEW; 3], 0, &[Call::Bootstrap]);
        let step = call(Call::EnableStorageEnvelope, 0, vec![2]);
        assert!(explained(&rollout, &step, &Outcome::Accepted, None, &[]));
        assert!(!explained(&rollout, &step, &Outcome::Accepted, None, &[2]));
    }

    #[test]
    fn acceptance_with_a_member_away_does_not_prove_an_earlier_commit() {
        let rollout = Rollout::modelled(&[NEW; 3], 0, &[Call::Bootstrap]);
        let cutover = |away| call(Call::EnableStorageEnvelope, 0, away);
        let mut lost = cutover(vec![]);
        if let Step::Call { disturbed, .. } = &mut lost {
            *disturbed = true;
        }
        rollout.observe(
            &lost,
            &Observation {
                outcome: Outcome::Indeterminate,
                members: Default::default(),
            },
        );
        assert!(
            rollout
                .rule(&cutover(vec![2]), &Expect::default())
                .unwrap()
                .allows(&Outcome::Accepted)
        );
        assert!(rollout.may_mislead(&cutover(vec![2]), &Outcome::Accepted));
        assert!(!rollout.may_mislead(&cutover(vec![]), &Outcome::Accepted));
    }

    #[test]
    fn plan_expectation_is_ignored_if_fault_healed_during_call() {
        let rollout = Rollout::modelled(&[NEW; 3], 0, &[Call::Bootstrap]);
        let step = call(Call::EnableStorageEnvelope, 0, vec![2]);
        let refused = Outcome::Refused(Some("member-unreachable".to_owned()));
        let plan = Expect {
            outcomes: vec![refused],
            ..Expect::default()
        };
        let is_explained = |away: &[u16]| {
            let leader = (Some(0), false);
            rollout
                .rule_after_change(&step, &plan, &Outcome::Accepted, leader, |_| away.to_vec())
                .is_some()
        };
        assert!(is_explained(&[]));
        assert!(!is_explained(&[2]));
    }

    #[tokio::test]
    async fn starting_member_counts_as_reachable() {
        let rollout = Rollout::modelled(&[NEW; 3], 0, &[Call::Bootstrap]);
        let seen = |outcome| Observation {
            outcome,
            members: Default::default(),
        };
        rollout.observe(&Step::Down { node: 2 }, &seen(Outcome::Accepted));
        let (step, plan) = (
            call(Call::EnableStorageEnvelope, 0, vec![]),
            Expect::default(),
        );
        let accepted = Outcome::Accepted;
        assert!(!rollout.rule(&step, &plan).unwrap().allows(&accepted));
        let explains = || {
            let leader = (Some(0), false);
            let now = rollout.rule_after_change(&step, &plan, &accepted, leader, |_| vec![]);
            now.is_some()
        };
        rollout.wait_for_starts(|node| node != 2).await;
        assert!(!explains());
        let start = Step::Start {
            node: 2,
            setup: NEW,
            tampers: vec![],
            cloned: None,
            was_serving: true,
        };
        let call = async {
            rollout.wait_for_starts(|_| true).await;
            assert!(explains());
        };
        let start = async {
            tokio::time::sleep(3 * POLL_INTERVAL).await;
            rollout.observe(&start, &seen(Outcome::Serves));
        };
        tokio::join!(call, start);
    }
}
