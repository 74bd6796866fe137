//! Generates rolling restarts of all members, or all but one. A rolling restart upgrades the nodes, enables their
//! encryption flags, or downgrades and upgrades them again with a key rotation in between.

use keyquake_nemesis::Target;
use keyquake_rollout::{Model, Release, Setup, Switch};

use super::predict::{PredictedResult, after, predict, start_step};
use super::step_kind::Kind;
use super::{CALL, GAP, START, ScheduleBuilder, entry};

/// A rolling upgrade picks its target release from the next `AHEAD` releases.
const AHEAD: usize = 3;
/// One in this many rolling upgrades skips a node.
const SKIP_NODE_ODDS: u64 = 2;

impl ScheduleBuilder<'_> {
    /// Adds a rolling upgrade of the members. Returns false if there is no later release or not enough time.
    pub(super) fn roll_all(&mut self) -> bool {
        let members = self.model.members();
        let duration_ms = START * members.len() as u64;
        if self.at + duration_ms > self.end {
            return false;
        }
        let Some(release) = self.next_release(&members) else {
            return false;
        };
        let encryption = match release {
            Release::R5D | Release::R6A => None,
            _ if self.rng.once_in(4) => None,
            _ => Some(Switch::On),
        };
        let forgets = self.rng.once_in(SKIP_NODE_ODDS) && members.len() > 2;
        // Skip the node with the oldest release, as if the operator kept overlooking the same node.
        let oldest = |node: &u16| self.model.setup(*node).map(|setup| setup.release);
        let forgotten = members
            .iter()
            .copied()
            .min_by_key(oldest)
            .filter(|_| forgets);
        let rolled: Vec<u16> = members
            .iter()
            .copied()
            .filter(|node| Some(*node) != forgotten)
            .collect();
        let Some(model) = rolled_model(&self.model, &rolled, release, encryption) else {
            return false;
        };
        let target = match forgotten {
            None => Target::All,
            Some(_) => Target::Nodes(rolled),
        };
        self.put(
            entry::roll_to(self.at, target, release, encryption),
            duration_ms,
        );
        self.model = model;
        true
    }

    /// Downgrades all members, rotates a key, and upgrades them again. Returns false if no earlier release is
    /// suitable or there is not enough time.
    pub(super) fn roll_back(&mut self) -> bool {
        let members = self.model.members();
        let setups = members.iter().filter_map(|node| self.model.setup(*node));
        let releases: Vec<_> = setups.map(|setup| setup.release).collect();
        let (Some(&oldest), Some(&newest)) = (releases.iter().min(), releases.iter().max()) else {
            return false;
        };
        let duration_ms = START * members.len() as u64;
        if self.at + 2 * duration_ms + CALL + 3 * GAP.1 > self.end || !self.model.is_bootstrapped()
        {
            return false;
        }
        let earlier = self
            .beginning
            .releases
            .iter()
            .copied()
            .filter(|release| *release < oldest)
            .filter_map(|release| {
                let rolled = all_rolled(&self.model, release)?;
                // It must also be possible to upgrade to the newest release again.
                all_rolled(&rolled, newest).map(|_| (release, rolled))
            });
        let mut earlier: Vec<_> = earlier.collect();
        let Some((release, rolled)) = self.rng.one_of(&mut earlier) else {
            return false;
        };
        self.put(
            entry::roll_to(self.at, Target::All, release, None),
            duration_ms,
        );
        self.model = rolled;
        self.step_of(&[Kind::Rotation], &[]);
        if let Some(rolled) = all_rolled(&self.model, newest) {
            self.put(
                entry::roll_to(self.at, Target::All, newest, None),
                duration_ms,
            );
            self.model = rolled;
        }
        true
    }

    /// Picks the target release of a rolling upgrade. It must change at least one member and downgrade none.
    fn next_release(&mut self, members: &[u16]) -> Option<Release> {
        let now: Vec<_> = members
            .iter()
            .filter_map(|node| self.model.setup(*node))
            .map(|setup| setup.release)
            .collect();
        let (oldest, newest) = (*now.iter().min()?, *now.iter().max()?);
        let flagless = members.iter().any(|node| {
            let setup = self.model.setup(*node);
            setup.is_some_and(|setup| !setup.enabled)
        });
        let is_upgrade = |release: &Release| *release > oldest || flagless;
        let releases = self.beginning.releases.iter().copied();
        let mut ahead: Vec<_> = releases
            .filter(|release| *release >= newest && is_upgrade(release))
            .take(AHEAD)
            .collect();
        self.rng.one_of(&mut ahead)
    }
}

/// Returns the model after all members have been restarted on a release.
fn all_rolled(model: &Model, release: Release) -> Option<Model> {
    rolled_model(model, &model.members(), release, None)
}

/// Returns the state of the model after these nodes have been restarted on a release. Returns `None` if any of them
/// might fail to start, or if none of them would change.
fn rolled_model(
    model: &Model,
    nodes: &[u16],
    release: Release,
    encryption: Option<Switch>,
) -> Option<Model> {
    let mut rolled = model.clone();
    let mut same = true;
    for &node in nodes {
        let before = rolled.setup(node)?;
        let setup = rolled_setup(&before, release, encryption);
        same &= setup == before;
        rolled = serves(&rolled, node, setup)?;
    }
    (!same).then_some(rolled)
}

/// Returns a node's release and flags after the rolling restart.
fn rolled_setup(before: &Setup, release: Release, encryption: Option<Switch>) -> Setup {
    let (enabled, kek, sidecar) = match encryption {
        Some(_) => {
            let full = Setup::full(release);
            (full.enabled, full.kek, full.sidecar)
        }
        None => (before.enabled, before.kek, before.sidecar),
    };
    Setup {
        release,
        enabled,
        kek,
        sidecar,
        ..*before
    }
}

/// Returns the state of the model after a node starts with this release and these flags, or `None` if the node might
/// fail to start.
fn serves(model: &Model, node: u16, setup: Setup) -> Option<Model> {
    let step = start_step(model, node, setup);
    let certain = predict(model, &step) == Some(PredictedResult::Done) && model.is_safe_step(&step);
    certain.then(|| after(model, &step)).flatten()
}
