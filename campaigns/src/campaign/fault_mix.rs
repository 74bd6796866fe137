//! Picks the faults of one trial from those that the campaign file lists.

use std::collections::BTreeSet;

use keyquake_nemesis::{FILE_DAMAGE, FaultKind, SeededRng};
use keyquake_operator::CATALOGUE;
use keyquake_plan::generate::{FaultClass, OtherFaults, TrialKind, kinds};
use keyquake_plan::untried::{NONE, OPERATOR};
use keyquake_systems::StoreFacts;

use super::available::unpromised;
use super::file::CampaignFile;
use super::kms::needs_kms;
use super::named::{Named, NamedKind};

/// The maximum number of faults that a trial picks, excluding `operator`.
const FAULTS_MAX: u64 = 3;
/// The maximum number of a trial's faults that are reserved for faults that stop nodes.
const STOPPING_MAX: u64 = 2;

/// The classes of faults that a trial must include, if the campaign file lists them.
///
/// The mix is decided before candidate plans are compared by coverage. Otherwise, every trial would have operator
/// steps, which add many combinations, and faults that stop nodes would be no more common than other faults.
#[derive(Clone, Copy)]
pub(super) struct FaultMix {
    pub operates: bool,
    /// Whether to include a fault that [stops nodes](FaultKind::stops_nodes). Recovery code runs only after such a
    /// fault, and most schedule patterns that combine faults need one.
    pub stops_nodes: bool,
    /// Whether the trial aims at a situation, so that no fault may displace its steps.
    pub has_aim: bool,
    pub is_light: bool,
    pub kind: &'static TrialKind,
}

impl Default for FaultMix {
    fn default() -> FaultMix {
        FaultMix {
            operates: false,
            stops_nodes: false,
            has_aim: false,
            is_light: false,
            kind: &kinds::ANY_FAULTS,
        }
    }
}

impl FaultMix {
    pub fn random(rng: &mut SeededRng, kind: &'static TrialKind, store: &StoreFacts) -> FaultMix {
        FaultMix {
            operates: (kind.has_steps)(store),
            stops_nodes: kind.other_faults == OtherFaults::Stopping
                || (kind.faults.is_empty() && !rng.once_in(3)),
            has_aim: false,
            is_light: false,
            kind,
        }
    }

    /// Returns one to three of the `listed` faults, followed by `operator` if the trial has operator steps.
    pub fn pick(
        self,
        rng: &mut SeededRng,
        listed: Vec<String>,
        planned: &BTreeSet<Named>,
    ) -> Vec<String> {
        let (operator, others): (Vec<_>, Vec<_>) =
            listed.into_iter().partition(|name| name == OPERATOR);
        let mut rest = rng.shuffled(&others);
        let mut faults = Vec::new();
        for &class in self.kind.faults {
            faults.extend(rest.extract_if(.., |name| has_kind(name, class)).take(1));
        }
        let has_required = !faults.is_empty();
        if has_required && self.kind.other_faults == OtherFaults::None {
            rest.clear();
        }
        if self.operates && self.has_aim && !operator.is_empty() {
            rest.retain(|name| name != FILE_DAMAGE.name);
        }
        if has_required && self.kind.other_faults == OtherFaults::Untried {
            // Keep the faults that no trial has included yet, because a short gate is inconclusive without them.
            rest.retain(|name| !planned.contains(&Named::new(NamedKind::Fault, name)));
        }
        if self.stops_nodes {
            let most = if has_required { 1 } else { STOPPING_MAX };
            let count = 1 + rng.below(most) as usize;
            faults.extend(rest.extract_if(.., |name| stops_nodes(name)).take(count));
        }
        if has_required {
            // Further faults that isolate nodes would compete with the required one for the long periods.
            rest.sort_by_key(|name| has_kind(name, |kind| kind.isolates.is_some()));
        }
        // KMS faults are listed only in trials that use a KMS, and have little effect unless keys change.
        if self.operates {
            faults.extend(rest.extract_if(.., |name| needs_kms(name)).take(1));
        }
        let count = 1 + rng.below(FAULTS_MAX) as usize;
        rest.truncate(count.saturating_sub(faults.len()));
        faults.append(&mut rest);
        // Operator steps expect every node to serve requests, so they can't be combined with file damage.
        let allows_steps = !faults.iter().any(|name| name == FILE_DAMAGE.name);
        if allows_steps && (self.operates || others.is_empty()) {
            faults.extend(operator);
        }
        faults
    }
}

