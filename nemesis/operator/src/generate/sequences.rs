//! Generates step sequences that rarely occur by chance, such as rejoining members and restoring old files. The seed
//! selects the one sequence that the generator tries to add to a schedule.

use keyquake_rollout::{KekFile, MemberChange, Outcome, Setup, Step, Tamper};

use super::predict::{PredictedResult, after, all_up, predict, start_step};
use super::step_kind::Kind;
use super::{START, ScheduleBuilder, entry, repair_time};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sequence {
    /// A spare is removed from the cluster and rejoins it.
    Return,
    /// A spare joins as a learner and is promoted, and then another member is removed. The removed member is added
    /// back, because clients still send requests to it.
    Replacement,
    /// A member is downgraded to a release that does not support the cluster's encryption phase, refuses to start, and
    /// returns to its previous release.
    Downgrade,
    /// A member is restarted with an old copy of its sidecar, and keys are rotated while it is down.
    OlderSidecar,
}

const ALL: [Sequence; 4] = [
    Sequence::Return,
    Sequence::Replacement,
    Sequence::Downgrade,
    Sequence::OlderSidecar,
];

impl Sequence {
    /// Selects a sequence from the sum of the seed's three lowest base-4 digits. Each of those digits alone already
    /// selects another property of the plan, so using the sum avoids a correlation with any of them.
    pub(super) fn of(seed: u64) -> Self {
        let digits = [seed % 4, seed / 4 % 4, seed / 16 % 4];
        ALL[(digits.iter().sum::<u64>() % 4) as usize]
    }
}

impl ScheduleBuilder<'_> {
    /// Adds the steps of the seed's sequence. Returns false, and adds nothing, unless all of them are possible now.
    pub(super) fn sequence(&mut self) -> bool {
        let Some(sequence) = self.aim.filter(|_| all_up(&self.model)) else {
            return false;
        };
        let before = self.clone();
        self.end = self.end.saturating_sub(self.time_for_missing());
        let is_taken = match sequence {
            Sequence::Return => self.spare_returns(),
            Sequence::Replacement => self.member_is_replaced(),
            Sequence::Downgrade => self.downgrade_is_refused(),
            Sequence::OlderSidecar => self.sidecar_misses_rotation(),
        };
        if !is_taken {
            *self = before;
            return false;
        }
        self.end = before.end;
        self.aim = None;
        true
    }

    fn spare_returns(&mut self) -> bool {
        let spare = self.born;
        let is_member = self.model.members().contains(&spare);
        if !(is_member || self.change(MemberChange::AddVoter, spare))
            || !self.change(MemberChange::Remove, spare)
        {
            return false;
        }
        // Without keys there is nothing to rotate.
        self.rotates();
        self.change(MemberChange::AddLearner, spare)
    }

    fn member_is_replaced(&mut self) -> bool {
        let spare = self.born;
        let mut replaced: Vec<u16> = (0..self.born).collect();
        replaced.retain(|node| self.may_tamper(*node, &[Tamper::DataWiped]));
        let Some(replaced) = self.rng.one_of(&mut replaced) else {
            return false;
        };
        let is_member = self.model.members().contains(&spare);
        (is_member || self.change(MemberChange::AddLearner, spare))
            && (self.model.voters().contains(&spare) || self.change(MemberChange::Promote, spare))
            && self.change(MemberChange::Remove, replaced)
            && self.change(MemberChange::AddLearner, replaced)
    }

    fn downgrade_is_refused(&mut self) -> bool {
        let node = self.rng.one_of(&mut self.model.voters());
        let setup = node.and_then(|node| Some((node, self.model.setup(node)?)));
        let Some((node, setup)) = setup.filter(|_| self.beginning.refuses_downgrades) else {
            return false;
        };
        let releases = self.beginning.releases.iter().copied();
        let earlier = releases.filter(|release| *release < setup.release);
        let start = |release| start_step(&self.model, node, Setup { release, ..setup });
        let mut starts: Vec<Step> = earlier.map(start).collect();
        starts.retain(|step| self.is_below_cutover(step));
        let has_quorum = self.model.voters().len() > 2 && !setup.rotate_on_startup;
        let Some(step) = self.rng.one_of(&mut starts).filter(|_| has_quorum) else {
            return false;
        };
        let entry = entry::step(self.at, &self.model, &step);
        let Some((entry, next)) = entry.zip(after(&self.model, &step)) else {
            return false;
        };
        if self.at + START + repair_time(&next) > self.end {
            return false;
        }
        self.put(entry, START);
        self.model = next;
        self.rotates();
        self.starts(node, setup, &[], PredictedResult::Done)
    }

    /// Checks whether a step starts a node on a release that predates the cluster's encryption phase. The model allows
    /// any outcome in that case, but it also names the error that the node reports if it refuses to start.
    fn is_below_cutover(&self, step: &Step) -> bool {
        let outcomes = self.model.expect(step).outcomes;
        let has_name = |outcome: &Outcome| matches!(outcome, Outcome::Refused(Some(_)));
        outcomes.first() == Some(&Outcome::Any) && outcomes.iter().any(has_name)
    }

    fn sidecar_misses_rotation(&mut self) -> bool {
        let older = [Tamper::SidecarOlder];
        let mut nodes: Vec<u16> = (0..self.born).collect();
        nodes.retain(|node| self.may_tamper(*node, &older));
        let node = self.rng.one_of(&mut nodes);
        let setup = node.and_then(|node| Some((node, self.model.setup(node)?)));
        let Some((node, setup)) = setup else {
            return false;
        };
        if !self.take(Kind::Save, &Step::Copy { node }, &[]) {
            return false;
        }
        if self.rng.once_in(2) {
            // The node must refuse to start, because it has applied the first rotation and the older sidecar lacks that
            // key. The second rotation happens while the node is down.
            return self.rotates()
                && self.starts(node, setup, &older, PredictedResult::Refused)
                && self.rotates()
                && self.starts(node, setup, &[Tamper::Undone], PredictedResult::Done);
        }
        // Keep the node down during the rotation by starting it with the wrong KEK. The older sidecar then has the keys
        // of every entry that the node has applied, so the node must accept it and start.
        let foreign = Setup {
            kek: KekFile::Foreign,
            ..setup
        };
        self.starts(node, foreign, &[], PredictedResult::Refused)
            && self.rotates()
            && self.starts(node, setup, &older, PredictedResult::Done)
    }

    /// Adds a membership change, if it is certain to be accepted.
    fn change(&mut self, change: MemberChange, node: u16) -> bool {
        let mut steps = self.candidates(&[]);
        steps.retain(|step| match step {
            Step::Member {
                change: of,
                node: at,
                ..
            } => {
                (*of, *at) == (change, node)
                    && predict(&self.model, step) == Some(PredictedResult::Done)
            }
            _ => false,
        });
        while let Some(step) = self.rng.one_of(&mut steps) {
            if self.take(Kind::Join, &step, &[]) {
                return true;
            }
        }
        false
    }

    /// Adds a step that starts a node, provided that the model predicts the result `end` with certainty.
    pub(super) fn starts(
        &mut self,
        node: u16,
        setup: Setup,
        changes: &[Tamper],
        end: PredictedResult,
    ) -> bool {
        let mut step = start_step(&self.model, node, setup);
        if let Step::Start { tampers, .. } = &mut step {
            *tampers = changes.to_vec();
        }
        predict(&self.model, &step) == Some(end) && self.take(Kind::Restart, &step, &[])
    }

    /// Adds a key rotation, if there is a key to rotate.
    fn rotates(&mut self) -> bool {
        self.step_of(&[Kind::Rotation], &[])
    }
}
