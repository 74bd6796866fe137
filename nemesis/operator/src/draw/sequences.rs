//! Sequences of steps that random steps alone seldom take: members that come back, and old files. Each seed aims at one of
//! them.

use keyquake_rollout::{KekFile, MemberChange, Outcome, Setup, Step, Tamper};

use super::forecast::{StepEnd, after, all_up, forecast, start_step};
use super::step_kind::Kind;
use super::{START, ScheduleBuilder, entry, repair_time};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sequence {
    /// A spare is removed from the cluster, and joins again.
    Return,
    /// A spare joins as a learner and gets its vote, then another member is removed. That one comes back, too, as clients
    /// talk to it.
    Replacement,
    /// A member is started on a release that does not know a cutover, refuses, and goes on as before.
    Downgrade,
    /// A member gets an older sidecar while a later rotation is still to be applied.
    OlderSidecar,
}

const ALL: [Sequence; 4] = [
    Sequence::Return,
    Sequence::Replacement,
    Sequence::Downgrade,
    Sequence::OlderSidecar,
];

impl Sequence {
    /// The sequence of a seed. The plan's other choices take turns by the same digits of the seed, so the sum of these keeps
    /// the sequence independent of each choice.
    pub(super) fn of(seed: u64) -> Self {
        let digits = [seed % 4, seed / 4 % 4, seed / 16 % 4];
        ALL[(digits.iter().sum::<u64>() % 4) as usize]
    }
}

impl ScheduleBuilder<'_> {
    /// Takes the steps of the sequence that the seed aims at; false if not all of them are possible now.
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
            Sequence::OlderSidecar => self.sidecar_lacks_rotation(),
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
        let Some(replaced) = self.dice.one_of(&mut replaced) else {
            return false;
        };
        let is_member = self.model.members().contains(&spare);
        (is_member || self.change(MemberChange::AddLearner, spare))
            && (self.model.voters().contains(&spare) || self.change(MemberChange::Promote, spare))
            && self.change(MemberChange::Remove, replaced)
            && self.change(MemberChange::AddLearner, replaced)
    }

    fn downgrade_is_refused(&mut self) -> bool {
        let node = self.dice.one_of(&mut self.model.voters());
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
        let Some(step) = self.dice.one_of(&mut starts).filter(|_| has_quorum) else {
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
        self.starts(node, setup, &[], StepEnd::Done)
    }

    /// Whether a start on this release may come to anything, and a guard may refuse it by name.
    fn is_below_cutover(&self, step: &Step) -> bool {
        let outcomes = self.model.expect(step).outcomes;
        let has_name = |outcome: &Outcome| matches!(outcome, Outcome::Refused(Some(_)));
        outcomes.first() == Some(&Outcome::Any) && outcomes.iter().any(has_name)
    }

    fn sidecar_lacks_rotation(&mut self) -> bool {
        let older = [Tamper::SidecarOlder];
        let mut nodes: Vec<u16> = (0..self.born).collect();
        nodes.retain(|node| self.may_tamper(*node, &older));
        let node = self.dice.one_of(&mut nodes);
        let setup = node.and_then(|node| Some((node, self.model.setup(node)?)));
        let Some((node, setup)) = setup else {
            return false;
        };
        if !self.take(Kind::Save, &Step::Copy { node }, &[]) {
            return false;
        }
        if self.dice.once_in(2) {
            // The node has applied the first rotation, which the older sidecar lacks, and not the second one.
            return self.rotates()
                && self.starts(node, setup, &older, StepEnd::Refused)
                && self.rotates()
                && self.starts(node, setup, &[Tamper::Undone], StepEnd::Done);
        }
        // The older sidecar has all that the node has applied. The refused start only keeps the node down.
        let foreign = Setup {
            kek: KekFile::Foreign,
            ..setup
        };
        self.starts(node, foreign, &[], StepEnd::Refused)
            && self.rotates()
            && self.starts(node, setup, &older, StepEnd::Done)
    }

    /// Takes a change of members, if it is surely accepted.
    fn change(&mut self, change: MemberChange, node: u16) -> bool {
        let mut steps = self.candidates(&[]);
        steps.retain(|step| match step {
            Step::Member {
                change: of,
                node: at,
                ..
            } => (*of, *at) == (change, node) && forecast(&self.model, step) == Some(StepEnd::Done),
            _ => false,
        });
        while let Some(step) = self.dice.one_of(&mut steps) {
            if self.take(Kind::Join, &step, &[]) {
                return true;
            }
        }
        false
    }

    /// Takes a start that surely has this end.
    fn starts(&mut self, node: u16, setup: Setup, changes: &[Tamper], end: StepEnd) -> bool {
        let mut step = start_step(&self.model, node, setup);
        if let Step::Start { tampers, .. } = &mut step {
            *tampers = changes.to_vec();
        }
        forecast(&self.model, &step) == Some(end) && self.take(Kind::Restart, &step, &[])
    }

    /// Takes the rotation of a key, if there is one.
    fn rotates(&mut self) -> bool {
        self.step_of(&[Kind::Rotation], &[])
    }
}
