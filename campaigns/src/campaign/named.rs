//! Tracks which values of a campaign file the trials have covered. A campaign proves nothing about a value that no
//! trial covered.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use keyquake_operator::CATALOGUE;
use keyquake_plan::untried::{NONE, OPERATOR};
use keyquake_trials::Features;
use serde::{Deserialize, Serialize};

use super::file::CampaignFile;

/// A fault, setting or plan that a campaign file lists, such as the fault `slow-cpu`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Named {
    pub kind: NamedKind,
    pub word: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NamedKind {
    Plan,
    Fault,
    Workload,
    Release,
    Encryption,
    /// A source of the key-encryption key.
    Kms,
    /// A variant of the store's settings.
    Variant,
    Nodes,
    /// A number of Raft groups.
    Groups,
    Leaders,
    Protocol,
    Target,
    Runtime,
    /// The trigger of a fault.
    When,
    /// A seeded bug.
    Bug,
}

impl Named {
    pub fn new(kind: NamedKind, name: impl fmt::Display) -> Named {
        let name = name.to_string();
        Named { kind, word: name }
    }

    pub fn all<T: fmt::Display>(
        kind: NamedKind,
        values: impl IntoIterator<Item = T>,
    ) -> impl Iterator<Item = Named> {
        let values = values.into_iter();
        values.map(move |name| Named::new(kind, name))
    }

    /// Returns whether a trial that was generated with this fault or setting actually exercised it. For example, a
    /// fault may have had no effect. `tried` contains the plan features that took effect in the trial.
    pub(super) fn was_tried(&self, tried: &Features) -> bool {
        match self.kind {
            NamedKind::Fault if self.word == OPERATOR => tried.has_steps(),
            NamedKind::Fault => {
                // The value may name a family of faults. For example, `partition` includes `partition-halves`.
                let kinds = CATALOGUE.family(&self.word).unwrap_or_default();
                tried
                    .faults()
                    .any(|fault| kinds.iter().any(|kind| kind.name == fault))
            }
            _ => true,
        }
    }
}

/// Formats the kind and the value, as in `fault slow-cpu`.
impl fmt::Display for Named {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = format!("{:?}", self.kind).to_lowercase();
        write!(f, "{kind} {}", self.word)
    }
}

/// Groups faults and settings by their key in the campaign file.
pub fn by_kind<'a>(values: impl IntoIterator<Item = &'a Named>) -> BTreeMap<String, Vec<String>> {
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for named in values {
        let kind = format!("{:?}", named.kind).to_lowercase();
        all.entry(kind).or_default().push(named.word.clone());
    }
    all
}

/// The faults, settings and plans in a campaign file that no trial has covered yet.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Untried(BTreeSet<Named>);

impl Untried {
    /// Returns the faults and settings that the campaign file lists for random trials.
    pub fn for_random_trials(file: &CampaignFile) -> Untried {
        let combine = &file.combine;
        let faults = combine.faults.iter().filter(|name| *name != NONE);
        let all = Named::all(NamedKind::Fault, faults)
            .chain(Named::all(NamedKind::Workload, &combine.workload))
            .chain(Named::all(NamedKind::Release, &combine.release))
            .chain(Named::all(NamedKind::Encryption, &combine.encryption))
            .chain(Named::all(NamedKind::Kms, &combine.kms))
            .chain(Named::all(NamedKind::Variant, &combine.variant))
            .chain(Named::all(NamedKind::Nodes, &combine.nodes))
            .chain(Named::all(NamedKind::Groups, &combine.groups))
            .chain(Named::all(NamedKind::Leaders, &combine.leaders))
            .chain(Named::all(NamedKind::Protocol, &combine.protocol))
            .chain(Named::all(NamedKind::Target, &combine.target))
            .chain(Named::all(NamedKind::Runtime, &combine.runtime));
        Untried(all.collect())
    }

    /// Returns everything that a campaign must cover: the values for random trials, and the fixed plans.
    pub fn of(file: &CampaignFile) -> Untried {
        let mut untried = Untried::for_random_trials(file);
        let plans = file.plans.iter().map(|plan| plan.file.display());
        untried.0.extend(Named::all(NamedKind::Plan, plans));
        untried
    }

    /// Removes the faults and settings that a trial has covered. `named` contains those that the trial was generated
    /// from, and `tried` contains the plan features that took effect.
    pub fn note(&mut self, named: &BTreeSet<Named>, tried: &Features) {
        let is_done = |one: &Named| named.contains(one) && one.was_tried(tried);
        self.0.retain(|one| !is_done(one));
    }

    /// Returns the faults, settings and plans that no host has covered. `hosts` has two sets for each host: everything
    /// that its campaign file lists, and the subset that it has not covered.
    pub fn of_all<'a>(hosts: impl Iterator<Item = (&'a Untried, &'a Untried)> + Clone) -> Untried {
        let tried: BTreeSet<&Named> = hosts
            .clone()
            .flat_map(|(all, left)| all.0.difference(&left.0))
            .collect();
        let all = hosts.flat_map(|(all, _)| &all.0);
        Untried(all.filter(|one| !tried.contains(one)).cloned().collect())
    }

    pub fn all(&self) -> impl Iterator<Item = &Named> {
        self.0.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_untried_if_no_host_covered_it() {
        let to_untried = |to_untried: &[&str]| {
            let to_untried = Named::all(NamedKind::Release, to_untried);
            Untried(to_untried.collect())
        };
        let all = to_untried(&["a", "b", "c"]);
        let hosts = [
            // The first host has just started, the second has covered `a`, and the third uses a different file.
            (&all, &all),
            (&all, &to_untried(&["b", "c"])),
            (&to_untried(&["b", "d"]), &to_untried(&["d"])),
        ];
        let untried = Untried::of_all(hosts.into_iter());
        let left: Vec<&str> = untried.all().map(|one| one.word.as_str()).collect();
        assert_eq!(left, ["c", "d"]);
    }

    #[test]
    fn fault_is_covered_only_if_it_took_effect() {
        let text = "format = 1\n[combine]\nfaults = [\"kill\", \"partition\", \"pause\", \"operator\"]\n\
                    encryption = [\"off\", \"raft\"]\n";
        let file = CampaignFile::parse(text).unwrap();
        let mut untried = Untried::of(&file);
        let named = ["kill", "partition", "pause", "operator"];
        let mut named: BTreeSet<Named> =
            named.map(|name| Named::new(NamedKind::Fault, name)).into();
        named.insert(Named::new(NamedKind::Encryption, "raft"));
        let tried = ["fault kill", "fault partition-one", "fault pause-loop"];
        untried.note(&named, &tried.into_iter().collect());
        let left: Vec<String> = untried.all().map(ToString::to_string).collect();
        assert_eq!(left, ["fault operator", "fault pause", "encryption off"]);
        untried.note(&named, &["step rotate-raft"].into_iter().collect());
        assert_eq!(untried.all().count(), 2);
    }
}
