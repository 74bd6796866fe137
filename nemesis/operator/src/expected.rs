//! Uses the rollout model to compute the expected outcome of each step in a plan. Two plans with different expected
//! outcomes test different behavior.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use keyquake_nemesis::{PlannedFault, Target};
use keyquake_rollout::{Call, KekFile, Model, Outcome, Send, Setup, SidecarPath, Step, Tamper};

use crate::generate::InitialCluster;
use crate::request::{CallRequest, Member, Roll};
use crate::steps::{MEMBER, ROLL, TRANSFER, transferred_group};

/// Returns each kind of step with its expected outcome, such as `start: refused ErrKEKMismatch`. The encryption phase
/// is appended unless the step is rejected. Faults between the steps are ignored, so the outcomes of a real run can
/// differ.
pub fn expected_outcomes(
    schedule: &[PlannedFault],
    beginning: &InitialCluster,
) -> BTreeSet<String> {
    let mut walk = Walk {
        model: beginning.model(),
        leader: 0,
    };
    let mut all = BTreeSet::new();
    for planned in schedule {
        for step in walk.steps(planned, beginning) {
            all.extend(outcomes(&walk.model, &step));
            walk.model.assume(&step);
        }
    }
    all
}

/// Returns the expected outcomes of a step and of the members that it affects, or an empty list if any outcome is
/// allowed. The labels are deliberately coarse, so that a campaign can test each of them many times.
pub(crate) fn outcomes(model: &Model, step: &Step) -> Vec<String> {
    let expected = model.expect(step);
    let outcome = expected.outcomes.first();
    let Some((name, outcome)) = name(model, step).zip(outcome) else {
        return Vec::new();
    };
    let phase = match () {
        () if model.raft_cutover() => "raft",
        () if model.storage_cutover() => "storage",
        () if model.is_bootstrapped() => "keys",
        () => "off",
    };
    let how = match (step, outcome) {
        (_, Outcome::Refused(_) | Outcome::Halts(_)) => String::new(),
        (Step::Call { send, .. }, _) if *send != Send::Once => format!(" {send}"),
        _ => format!(", encryption {phase}"),
    };
    let mut all = vec![format!("{name}: {outcome}{how}")];
    for outcomes in expected.consequences(outcome).members.values() {
        let ends = outcomes.first().filter(|one| **one != Outcome::Serves);
        all.extend(ends.map(|end| format!("{name}: a member {end}")));
    }
    all
}

/// Returns the label of a step, or `None` if the step has no expected outcome.
fn name(model: &Model, step: &Step) -> Option<String> {
    Some(match step {
        Step::Call { call, at, .. } => match missing_setting(&model.setup(*at)?) {
            Some(setting) if *call == Call::Bootstrap => format!("{call} without {setting}"),
            _ => call.to_string(),
        },
        Step::Member { change, .. } => change.to_string(),
        Step::Start {
            node,
            setup,
            tampers,
            ..
        } => {
            let before = model.setup(*node)?;
            let how = match setup.release.cmp(&before.release) {
                _ if setup.rotate_on_startup && !before.rotate_on_startup => {
                    vec!["with rotate-on-startup".to_owned()]
                }
                Ordering::Less => vec!["on an earlier release".to_owned()],
                Ordering::Greater => vec!["on a later release".to_owned()],
                Ordering::Equal => tampers.iter().map(Tamper::to_string).collect(),
            };
            format!("start {}", how.join(" ")).trim_end().to_owned()
        }
        _ => return None,
    })
}

/// Names the encryption setting that a node is missing, if it has the other two.
fn missing_setting(setup: &Setup) -> Option<&'static str> {
    let has_kek = setup.kek != KekFile::Absent;
    match (setup.enabled, has_kek, setup.sidecar != SidecarPath::Off) {
        (false, true, true) => Some("the flag"),
        (true, false, true) => Some("a KEK"),
        (true, true, false) => Some("a sidecar path"),
        _ => None,
    }
}

struct Walk {
    model: Model,
    leader: u16,
}

