//! What broke a run: its findings put together by what they come of, first cause first.
//!
//! One defect shows in many ways. A node without its keys can't open its own files, halts, and then serves
//! no client; an acknowledged write that is lost makes each later read of its key stale. So what was found on
//! one node is one cause, and so is what clients met with on the same kind of objects. The finding that is
//! nearest to the cause stands for it, and the others are counted below it.

use std::collections::BTreeSet;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::{Consequence, Finding, InvariantVerdict, RootCause};

/// What a finding is about. What is about the same comes of the same; in the order in which they are told.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// A call that every replica applies, by the time of its response.
    Call(Option<u64>),
    Node(String),
    DuplicateWrites,
    Registers,
    Transactions,
    Service,
    Other(String),
}

/// Anomalies of a node that lacks its keys: whatever else is wrong there comes of that.
pub(crate) const WITHOUT_KEYS: [Anomaly; 4] = [
    Anomaly::KeyMissingHere,
    Anomaly::SidecarGone,
    Anomaly::SidecarNotWhole,
    Anomaly::KeyDoesNotUnwrap,
];
/// Anomalies of processes that ended, or did not come back.
const ENDED: [Anomaly; 4] = [
    Anomaly::Exit,
    Anomaly::FailedRestart,
    Anomaly::UnexpectedOutcome,
    Anomaly::MemberDown,
];

/// A finding with the invariant that it breaks.
#[derive(Clone, Copy)]
struct OfInvariant<'a> {
    invariant: &'a str,
    finding: &'a Finding,
}

impl OfInvariant<'_> {
    fn subject(&self) -> Subject {
        let anomaly = self.finding.anomaly.as_str();
        match (
            Invariant::parse(self.invariant),
            &self.finding.location.node,
        ) {
            (Some(Invariant::Lin), _)
                if self.finding.about.as_deref() == Some(Anomaly::DuplicateWrite.as_str()) =>
            {
                Subject::DuplicateWrites
            }
            (Some(Invariant::Sser | Invariant::Dur), _) if anomaly != Anomaly::LostWrite => {
                Subject::Transactions
            }
            (Some(Invariant::Lin | Invariant::Dur | Invariant::Err), _) => Subject::Registers,
            (_, Some(node)) => Subject::Node(node.clone()),
            (Some(Invariant::Avail), None) => Subject::Service,
            (_, None) if anomaly == Anomaly::UnexpectedOutcome => {
                Subject::Call(self.finding.time_ns)
            }
            (_, None) => Subject::Other(self.invariant.to_owned()),
        }
    }

    /// How near it is to the cause, among findings on the same.
    fn rank(&self) -> u8 {
        let anomaly = self.finding.anomaly.as_str();
        match Invariant::parse(self.invariant) {
            _ if self.finding.is_any(&WITHOUT_KEYS) => 0,
            _ if self.finding.is_any(&ENDED) => 1,
            _ if anomaly == Anomaly::DuplicateWrite => 2,
            Some(Invariant::Avail) => 5,
            Some(Invariant::Lin | Invariant::Sser | Invariant::Err) => 4,
            Some(Invariant::Dur) => 3,
            _ => 2,
        }
    }

    /// Distinguishes it from other findings of the same anomaly, alike in every run.
    fn about(&self) -> Option<String> {
        let of_file = || self.finding.location.file.as_deref().map(kind_of_file);
        let about = self.finding.about.clone();
        about.or_else(|| of_file().map(str::to_owned))
    }

    fn time_ns(&self) -> u64 {
        self.finding.time_ns.unwrap_or(u64::MAX)
    }

    fn count(&self) -> u64 {
        self.finding.places.unwrap_or(1)
    }

    fn is_like(&self, other: &OfInvariant<'_>) -> bool {
        (self.invariant, &self.finding.anomaly) == (other.invariant, &other.finding.anomaly)
    }

    /// Whether it is the same defect on another node: the same happened, and the store says the same of it.
    fn is_same_elsewhere(&self, other: &OfInvariant<'_>) -> bool {
        let words = |found: &OfInvariant<'_>| {
            let said = found.finding.said.iter().flat_map(|said| said.chars());
            said.filter(|letter| letter.is_alphabetic())
                .collect::<String>()
        };
        self.is_like(other)
            && self.finding.anomaly != Anomaly::UnexpectedOutcome
            && words(self) == words(other)
    }
}

/// The purpose of a node's file, as far as its name tells: stores name files as they like.
pub(crate) fn kind_of_file(path: &str) -> &'static str {
    const KINDS: [(&str, &str); 9] = [
        ("tmp", "temporary file"),
        ("temp", "temporary file"),
        ("deleted", "deleted file"),
        ("sidecar", "sidecar"),
        ("keys", "sidecar"),
        ("snap", "snapshot"),
        ("wal", "log"),
        ("raft", "log"),
        (".db", "database"),
    ];
    let path = path.to_lowercase();
    let kind = KINDS.iter().find(|(part, _)| path.contains(part));
    kind.map_or("other file", |(_, kind)| kind)
}

