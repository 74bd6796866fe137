//! Tests of what a record keeps, and of the comparison of two records.

use std::fs;

use jiff::{Timestamp, ToSpan};
use keyquake_findings::ID_VERSION;

use super::changes::changes;
use super::files::RecordFiles;
use super::*;
use crate::findings::known::KnownFindings;
use crate::findings::tracked::tests::trial;

/// Returns `count` trials of each of ten plans. `found` gives the findings of a plan's nth trial.
fn trials(count: i64, found: impl Fn(i64, i64) -> Option<&'static str>) -> Vec<GateTrial> {
    let all = (0..count).flat_map(|number| (0..10).map(move |plan| (plan, number)));
    all.map(|(plan, number)| {
        let mut one = trial(&format!("{plan}-{number}"), found(plan, number).as_slice());
        (one.started, one.id_version) = (Timestamp::UNIX_EPOCH + number.seconds(), ID_VERSION);
        GateTrial::new(&plan.to_string(), "", BuildSide::Previous, one)
    })
    .collect()
}

/// Returns whether each change is new, and whether it is significant.
fn changed(before: Vec<GateTrial>, now: Vec<GateTrial>) -> Vec<(bool, bool)> {
    let [before, now] = [before, now].map(|trials| GateRecord {
        trials,
        ..GateRecord::default()
    });
    let all = changes(&before, &now, &KnownFindings::default());
    all.iter()
        .map(|one| (one.is_new, one.is_significant))
        .collect()
}

#[test]
fn a_loss_that_is_too_rare_for_a_gate_shows_in_the_next_record() {
    let once_in = |count: i64| {
        trials(20, move |plan, number| {
            ((plan + 10 * number) % count == 1).then_some("lost")
        })
    };
    let clean = || trials(20, |_, _| None);
    assert_eq!(changed(clean(), once_in(23)), [(true, true)]);
    assert_eq!(changed(clean(), once_in(101)), [(true, false)]);
    assert_eq!(changed(once_in(101), once_in(7)), [(false, true)]);
    assert_eq!(changed(once_in(7), once_in(7)), []);
    assert_eq!(changed(once_in(7), clean()), []);
}

#[test]
fn more_trials_of_a_plan_are_no_rise() {
    let always = |count| trials(count, |plan, _| (plan == 0).then_some("lost"));
    assert_eq!(changed(always(3), always(90)), []);
}

#[test]
fn old_trials_stay_only_for_their_symptoms() {
    let mut record = GateRecord::default();
    let all = trials(150, |plan, number| {
        (plan == 0 && number < 2).then_some("lost")
    });
    record.extend(all.clone());
    record.extend(all);
    assert_eq!(record.trials.len(), 10 * TRIALS_MAX + 1);
    assert_eq!(record.trials[0].trial.id, "0-1");
}

#[test]
fn a_torn_line_loses_one_trial_and_a_newer_format_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let files = RecordFiles::at(dir.path(), "store");
    files.extend("a", trials(1, |_, _| Some("lost"))).unwrap();
    let only = |dir: &std::path::Path| fs::read_dir(dir).unwrap().next().unwrap().unwrap().path();
    let path = only(&only(&only(dir.path())));
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, &text[..text.len() - 9]).unwrap();
    assert_eq!(files.find("a").unwrap().unwrap().trials.len(), 9);
    assert!(
        RecordFiles::at(dir.path(), "other")
            .find("a")
            .unwrap()
            .is_none()
    );
    fs::write(&path, text.replacen("\"format\":1", "\"format\":2", 1)).unwrap();
    assert!(
        files
            .find("a")
            .unwrap_err()
            .to_string()
            .contains("unsupported format 2")
    );
}
