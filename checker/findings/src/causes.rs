//! The findings of a run: in full for its record, and as a summary for the `causes` of its verdict.

use std::collections::BTreeSet;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::{Consequence, Judgement, RootCause, Violation};

use crate::context::FindingContext;
use crate::defects::{Cause, Defect, DefectGroup, causes, keyless, violations};
use crate::occurrence::FindingOccurrence;
use crate::signature::Signature;
use crate::text::shortened;
use crate::upgrade::naming::EarlierNaming;

/// The maximum length of a stored explanation, in characters.
const EXPLANATION: usize = 600;

/// Groups the violations of a run, and returns both forms of its findings, starting with the first root cause.
pub fn group_violations(
    judgement: &Judgement,
    context: &FindingContext,
) -> (Vec<FindingOccurrence>, Vec<RootCause>) {
    let earlier = EarlierNaming::of(&judgement.invariants, context);
    let of_group = |group| occurrence(group, context, &earlier);
    let causes = causes(judgement, context);
    let both = causes.iter().map(|cause| {
        let full = FindingOccurrence {
            behind: cause.consequences.iter().map(of_group).collect(),
            ..of_group(&cause.root)
        };
        (full, summary(cause, context))
    });
    both.unzip()
}

/// Returns the defect of a run that has no verdict because a node exited while the cluster was starting. It has the same
/// ID as any other exit with that log line.
pub fn startup_exit(
    explanation: &str,
    log_line: Option<&str>,
    context: &FindingContext,
) -> FindingOccurrence {
    let violation = Violation {
        anomaly: Anomaly::Exit.into(),
        explanation: explanation.to_owned(),
        said: log_line.map(str::to_owned),
        ..Violation::default()
    };
    let group = DefectGroup {
        first: Defect::of(Invariant::RolRestart.as_str(), &violation, context),
        others: Vec::new(),
    };
    occurrence(&group, context, &EarlierNaming::of(&[], context))
}

fn occurrence(
    group: &DefectGroup<'_>,
    context: &FindingContext,
    earlier: &EarlierNaming<'_>,
) -> FindingOccurrence {
    let (first, violation) = (&group.first, group.first.violation);
    FindingOccurrence {
        signature: Signature::of_store(context.store.as_deref(), &first.name.signature),
        earlier: earlier.ids(group),
        title: first.name.title.clone(),
        severity: first.name.severity,
        expected: keyless::expectation(first).or_else(|| context.expectation(violation)),
        violations: violations::violations(group.all(), context),
        invariant: first.invariant.to_owned(),
        anomaly: violation.anomaly.clone(),
        explanation: shortened(&violation.explanation, EXPLANATION),
        time_ns: violation.time_ns,
        said: group.log_line(),
        behind: Vec::new(),
    }
}

fn summary(cause: &Cause<'_>, context: &FindingContext) -> RootCause {
    let first = &cause.root.first;
    let is_alike = |one: &&Defect<'_>| {
        (one.invariant, &one.violation.anomaly) == (first.invariant, &first.violation.anomaly)
    };
    let count = |one: &Defect<'_>| one.violation.places.unwrap_or(1);

    let mut consequences: Vec<Consequence> = Vec::new();
    let symptoms = cause
        .root
        .all()
        .filter(|one| !is_alike(one))
        .map(|one| (None, one));
    let named = cause
        .consequences
        .iter()
        .flat_map(|group| group.all().map(|one| (Some(group.name(context)), one)));
    for (name, one) in symptoms.chain(named) {
        let (invariant, anomaly) = (one.invariant, &one.violation.anomaly);
        let known = consequences.iter_mut().find(|known| {
            (known.invariant.as_str(), &known.anomaly) == (invariant, anomaly) && known.name == name
        });
        match known {
            Some(known) => known.count += count(one),
            None => consequences.push(Consequence {
                name,
                invariant: invariant.to_owned(),
                anomaly: anomaly.clone(),
                count: count(one),
            }),
        }
    }
    let alike = || cause.root.all().filter(is_alike);
    let nodes: BTreeSet<&str> = alike().filter_map(Defect::node).collect();
    RootCause {
        name: Some(cause.root.name(context)),
        invariant: first.invariant.to_owned(),
        anomaly: first.violation.anomaly.clone(),
        explanation: first.violation.explanation.clone(),
        count: alike().map(count).sum(),
        nodes: nodes.into_iter().map(str::to_owned).collect(),
        time_ns: cause
            .root
            .all()
            .filter_map(|one| one.violation.time_ns)
            .min(),
        said: cause.root.log_line(),
        about: alike().filter_map(Defect::about).min(),
        consequences,
    }
}