/// Findings that come of the same.
struct Group<'a> {
    subject: Subject,
    all: Vec<OfInvariant<'a>>,
}

impl<'a> Group<'a> {
    /// The finding that is nearest to the cause.
    fn first(&self) -> Option<&OfInvariant<'a>> {
        self.all
            .iter()
            .min_by_key(|one| (one.rank(), one.time_ns()))
    }

    fn time_ns(&self) -> u64 {
        let times = self.all.iter().map(OfInvariant::time_ns);
        times.min().unwrap_or(u64::MAX)
    }

    /// Whether a whole cluster may be without service because of it.
    fn ends_service(&self) -> bool {
        let mut all = self.all.iter();
        all.any(|one| one.finding.is_any(&ENDED))
    }

    fn cause(&self) -> Option<RootCause> {
        let first = self.first()?;
        let alike = || self.all.iter().filter(|one| one.is_like(first));
        let nodes: BTreeSet<&String> = alike()
            .filter_map(|one| one.finding.location.node.as_ref())
            .collect();
        let mut consequences: Vec<Consequence> = Vec::new();
        for one in self.all.iter().filter(|one| !one.is_like(first)) {
            let (invariant, anomaly) = (one.invariant, &one.finding.anomaly);
            let known = consequences
                .iter_mut()
                .find(|known| (known.invariant.as_str(), &known.anomaly) == (invariant, anomaly));
            match known {
                Some(known) => known.count += one.count(),
                None => consequences.push(Consequence {
                    invariant: invariant.to_owned(),
                    anomaly: anomaly.clone(),
                    count: one.count(),
                }),
            }
        }
        let said = alike().find_map(|one| one.finding.said.clone());
        Some(RootCause {
            invariant: first.invariant.to_owned(),
            anomaly: first.finding.anomaly.clone(),
            explanation: first.finding.explanation.clone(),
            count: alike().map(OfInvariant::count).sum(),
            nodes: nodes.into_iter().cloned().collect(),
            time_ns: Some(self.time_ns()).filter(|time| *time != u64::MAX),
            said: said.or_else(|| self.all.iter().find_map(|one| one.finding.said.clone())),
            about: alike().filter_map(OfInvariant::about).min(),
            consequences,
        })
    }
}

/// Puts the findings under these invariants together.
pub fn root_causes(invariants: &[InvariantVerdict]) -> Vec<RootCause> {
    let mut groups: Vec<Group<'_>> = Vec::new();
    let found = invariants.iter().flat_map(|one| {
        let found = |finding| OfInvariant {
            invariant: &one.id,
            finding,
        };
        one.findings.iter().map(found)
    });
    for one in found {
        // What a rule of the rollout says of operations stands under the invariant of clients too.
        let is_copied = |other: &OfInvariant<'_>| {
            !one.finding.ops.is_empty()
                && (&other.finding.anomaly, &other.finding.ops)
                    == (&one.finding.anomaly, &one.finding.ops)
        };
        let subject = one.subject();
        let copied = groups
            .iter()
            .position(|group| group.all.iter().any(is_copied));
        let known = copied.or_else(|| groups.iter().position(|group| group.subject == subject));
        match known {
            Some(known) => groups[known].all.push(one),
            None => groups.push(Group {
                subject,
                all: vec![one],
            }),
        }
    }
    merge_nodes(&mut groups);
    end_service(&mut groups);
    groups.sort_by_key(|group| (group.order(), group.time_ns()));
    groups.iter().filter_map(Group::cause).collect()
}

impl Group<'_> {
    /// What happened to the cluster and its nodes comes before what clients met with.
    fn order(&self) -> u8 {
        match self.subject {
            Subject::Call(_) | Subject::Node(_) => 0,
            Subject::DuplicateWrites | Subject::Registers | Subject::Transactions => 1,
            Subject::Service => 2,
            Subject::Other(_) => 3,
        }
    }
}

/// The same defect on several nodes is one.
fn merge_nodes(groups: &mut Vec<Group<'_>>) {
    let mut at = 0;
    while at < groups.len() {
        let is_same = |other: &Group<'_>| {
            let firsts = groups[at].first().zip(other.first());
            matches!(
                (&groups[at].subject, &other.subject),
                (Subject::Node(_), Subject::Node(_))
            ) && firsts.is_some_and(|(one, other)| one.is_same_elsewhere(other))
        };
        match groups[..at].iter().position(is_same) {
            Some(known) => {
                let same = groups.remove(at);
                groups[known].all.extend(same.all);
            }
            None => at += 1,
        }
    }
}

