//! Tests of which occurrences an entry accepts.

use std::collections::BTreeMap;
use std::fs;

use keyquake_trials::TrialRecord;
use serde_json::json;

use super::super::aggregate::tests::findings;
use super::super::tracked::tests::{earlier, signature, trial};
use super::*;

#[test]
fn accept_records_expiry_and_preserves_comments() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("known.toml");
    let finding = |name: &str, until: Option<&str>| KnownFinding {
        id: signature(name).id(),
        what: name.to_owned(),
        because: "issue 123".to_owned(),
        until: until.map(|date| date.parse().unwrap()),
        ..KnownFinding::default()
    };
    KnownFindings::accept(&path, finding("slow", Some("2027-03-01")), |_| false).unwrap();
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, format!("# ours\n{text}")).unwrap();
    KnownFindings::accept(&path, finding("late", None), |_| false).unwrap();
    assert!(!KnownFindings::accept(&path, finding("late", None), |_| false).unwrap());
    assert!(fs::read_to_string(&path).unwrap().starts_with("# ours\n"));

    let known = KnownFindings::read(&path).unwrap();
    // The two findings differ only in whether the file lists them as accepted.
    let both = ["slow", "other"];
    let found = known.findings([trial("1", &both), trial("2", &both)].iter());
    let of = |name: &str| {
        let mut found = found.iter();
        found
            .find(|(one, _)| one.occurrence.anomaly == name)
            .unwrap()
            .1
    };
    let slow = of("slow").expect("the finding is accepted");
    assert!(!slow.is_over("2027-03-01".parse().unwrap()));
    assert!(slow.is_over("2027-03-02".parse().unwrap()));
    assert_eq!(of("other"), None);
}

/// Creates a known-findings file that lists all findings of these trials as accepted.
fn accepting(trials: &[TrialRecord]) -> KnownFindings {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("known.toml");
    for finding in findings(trials.iter()) {
        for known in KnownFinding::of(&finding, "issue 1", None) {
            assert!(KnownFindings::accept(&path, known.clone(), |_| false).unwrap());
            assert!(!KnownFindings::accept(&path, known, |_| false).unwrap());
        }
    }
    KnownFindings::read(&path).unwrap()
}

/// Returns the explanations of a trial's unaccepted findings.
fn open(known: &KnownFindings, trial: &TrialRecord) -> Vec<String> {
    let found = known.findings([trial].into_iter()).into_iter();
    let open = found.filter(|(_, entry)| entry.is_none());
    open.map(|(one, _)| one.occurrence.explanation).collect()
}

#[test]
fn former_id_accepts_everything_that_it_covered() {
    let known: KnownFindings = toml::from_str(
        "format = 1\n[[finding]]\nid = \"F-taq6\"\nwhat = \"stale reads\"\nbecause = \"x\"\n",
    )
    .unwrap();
    let with = |name: &str, former: &[&str]| {
        let mut trial = trial("1", &[name]);
        trial.occurrences[0].earlier = earlier(json!({"former": former}));
        trial
    };
    let none = [] as [String; 0];
    for name in ["old answers of followers", "old answers of the leader"] {
        assert_eq!(open(&known, &with(name, &["clients: out of order"])), none);
    }
    let both = with("old answers", &["clients: out of order", "clients: lost"]);
    assert_eq!(open(&known, &both), ["old answers in 1"]);
    assert_eq!(open(&known, &with("lost", &["clients: lost"])).len(), 1);
}

#[test]
fn accepted_finding_does_not_mask_new_consequences() {
    let with = |masked: &[&str]| {
        let mut trial = trial("1", &["CONV row-missing"]);
        trial.occurrences[0].behind = self::trial("1", masked).occurrences;
        trial
    };
    let known = accepting(&[with(&["ROL-RESTART exit"])]);
    let none = [] as [String; 0];
    assert_eq!(open(&known, &with(&["ROL-RESTART exit"])), none);
    let leak = with(&["ENC-PLAIN clear-value"]);
    assert_eq!(open(&known, &leak), ["ENC-PLAIN clear-value in 1"]);
}

#[test]
fn a_consequence_is_accepted_only_together_with_its_cause() {
    let mut both = trial("1", &["cause"]);
    both.occurrences[0].behind = trial("1", &["effect"]).occurrences;
    let mut known = accepting(std::slice::from_ref(&both));
    assert!(open(&known, &both).is_empty());
    let unrelated = trial("2", &["cause", "effect"]);
    assert_eq!(open(&known, &unrelated), ["effect in 2"]);
    known.findings[0].id_version = 0;
    assert!(open(&known, &unrelated).is_empty());
    assert_eq!(open(&known, &trial("2", &["effect"])), ["effect in 2"]);
}

#[test]
fn a_finding_that_two_entries_accept_is_listed_once() {
    let mut both = trial("1", &["cause"]);
    both.occurrences[0].behind = trial("1", &["effect"]).occurrences;
    let trials = [
        both,
        trial("2", &["effect"]),
        trial("3", &["cause", "effect"]),
    ];
    assert_eq!(accepting(&trials).findings(trials.iter()).len(), 2);
}

