//! Groups the findings that one reproducer always shows together, and those that the user has marked as duplicates.
//!
//! A frequent bug appears in the trials of many reproducers. A finding therefore joins another only if it also has no
//! evidence without it: its own reproducers, or else its trials, must all show the other too.

use std::collections::BTreeSet;

use serde::Serialize;

use super::investigation::Reproducer;
use super::known::Duplicate;
use super::tracked::TrackedFinding;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FindingGroup {
    /// The ID and the title of the member that the others have joined.
    pub id: String,
    pub cause: String,
}

/// Returns the group of each finding, or `None` if it is alone. The findings must be in the order of their rank.
pub fn groups(
    findings: &[(&TrackedFinding, &[Reproducer])],
    duplicates: &[Duplicate],
) -> Vec<Option<FindingGroup>> {
    let mut leaders = Vec::from_iter(0..findings.len());
    let is_alone = |leaders: &[usize], at| {
        (0..leaders.len()).all(|other| (leaders[other] == at) == (other == at))
    };
    for (at, (leader, reproducers)) in findings.iter().enumerate() {
        if leaders[at] != at || reproducers.iter().all(|one| one.companions.is_empty()) {
            continue;
        }
        let trials = BTreeSet::from_iter(&leader.trials);
        for (other, (member, own)) in findings.iter().enumerate() {
            let never_alone = || match own {
                [] => member.trials.iter().all(|id| trials.contains(id)),
                own => own.iter().all(|one| one.companions.contains(&leader.id)),
            };
            if member.system == leader.system
                && (reproducers.iter()).any(|one| one.companions.contains(&member.id))
                && is_alone(&leaders, other)
                && never_alone()
            {
                leaders[other] = at;
            }
        }
    }
    let position = |id: &str| findings.iter().position(|(one, _)| one.id == id);
    for Duplicate { id, of } in duplicates {
        if let Some((from, to)) = position(id).zip(position(of)) {
            let (from, to) = (leaders[from], leaders[to]);
            (leaders.iter_mut().filter(|leader| **leader == from)).for_each(|leader| *leader = to);
        }
    }
    let group = |at: usize| {
        let leader = findings[leaders[at]].0;
        (!is_alone(&leaders, at)).then(|| FindingGroup {
            id: leader.id.clone(),
            cause: leader.title.clone(),
        })
    };
    (0..findings.len()).map(group).collect()
}

#[cfg(test)]
mod tests {
    use keyquake_plan::Frequency;

    use super::super::aggregate::tests::findings;
    use super::super::tracked::tests::{signature, trial};
    use super::*;

    /// Returns whether `a` and `b` form a group, given the companions of the reproducer of each.
    fn are_grouped(trials: &[&[&str]], companions: [Option<&str>; 2], is_marked: bool) -> bool {
        let trials = Vec::from_iter(
            (0..)
                .zip(trials)
                .map(|(id, found)| trial(&id.to_string(), found)),
        );
        let all = findings(trials.iter());
        let [a, b] = ["a", "b"].map(|name| {
            all.iter()
                .find(|one| one.signature == signature(name))
                .unwrap()
        });
        let reproducers = companions.map(|companion| {
            Vec::from_iter(companion.map(|name| Reproducer {
                file: String::new(),
                origin: String::new(),
                time_s: 6.0,
                frequency: Frequency::new(5, 5).unwrap(),
                needs: None,
                companions: [signature(name).id()].into(),
            }))
        });
        let marks = Vec::from_iter(is_marked.then(|| Duplicate {
            id: b.id.clone(),
            of: a.id.clone(),
        }));
        let found = groups(&[(a, &reproducers[0]), (b, &reproducers[1])], &marks);
        found[0].is_some() && found[0] == found[1]
    }

    #[test]
    fn only_experiments_or_the_user_group_findings() {
        let (together, apart): (&[&[&str]], &[&[&str]]) = (&[&["a", "b"]], &[&["a", "b"], &["b"]]);
        assert!(!are_grouped(together, [None, None], false));
        assert!(are_grouped(together, [Some("b"), None], false));
        assert!(!are_grouped(together, [Some("b"), Some("c")], false));
        assert!(!are_grouped(apart, [Some("b"), None], false));
        assert!(are_grouped(apart, [Some("b"), Some("a")], false));
        assert!(are_grouped(apart, [None, None], true));
    }
}