#[cfg(test)]
mod tests {
    use keyquake_judge::{InvariantVerdict, Location, Stats, Verdict};

    use super::*;

    fn root_causes(invariants: &[InvariantVerdict]) -> Vec<RootCause> {
        let judgement = Judgement {
            verdict: Verdict::Violated,
            invariants: invariants.to_vec(),
            causes: Vec::new(),
            stats: Stats::default(),
        };
        group_violations(&judgement, &FindingContext::default()).1
    }

    fn broken(id: &str, findings: Vec<Violation>) -> InvariantVerdict {
        InvariantVerdict {
            id: id.into(),
            verdict: Verdict::Violated,
            reason: "broken".to_owned(),
            findings,
            exercised: None,
            unchecked: Vec::new(),
        }
    }

    fn violation(anomaly: &str, node: Option<&str>, second: u64, count: u64) -> Violation {
        Violation {
            anomaly: anomaly.into(),
            explanation: format!("{anomaly} at {second} s"),
            location: Location {
                node: node.map(str::to_owned),
                ..Location::default()
            },
            places: (count > 0).then_some(count),
            time_ns: (second > 0).then_some(second * 1_000_000_000),
            ..Violation::default()
        }
    }

    fn describe(causes: &[RootCause]) -> Vec<String> {
        let cause = |one: &RootCause| {
            let consequences: Vec<_> = one
                .consequences
                .iter()
                .map(|one| format!("{} {}", one.anomaly, one.count))
                .collect();
            let (nodes, consequences) = (one.nodes.join(" "), consequences.join(", "));
            format!("{} {} [{nodes}]: {consequences}", one.anomaly, one.count)
        };
        causes.iter().map(cause).collect()
    }

    #[test]
    fn findings_that_share_only_a_node_are_separate_causes() {
        let halted = Violation {
            said: Some("open n4.keys/sidecar.json: no such file".to_owned()),
            ..violation("exit", Some("n4"), 33, 0)
        };
        let causes = root_causes(&[
            broken(
                "SSER",
                vec![violation("G0", None, 0, 0), violation("G1c", None, 0, 0)],
            ),
            broken("ROL-RESTART", vec![halted]),
            broken(
                "ENC-PLAIN",
                vec![
                    violation("clear-value", Some("n4"), 0, 6200),
                    violation("clear-value", Some("n4"), 0, 800),
                ],
            ),
            broken(
                "ENC-OPEN",
                vec![violation("key-missing-here", Some("n4"), 0, 2976)],
            ),
        ]);
        assert_eq!(
            describe(&causes),
            [
                "key-missing-here 2976 [n4]: ",
                "exit 1 [n4]: ",
                "clear-value 7000 [n4]: ",
                "G0 1 []: G1c 1"
            ]
        );
        assert_eq!(causes[0].said, None);
        assert!(causes[1].said.as_ref().unwrap().contains("no such file"));
    }

    #[test]
    fn halting_call_is_the_cause_of_unavailability() {
        let causes = root_causes(&[
            broken("AVAIL", vec![violation("unavailable", Some("n1"), 12, 0)]),
            broken(
                "ROL-IDEMPOTENT",
                vec![Violation {
                    about: Some("bootstrap: halts".to_owned()),
                    ..violation("unexpected-outcome", None, 11, 0)
                }],
            ),
        ]);
        assert_eq!(
            describe(&causes),
            ["unexpected-outcome 1 []: unavailable 1"]
        );
    }

    #[test]
    fn duplicate_write_is_the_cause_of_reads_that_saw_it() {
        let findings = ["duplicate-write", "stale-read"].map(|anomaly| Violation {
            about: Some(Anomaly::DuplicateWrite.into()),
            ..violation(anomaly, None, 0, 0)
        });
        let causes = root_causes(&[broken("LIN", findings.to_vec())]);
        assert_eq!(describe(&causes), ["duplicate-write 1 []: stale-read 1"]);
    }

    #[test]
    fn one_defect_on_several_nodes_or_keys_is_one_cause() {
        let of_key = |anomaly: &str, key| Violation {
            key: Some(key),
            ..violation(anomaly, None, 0, 0)
        };
        let causes = root_causes(&[
            broken(
                "LIN",
                vec![of_key("stale-read", 1), of_key("stale-read", 2)],
            ),
            broken("DUR", vec![of_key("lost-write", 2)]),
            broken(
                "CONV",
                vec![
                    violation("replica-behind", Some("n2"), 0, 1),
                    violation("replica-behind", Some("n3"), 0, 1),
                ],
            ),
        ]);
        assert_eq!(
            describe(&causes),
            [
                "lost-write 1 []: ",
                "stale-read 2 []: ",
                "replica-behind 2 [n2 n3]: "
            ]
        );
    }
}