impl Walk {
    /// Converts a plan entry into steps of the rollout model. The result is empty for a fault, and for an entry with a
    /// release that the model does not know.
    fn steps(&mut self, planned: &PlannedFault, beginning: &InitialCluster) -> Vec<Step> {
        let nodes = match &planned.target {
            Target::All => self.model.members(),
            target => target.named(),
        };
        if let Some(request) = CallRequest::of(planned) {
            return vec![self.call(&request, &planned.target)];
        }
        if planned.kind == &TRANSFER && transferred_group(planned) == 1 {
            self.leader = nodes.first().copied().unwrap_or(self.leader);
            return Vec::new();
        }
        let Some(roll) = Roll::of(planned) else {
            return Vec::new();
        };
        let setup = |node: u16| self.setup(node, &roll);
        if planned.kind == &ROLL {
            let start = |&node: &u16| {
                Some(Step::Start {
                    node,
                    setup: setup(node)?,
                    tampers: roll.tampers.clone(),
                    cloned: None,
                    was_serving: self.model.is_up(node),
                })
            };
            return nodes.iter().filter_map(start).collect();
        }
        debug_assert_eq!(
            planned.kind, &MEMBER,
            "only `roll` and `member` start nodes"
        );
        let change = Member::of(planned).zip(nodes.first());
        let change = change.and_then(|(member, &node)| {
            Some(Step::Member {
                change: member.change,
                node,
                setup: setup(node)?,
                collides: beginning.collides && usize::from(node) == beginning.setups.len(),
                disturbed: false,
            })
        });
        change.into_iter().collect()
    }

    fn setup(&self, node: u16, roll: &Roll) -> Option<Setup> {
        let mut setup = self.model.setup(node)?;
        if let Some(release) = &roll.release {
            setup.release = release.parse().ok()?;
        }
        Some(setup.changed(&roll.flags))
    }

    fn call(&self, request: &CallRequest, target: &Target) -> Step {
        let voters = self.model.voters();
        let up = |node: &&u16| self.model.is_up(**node);
        let is_up = voters.contains(&self.leader) && self.model.is_up(self.leader);
        let leader = is_up
            .then_some(self.leader)
            .or_else(|| voters.iter().find(up).copied());
        let at = match target {
            Target::Nodes(nodes) => nodes.first().copied(),
            Target::Follower => voters.iter().copied().find(|node| Some(*node) != leader),
            _ => leader,
        };
        let mut step = Step::call(request.call, at.unwrap_or_default());
        if let Step::Call {
            leads,
            send,
            epoch,
            mistake,
            ..
        } = &mut step
        {
            *leads = at == leader;
            (*send, *epoch, *mistake) = (request.send, request.epoch, request.mistake);
        }
        step
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use keyquake_rollout::Release;

    use super::*;
    use crate::plan_tests::parse;

    #[test]
    fn predicts_halt_without_keys_and_refusal_on_damaged_sidecar() {
        let schedule = parse(
            "faults = [\n\
               { at = \"1s\", fault = \"transfer\", target = \"n2\" },\n\
               { at = \"2s\", fault = \"admin\", call = \"bootstrap\" },\n\
               { at = \"4s\", fault = \"roll\", target = \"n1\", release = \"6f\", encryption = \"on\" },\n\
               { at = \"6s\", fault = \"roll\", target = \"n2\", tamper = [\"sidecar-corrupt\"] },\n\
             ]\n",
        );
        let beginning = InitialCluster {
            setups: vec![
                Setup::bare(Release::R6A),
                Setup::full(Release::R6D),
                Setup::full(Release::R6D),
            ],
            spares: 0,
            collides: false,
            calls: Vec::new(),
            releases: Release::ALL.to_vec(),
            replaces_since: Release::R5D,
            refuses_downgrades: true,
            snapshot_every: None,
            snapshot_within: None,
            tests_guards: false,
            filter: None,
            without: Vec::new(),
            tried: BTreeMap::new(),
        };
        let outcomes = expected_outcomes(&schedule.unwrap(), &beginning);
        let outcomes: Vec<_> = outcomes.iter().map(String::as_str).collect();
        let expected = [
            "bootstrap: a member halts ErrKEKNotConfigured",
            "bootstrap: accepted, encryption off",
            "start on a later release: serves, encryption keys",
            "start sidecar-corrupt: refused",
        ];
        assert_eq!(outcomes, expected);
    }
}