/// A cluster without service comes of the first call or node that ended before it, if there is one.
fn end_service(groups: &mut Vec<Group<'_>>) {
    let Some(at) = groups
        .iter()
        .position(|group| group.subject == Subject::Service)
    else {
        return;
    };
    let ending = groups.iter().enumerate().filter(|(_, group)| {
        matches!(group.subject, Subject::Call(_) | Subject::Node(_)) && group.ends_service()
    });
    let (first, _) = match ending.min_by_key(|(_, group)| group.time_ns()) {
        Some(first) => first,
        None => return,
    };
    let service = std::mem::take(&mut groups[at].all);
    let (slow, unserved): (Vec<_>, Vec<_>) = service
        .into_iter()
        .partition(|one| one.finding.anomaly == Anomaly::Slower);
    groups[first].all.extend(unserved);
    match slow.is_empty() {
        true => drop(groups.remove(at)),
        false => groups[at].all = slow,
    }
}

#[cfg(test)]
mod tests {
    use keyquake_judge::{Location, Verdict};

    use super::*;

    fn broken(id: &str, findings: Vec<Finding>) -> InvariantVerdict {
        InvariantVerdict {
            id: id.into(),
            verdict: Verdict::Violated,
            reason: "broken".to_owned(),
            findings,
        }
    }

    fn finding(anomaly: &str, node: Option<&str>, second: u64, places: u64) -> Finding {
        Finding {
            anomaly: anomaly.into(),
            explanation: format!("{anomaly} at {second} s"),
            location: Location {
                node: node.map(str::to_owned),
                ..Location::default()
            },
            places: (places > 0).then_some(places),
            time_ns: (second > 0).then_some(second * 1_000_000_000),
            ..Finding::default()
        }
    }

    fn told(causes: &[RootCause]) -> Vec<String> {
        let cause = |one: &RootCause| {
            let consequences = one.consequences.iter();
            let consequences: Vec<_> = consequences
                .map(|one| format!("{} {}", one.anomaly, one.count))
                .collect();
            let (nodes, consequences) = (one.nodes.join(" "), consequences.join(", "));
            format!("{} {} [{nodes}]: {consequences}", one.anomaly, one.count)
        };
        causes.iter().map(cause).collect()
    }

    #[test]
    fn what_a_node_without_keys_does_comes_of_that() {
        let halted = Finding {
            said: Some("open n4.keys/sidecar.json: no such file".to_owned()),
            ..finding("exit", Some("n4"), 33, 0)
        };
        let causes = root_causes(&[
            broken(
                "SSER",
                vec![finding("G0", None, 0, 0), finding("G1c", None, 0, 0)],
            ),
            broken("ROL-RESTART", vec![halted]),
            broken(
                "ENC-PLAIN",
                vec![
                    finding("clear-value", Some("n4"), 0, 6200),
                    finding("clear-value", Some("n4"), 0, 800),
                ],
            ),
            broken(
                "ENC-OPEN",
                vec![finding("key-missing-here", Some("n4"), 0, 2976)],
            ),
        ]);
        assert_eq!(
            told(&causes),
            [
                "key-missing-here 2976 [n4]: exit 1, clear-value 7000",
                "G0 1 []: G1c 1"
            ]
        );
        assert!(causes[0].said.as_ref().unwrap().contains("no such file"));
    }

    #[test]
    fn a_call_that_halts_the_nodes_comes_before_what_clients_met_with() {
        let causes = root_causes(&[
            broken("AVAIL", vec![finding("unavailable", None, 12, 0)]),
            broken(
                "ROL-IDEMPOTENT",
                vec![finding("unexpected-outcome", None, 11, 0)],
            ),
        ]);
        assert_eq!(told(&causes), ["unexpected-outcome 1 []: unavailable 1"]);
    }

    #[test]
    fn a_duplicate_write_comes_before_the_reads_that_saw_it() {
        let findings = ["duplicate-write", "stale-read"].map(|anomaly| Finding {
            about: Some(Anomaly::DuplicateWrite.into()),
            ..finding(anomaly, None, 0, 0)
        });
        let causes = root_causes(&[broken("LIN", findings.to_vec())]);
        assert_eq!(told(&causes), ["duplicate-write 1 []: stale-read 1"]);
    }

    #[test]
    fn one_defect_on_several_nodes_or_keys_is_one_cause() {
        let of_key = |anomaly: &str, key| Finding {
            key: Some(key),
            ..finding(anomaly, None, 0, 0)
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
                    finding("replica-behind", Some("n2"), 0, 1),
                    finding("replica-behind", Some("n3"), 0, 1),
                ],
            ),
        ]);
        assert_eq!(
            told(&causes),
            [
                "replica-behind 2 [n2 n3]: ",
                "lost-write 1 []: stale-read 2"
            ]
        );
    }
}
