//! The tables of blind spots.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use keyquake_findings::shortened;
use keyquake_results::counted;

use crate::campaign::section::Section;
use crate::gate::blind_spot::BlindSpot;

/// The most rows of the overview.
const ROWS_MAX: usize = 15;
/// The most plans that a row names.
const PLANS_MAX: usize = 4;
/// The maximum length of a reason, in characters.
const SHOWN: usize = 200;

/// Returns one row for each bug to fix or other cause. Those that hide the encryption come first, and then those that
/// affect the most plans.
pub fn by_cause(spots: &[BlindSpot]) -> Section {
    let mut groups: Vec<Vec<&BlindSpot>> = Vec::new();
    let cause = |one: &BlindSpot| one.finding.clone().unwrap_or_else(|| one.reason.clone());
    for one in spots {
        match groups
            .iter_mut()
            .find(|group| cause(group[0]) == cause(one))
        {
            Some(group) => group.push(one),
            None => groups.push(vec![one]),
        }
    }
    let is_encryption = |group: &[&BlindSpot]| group.iter().any(|one| one.is_encryption);
    groups.sort_by_key(|group| Reverse((is_encryption(group), plans(group).len())));
    let rest = groups.split_off(if groups.len() > ROWS_MAX {
        ROWS_MAX - 1
    } else {
        groups.len()
    });
    let row = |cause: String, group: &[&BlindSpot]| {
        let area = if is_encryption(group) {
            "encryption"
        } else {
            "other"
        };
        let plans = Vec::from_iter(plans(group));
        let mut names = plans[..plans.len().min(PLANS_MAX)].join(", ");
        if plans.len() > PLANS_MAX {
            names += &format!(" and {} more", plans.len() - PLANS_MAX);
        }
        vec![area.to_owned(), cause, names]
    };
    let rows = groups.iter().map(|group| {
        let cause = match (&group[0].finding, &group[0].title) {
            (Some(id), Some(title)) => format!("{id}: {title}"),
            _ if group.iter().any(|one| one.what != group[0].what) => {
                shortened(&group[0].reason, SHOWN)
            }
            _ => format!("{}: {}", group[0].what, shortened(&group[0].reason, SHOWN)),
        };
        row(cause, group)
    });
    let others = format!(
        "{}; see the HTML report",
        counted(rest.len(), "other cause")
    );
    let others = (!rest.is_empty()).then(|| row(others, &rest.concat()));
    Section::new(
        "Blind spots",
        &["hides", "cause", "plans"],
        rows.chain(others),
    )
}

pub fn by_plan(spots: &[BlindSpot]) -> Section {
    let row = |one: &BlindSpot| vec![one.plan.clone(), one.subject(), one.reason.clone()];
    Section::new(
        "Blind spots by plan",
        &["plan", "not tested", "because"],
        spots.iter().map(row),
    )
}

fn plans<'a>(group: &[&'a BlindSpot]) -> BTreeSet<&'a str> {
    group.iter().map(|one| one.plan.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_that_hides_different_things_names_none_of_them() {
        let spots = ["x", "y"].map(|what| BlindSpot::new("a", what, "reason"));
        assert!(by_cause(&spots[..1]).markdown().contains("| x: reason |"));
        assert!(by_cause(&spots).markdown().contains("| reason |"));
    }

    #[test]
    fn groups_by_finding_with_encryption_first_in_fifteen_rows() {
        let spot = |plan: &str, bug: usize| BlindSpot {
            finding: Some(format!("F-{bug}")),
            title: Some("Title".to_owned()),
            is_encryption: bug == 19,
            ..BlindSpot::new(plan, "what", "reason")
        };
        let mut spots = Vec::from_iter((0..20).map(|bug| spot("a", bug)));
        spots.extend(["b", "c", "d", "e", "f"].map(|plan| spot(plan, 7)));
        let table = by_cause(&spots).markdown();
        let rows = Vec::from_iter(table.lines().skip(5));
        assert_eq!(rows.len(), 15, "{table}");
        assert_eq!(rows[0], "| encryption | F-19: Title | a |");
        assert_eq!(rows[1], "| other | F-7: Title | a, b, c, d and 2 more |");
        assert_eq!(
            rows[14],
            "| other | 6 other causes; see the HTML report | a |"
        );
    }
}
