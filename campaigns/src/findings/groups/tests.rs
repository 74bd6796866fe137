//! Tests of the rules that group findings.

use std::collections::BTreeMap;

use keyquake_findings::{ErrorSubject, FindingOccurrence, KeyFailure, OccurrenceScope};
use keyquake_record::ReaderRole;
use keyquake_trials::TrialRecord;
use keyquake_workloads::Protocol;

use super::*;
use crate::findings::aggregate::tests::findings;
use crate::findings::tracked::tests::{signature, trial};

/// Builds an occurrence from `NAME INVARIANT ANOMALY NODE`.
fn found(text: &str, edit: impl Fn(&mut OccurrenceScope)) -> FindingOccurrence {
    let words = Vec::from_iter(text.split(' '));
    let mut scope = OccurrenceScope {
        nodes: [words[3].to_owned()].into(),
        ..OccurrenceScope::default()
    };
    edit(&mut scope);
    FindingOccurrence {
        signature: signature(words[0]),
        invariant: words[1].to_owned(),
        scope,
        ..trial("", &[words[2]]).occurrences.remove(0)
    }
}

/// Returns the names of the members of each group.
fn grouped(trials: &[&[&FindingOccurrence]]) -> Vec<String> {
    let trials = Vec::from_iter(trials.iter().enumerate().map(|(id, all)| TrialRecord {
        occurrences: all.iter().copied().cloned().collect(),
        ..trial(&id.to_string(), &[])
    }));
    let mut all = findings(trials.iter());
    all.sort_by_key(|one| one.signature.clone());
    let mut members: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (one, group) in all.iter().zip(groups(&Vec::from_iter(&all))) {
        if let Some(group) = group {
            members
                .entry(group.cause)
                .or_default()
                .push(one.signature.to_string());
        }
    }
    members.values().map(|names| names.join(" ")).collect()
}

#[test]
fn a_symptom_of_two_bugs_does_not_merge_them() {
    let keyless = found("keyless ENC-OPEN key-missing-here n4", |one| {
        one.key_failure = Some(KeyFailure::MissingKeys)
    });
    let off = found("off ENC-SIDECAR-MONO phase-1-off n4", |one| {
        one.key_failure = Some(KeyFailure::EncryptionOff)
    });
    let leak = found("leak ENC-PLAIN clear-value n4", |_| ());
    let elsewhere = found("differs CONV row-missing n1", |_| ());
    assert_eq!(
        grouped(&[
            &[&keyless, &leak, &elsewhere],
            &[&keyless, &leak],
            &[&off, &leak]
        ]),
        ["keyless leak"]
    );
    assert!(grouped(&[&[&keyless, &leak], &[&leak]]).is_empty());
}

#[test]
fn a_crash_joins_the_violation_whose_log_entry_it_reports() {
    let entry = found("entry ENC-BOUNDARY clear-above-cutover n1", |one| {
        one.log_index = Some(4499)
    });
    let mut crash = found("crash ROL-RESTART exit n1", |_| ());
    crash.violations[0].is_fatal = true;
    crash.scope.error_subjects = [ErrorSubject::LogIndex(4499)].into();
    assert_eq!(grouped(&[&[&entry, &crash]]), ["crash entry"]);
    crash.scope.error_subjects = [ErrorSubject::LogIndex(44990)].into();
    assert!(grouped(&[&[&entry, &crash]]).is_empty());
}

#[test]
fn a_fault_is_the_cause_unless_the_symptom_is_common_without_it() {
    let lost = found("lost DUR lost-append n1", |_| ());
    let power = found("power DUR lost-append n1", |one| {
        one.is_after_power_loss = true
    });
    assert!(grouped(&[&[&lost], &[&power]]).is_empty());
    assert_eq!(grouped(&[&[&lost], &[&lost], &[&power]]), ["lost power"]);

    let stale = |name: &str, role, protocol| {
        found(&format!("{name} LIN stale-read n1"), |one| {
            (one.reader, one.protocol) = (Some(role), protocol)
        })
    };
    let a = stale("a", ReaderRole::FormerLeader, None);
    let b = stale("b", ReaderRole::FormerLeader, Some(Protocol::Grpc));
    let c = stale("c", ReaderRole::Follower, Some(Protocol::Grpc));
    assert_eq!(grouped(&[&[&a, &b]]), ["a b"]);
    assert_eq!(grouped(&[&[&a, &b, &c], &[&c]]), ["b c"]);
    let leader = stale("leader", ReaderRole::Leader, Some(Protocol::Grpc));
    assert!(grouped(&[&[&leader, &c], &[&c]]).is_empty());
}

#[test]
fn a_loss_is_no_conflict_if_the_replicas_diverge() {
    let lost = found("lost DUR lost-append n1", |_| ());
    let update = found("update LIN stale-read n1", |one| {
        one.may_be_lost_update = true
    });
    let differs = found("differs CONV row-missing n2", |_| ());
    assert_eq!(grouped(&[&[&lost], &[&lost], &[&update]]), ["lost update"]);
    assert!(grouped(&[&[&lost], &[&lost], &[&update, &differs]]).is_empty());
}

#[test]
fn writes_that_are_far_apart_are_no_conflict() {
    let lost = found("lost DUR lost-append n1", |_| ());
    for (is_sequential, groups) in [(false, 1), (true, 0)] {
        let update = found("update LIN lost-update n1", |one| {
            one.is_sequential = is_sequential
        });
        assert_eq!(grouped(&[&[&lost], &[&lost], &[&update]]).len(), groups);
    }
}

#[test]
fn leaks_on_a_single_node_have_one_cause() {
    let [database, snapshot, other] = [
        "database ENC-PLAIN clear-value n1",
        "snapshot ENC-PLAIN clear-value n1",
        "other ENC-PLAIN clear-value n2",
    ]
    .map(|text| found(text, |_| ()));
    assert_eq!(
        grouped(&[&[&database, &snapshot, &other]]),
        ["database snapshot"]
    );
}