fn stops_nodes(name: &str) -> bool {
    has_kind(name, FaultKind::stops_nodes)
}

/// Checks whether a fault, or any fault of a family, matches.
fn has_kind(name: &str, matches: FaultClass) -> bool {
    CATALOGUE
        .family(name)
        .is_ok_and(|kinds| kinds.into_iter().any(matches))
}

/// Returns the faults in the campaign file, except those that the store promises to survive in its default
/// configuration but not in this variant.
pub(super) fn promised(file: &CampaignFile, variant: Option<&str>) -> Vec<String> {
    let mut excluded = unpromised(file.system, variant);
    // Keep the faults that even the default variant does not promise to survive, because the user listed them
    // deliberately.
    for name in unpromised(file.system, None).keys() {
        excluded.remove(name);
    }
    let is_promised = |kind: &&FaultKind| !excluded.contains_key(kind.name);
    let mut names = file.combine.faults.clone();
    if excluded.is_empty() {
        return names;
    }
    if names.is_empty() {
        let kinds = file.combine.fault_kinds().into_iter();
        names.extend(kinds.map(|kind| kind.name.to_owned()));
    }
    let was_empty = names.is_empty();
    names.retain(|name| {
        CATALOGUE
            .family(name)
            .unwrap_or_default()
            .iter()
            .all(is_promised)
    });
    // An empty list would select all faults.
    if names.is_empty() && !was_empty {
        names.push(NONE.to_owned());
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn picks(stops_nodes: bool, listed: &str) -> Vec<Vec<String>> {
        let mut rng = SeededRng::new([1; 32], 1);
        let mix = FaultMix {
            operates: true,
            stops_nodes,
            ..FaultMix::default()
        };
        let mut pick = || {
            mix.pick(
                &mut rng,
                listed.split(' ').map(str::to_owned).collect(),
                &BTreeSet::new(),
            )
        };
        (0..200).map(|_| pick()).collect()
    }

    #[test]
    fn includes_a_fault_that_stops_nodes_and_still_reaches_all_others() {
        let listed = "kill restart partition clock disk-slow slow-cpu";
        let has_stop = |faults: &Vec<String>| faults.iter().any(|name| stops_nodes(name));
        let all = picks(true, listed);
        assert!(all.iter().all(has_stop));
        assert!(all.iter().all(|faults| faults.len() <= 3));
        assert_eq!(BTreeSet::from_iter(all.concat()).len(), 6);
        assert!(!picks(false, listed).iter().all(has_stop));
    }

    #[test]
    fn trials_with_a_kms_and_steps_have_a_kms_fault() {
        let all = picks(true, "kill restart partition clock disk-slow slow-cpu kms");
        let has_kms = |faults: &&Vec<String>| faults.contains(&"kms".to_owned());
        assert_eq!(all.iter().filter(has_kms).count(), all.len());
        assert!(all.iter().all(|faults| faults.len() <= 3));
    }

    fn focused_picks(kind: &'static TrialKind, planned: &str, listed: &str) -> BTreeSet<String> {
        let mut rng = SeededRng::new([1; 32], 1);
        let mix = FaultMix::random(
            &mut rng,
            kind,
            &keyquake_systems::facts("etcd".parse().unwrap()),
        );
        let planned = BTreeSet::from([Named::new(NamedKind::Fault, planned)]);
        let mut pick = || {
            mix.pick(
                &mut rng,
                listed.split(' ').map(str::to_owned).collect(),
                &planned,
            )
        };
        (0..200).map(|_| pick().join(" ")).collect()
    }

    #[test]
    fn required_fault_may_be_listed_by_its_family() {
        let all = focused_picks(&kinds::LINKS, "kill", "kill clock pause network");
        assert!(all.iter().all(|one| one.starts_with("network")), "{all:?}");
    }

    #[test]
    fn crash_trials_have_other_faults_only_if_necessary() {
        let picks = |planned, listed| {
            Vec::from_iter(focused_picks(&kinds::STANDALONE_KILLS, planned, listed))
        };
        assert_eq!(picks("clock", "kill clock restart"), ["kill restart"]);
        assert_eq!(
            picks("kill", "kill clock restart"),
            ["kill restart", "kill restart clock"]
        );
        assert_eq!(picks("clock", "clock"), ["clock"]);
    }

    #[test]
    fn picks_only_listed_faults() {
        for listed in ["clock", "operator"] {
            assert!(picks(true, listed).iter().all(|one| *one == [listed]));
        }
    }
}