#[test]
fn the_same_symptom_in_other_circumstances_is_new() {
    use Circumstance::{NodeJoined, NodeWithoutKeys};
    let leak = |circumstances: &[Circumstance]| {
        let mut trial = trial("1", &["leak"]);
        trial.occurrences[0].violations[0].circumstances = circumstances.iter().copied().collect();
        trial
    };
    let mut known = accepting(&[leak(&[NodeWithoutKeys])]);
    assert!(open(&known, &leak(&[NodeWithoutKeys, NodeJoined])).is_empty());
    assert_eq!(open(&known, &leak(&[NodeJoined])), ["leak in 1"]);
    assert_eq!(open(&known, &leak(&[])), ["leak in 1"]);
    // Simulate an entry written by an earlier version.
    known.findings[0].circumstances = None;
    assert!(open(&known, &leak(&[])).is_empty());
}

#[test]
fn worse_damage_reopens_a_finding() {
    let outage = |seconds, is_fatal| {
        let mut trial = trial("1", &["unavailable"]);
        let violation = &mut trial.occurrences[0].violations[0];
        (violation.extent, violation.is_fatal) = (seconds, is_fatal);
        trial
    };
    let reopening = |known: &KnownFindings, trial: TrialRecord| {
        let (finding, entry) = known.findings([&trial].into_iter()).remove(0);
        entry.is_none().then(|| known.reopening(&finding).unwrap())
    };
    let mut known = accepting(&[outage(5, false)]);
    assert_eq!(reopening(&known, outage(12, false)), None);
    assert!(
        reopening(&known, outage(40, false))
            .unwrap()
            .ends_with("now seen with 40")
    );
    assert!(
        reopening(&known, outage(5, true))
            .unwrap()
            .ends_with("now it did not")
    );
    assert_eq!(
        reopening(&accepting(&[outage(5, true)]), outage(90, true)),
        None
    );
    // Simulate an entry written by an earlier version.
    known.findings[0].extent = None;
    assert_eq!(reopening(&known, outage(40, false)), None);
    assert!(reopening(&known, outage(5, true)).is_some());
}

#[test]
fn findings_with_colliding_ids_stay_distinct() {
    let mut known: BTreeMap<String, String> = BTreeMap::new();
    let mut names = (0..).map(|number| format!("CONV anomaly-{number}"));
    let (one, other) = names
        .find_map(|name| {
            let other = known.insert(signature(&name).id(), name.clone());
            other.map(|other| (name, other))
        })
        .unwrap();
    let known = accepting(&[trial("1", &[&one])]);
    let none = [] as [String; 0];
    assert_eq!(open(&known, &trial("2", &[&one])), none);
    assert_eq!(open(&known, &trial("2", &[&other])).len(), 1);
}

#[test]
fn rereads_the_file_and_ignores_invalid_content() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("known.toml");
    let mut file = KnownFile::open(Some(path.clone())).unwrap();
    assert_eq!(file.read().findings.len(), 0);
    let text = "format = 1\n[[finding]]\nid = \"F-taq6\"\nbecause = \"x\"\n";
    fs::write(&path, text).unwrap();
    assert_eq!(file.read().findings.len(), 1);
    fs::write(&path, "format = 1\n[[finding").unwrap();
    assert_eq!(file.read().findings.len(), 1);
    fs::remove_file(&path).unwrap();
    assert_eq!(file.read().findings.len(), 0);
}

#[test]
fn an_earlier_entry_accepts_an_outage_under_any_of_its_released_names() {
    let mut outage = trial("1", &["unavailable"]);
    outage.occurrences[0].earlier = earlier(json!({"renamed": ["unavailable", "no writes"]}));
    let mut known = accepting(&[trial("0", &["no writes"])]);
    assert_eq!(open(&known, &outage).len(), 1);
    known.findings[0].id_version = 0;
    assert!(open(&known, &outage).is_empty());
    // For other findings, the second name is that of a symptom.
    outage.occurrences[0].anomaly = "exit".to_owned();
    assert_eq!(open(&known, &outage).len(), 1);
}

#[test]
fn only_an_earlier_catch_all_accepts_specific_findings() {
    let mut both = trial("1", &["no key", "no log"]);
    for one in &mut both.occurrences {
        one.earlier = earlier(json!({"catch_alls": ["halts"]}));
    }
    assert_eq!(
        open(&accepting(&[trial("0", &["no key"])]), &both),
        ["no log in 1"]
    );
    let mut known = accepting(&[trial("0", &["halts"])]);
    assert_eq!(open(&known, &both).len(), 2);
    for version in [0, 1] {
        known.findings[0].id_version = version;
        assert!(open(&known, &both).is_empty());
    }
}

#[test]
fn only_an_earlier_entry_accepts_the_findings_that_were_split_off() {
    let mut both = trial("1", &["lost", "lost over grpc"]);
    both.occurrences[1].earlier = earlier(json!({"renamed": ["lost"]}));
    let mut known = accepting(&[trial("0", &["lost"])]);
    assert_eq!(open(&known, &both), ["lost over grpc in 1"]);
    known.findings[0].id_version = 0;
    assert!(open(&known, &both).is_empty());
}
