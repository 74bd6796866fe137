//! Proofs against simulated builds.

use keyquake_judge::Verdict;
use keyquake_runner::HostSupport;

use super::report::ProofReport;
use super::*;
use crate::findings::tracked::tests::{signature, trial};

const REPRODUCER: &str = r#"
    format = 1
    seed = 1
    time = "6s"
    cluster = { system = "reference", nodes = 3, encryption = "raft" }
    workloads = [{ name = "register" }]
    faults = [{ at = "1s", for = "1s", fault = "kill", target = "n1" }]"#;

/// Returns a trial that has these findings, and has restarted a node after a compaction.
fn result(found: &[&str]) -> TrialRecord {
    let mut record = trial("1", found);
    record.verdict = Some(if found.is_empty() {
        Verdict::Valid
    } else {
        Verdict::Violated
    });
    record.situations = [("restart-after-compaction".to_owned(), 1.into())].into();
    record
}

/// Proves the fix of `crash`. The previous build shows it and `echo` under the reproducer, and `old` under every plan.
/// `candidate` gets a plan's name, and its number of earlier trials.
fn prove(candidate: impl Fn(&str, usize) -> TrialRecord) -> (ProofReport, usize) {
    let plan = Plan::parse(REPRODUCER).unwrap();
    let host = HostSupport {
        network: keyquake_cluster::NetworkKind::Namespace,
        is_elsewhere: true,
    };
    let related = RelatedPlans::of(&plan, &Default::default(), &host).unwrap();
    let mut proof = Proof::new(related, 1, &TrialTotals::default(), &|_| true);
    let (id, mut trials) = (signature("crash").id(), 0);
    proof.add_claim(&id, plan, None, 0);
    while let Some((next, _)) = proof.next(|_| true) {
        let samples = &proof.evidence.plans()[next.plan].samples;
        let record = match next.side {
            BuildSide::Candidate => candidate(&samples.name, samples.candidate.len()),
            BuildSide::Previous if next.plan == 0 => result(&["crash", "echo", "old"]),
            BuildSide::Previous => result(&["old"]),
        };
        proof.record(
            next,
            Some(Ok(ProofSample {
                record,
                lacks_snapshot: false,
            })),
        );
        trials += 1;
        assert!(trials < 500);
    }
    (proof.report(&id), trials)
}

fn ids(lines: &[report::ProofLine]) -> Vec<String> {
    Vec::from_iter(lines.iter().map(|line| line.id.clone()))
}

#[test]
fn a_real_fix_is_proven_with_the_other_findings_that_it_removes() {
    let (report, _) = prove(|_, _| result(&["old"]));
    assert_eq!(report.verdict().0, Verdict::Valid, "{report:#?}");
    assert_eq!(
        ids(&report.gone),
        ["crash", "echo"].map(|name| signature(name).id())
    );
    assert!(ids(&report.remains).contains(&signature("old").id()));
    assert_eq!(report.gone[0].candidate.trials, 14);
}

#[test]
fn an_unchanged_bug_takes_one_trial() {
    let (report, trials) = prove(|_, _| result(&["crash"]));
    assert_eq!((report.verdict().0, trials), (Verdict::Violated, 1));
}

#[test]
fn a_rarer_bug_remains() {
    let (report, _) = prove(
        |name, count| match name.starts_with("reproducer") && count == 11 {
            true => result(&["crash"]),
            false => result(&[]),
        },
    );
    assert_eq!(report.verdict().1, format!("{} remains", report.finding));
}

#[test]
fn a_removed_guard_is_new() {
    let (report, _) =
        prove(|name, _| result(&["serves"][..usize::from(name == "startup-guards-old-sidecar")]));
    assert_eq!(report.verdict().0, Verdict::Violated, "{report:#?}");
    assert_eq!(ids(&report.new), [signature("serves").id()]);
}

#[test]
fn a_narrower_finding_is_not_the_same_bug() {
    let mut other = result(&["old"]);
    let earlier = serde_json::json!({ "catch_alls": [signature("crash")], "former": [] });
    other.occurrences[0].earlier = serde_json::from_value(earlier).unwrap();
    assert!(other.find(&signature("crash").id()).is_some());
    let (report, _) = prove(|_, _| other.clone());
    assert_eq!(report.verdict().0, Verdict::Valid, "{report:#?}");
}

#[test]
fn a_hang_that_hides_the_bug_is_new() {
    let (report, _) = prove(|_, _| TrialRecord {
        is_incomplete: true,
        ..result(&["hang"])
    });
    assert_eq!(report.verdict().0, Verdict::Violated, "{report:#?}");
    assert!(report.gone.is_empty() && ids(&report.new).contains(&signature("hang").id()));
}

#[test]
fn trials_that_miss_a_precondition_prove_nothing() {
    let changes: [fn(&mut TrialRecord); 3] = [
        |record| record.situations.clear(),
        |record| record.is_incomplete = true,
        |record| record.unchecked = [("AVAIL".to_owned(), "no probe".to_owned())].into(),
    ];
    for change in changes {
        let (report, _) = prove(|_, _| {
            let mut record = result(&[]);
            change(&mut record);
            record
        });
        assert!(
            report.verdict().0 != Verdict::Valid && report.gone.is_empty(),
            "{report:#?}"
        );
    }
}
