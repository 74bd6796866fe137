//! Steps and triggers of plans read, written, and refused.

use std::time::Duration;

use keyquake_nemesis::{PlannedFault, Target, Trigger, may_be_hit, validate};
use serde::de::DeserializeSeed;
use serde::{Deserialize, Deserializer, Serialize};

use super::*;

/// A plan that has nothing but faults.
#[derive(Serialize, Deserialize)]
struct Plan {
    #[serde(default, deserialize_with = "faults")]
    faults: Vec<PlannedFault>,
}

fn faults<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<PlannedFault>, D::Error> {
    CATALOGUE.deserialize(deserializer)
}

pub(crate) fn parse(text: &str) -> Result<Vec<PlannedFault>, toml::de::Error> {
    Ok(toml::from_str::<Plan>(text)?.faults)
}

pub(crate) fn to_toml(schedule: &[PlannedFault]) -> String {
    let faults = schedule.to_vec();
    toml::to_string(&Plan { faults }).unwrap()
}

const BY_HAND: &str = r#"
[[faults]]
at = "90s"
fault = "roll"
target = ["n1", "n2"]
release = "6b"
encryption = "on"

[[faults]]
at = "100s"
fault = "admin"
call = "rotate-storage"

[[faults]]
at = "110s"
for = "100ms"
fault = "restart"
target = "all"
"#;

#[test]
fn hand_written_steps_are_read_and_written_alike() {
    let schedule = parse(BY_HAND).unwrap();
    let roll = Roll {
        release: Some("6b".to_owned()),
        flags: FlagChange {
            encryption: Some(Switch::On),
            ..FlagChange::default()
        },
        tampers: vec![],
    };
    assert_eq!(Roll::of(&schedule[0]), Some(roll));
    assert_eq!(schedule[0].title(), "roll to 6b, encryption on");
    assert_eq!(schedule[1].target, Target::Leader);
    assert_eq!(
        CallRequest::of(&schedule[1]),
        Some(CallRequest::once(Call::RotateStorage))
    );
    assert_eq!(schedule[1].title(), "admin rotate-storage");
    assert_eq!(schedule[2].target, Target::All);
    assert_eq!(
        (CallRequest::of(&schedule[2]), Roll::of(&schedule[2])),
        (None, None)
    );
    validate(&schedule, 3, 0).unwrap();
    assert_eq!(parse(&to_toml(&schedule)).unwrap(), schedule);
}

#[test]
fn steps_that_make_no_sense_are_refused() {
    let cases = [
        (
            "fault = \"roll\"\ntarget = \"n1\"",
            "`roll` changes nothing: give `release`",
        ),
        (
            "fault = \"roll\"\nrelease = \"6b\"",
            "missing field `target`",
        ),
        (
            "fault = \"roll\"\ntarget = \"n1\"\nrelease = \"6b\"\nfor = \"1s\"",
            "`roll` stays, so it can't have `for`",
        ),
        (
            "fault = \"roll\"\ntarget = [\"n1 -> n2\"]\nrelease = \"6b\"",
            "`roll` is aimed at",
        ),
        (
            "fault = \"roll\"\ntarget = \"n1\"\nencryption = \"maybe\"",
            "unknown variant `maybe`, expected `on` or `off`",
        ),
        ("fault = \"admin\"", "missing field `call`"),
        (
            "fault = \"admin\"\ncall = \"rotate\"",
            "there is no call `rotate`; there are bootstrap, enable-storage-envelope",
        ),
        (
            "fault = \"admin\"\ncall = \"bootstrap\"\ntarget = [\"n2\", \"n3\"]",
            "`admin` is aimed at \"leader\" (which may be left out), \"follower\" or one node",
        ),
        (
            "fault = \"admin\"\ncall = \"bootstrap\"\nepoch = 3",
            "`bootstrap` has no `epoch`",
        ),
        (
            "fault = \"admin\"\ncall = \"bootstrap\"\nsend = \"thrice\"",
            "unknown variant `thrice`, expected one of `once`, `twice`, `concurrent`, `late`",
        ),
        (
            "fault = \"admin\"\ncall = \"bootstrap\"\nexpect = \"declined\"",
            "`declined` is no outcome; there are accepted, refused",
        ),
        (
            "fault = \"roll\"\ntarget = \"n1\"\ntamper = [\"sidecar-eaten\"]",
            "unknown variant `sidecar-eaten`",
        ),
        (
            "fault = \"member\"\ntarget = \"n4\"",
            "missing field `change`: what `member` does, one of add-learner",
        ),
        (
            "fault = \"member\"\ntarget = \"n4\"\nchange = \"promote\"\nkek = \"foreign\"",
            "`promote` starts no node",
        ),
        (
            "fault = \"transfer\"\ntarget = \"leader\"",
            "`transfer` is aimed at \"follower\" or one node",
        ),
        (
            "fault = \"kill\"\ntarget = \"n1\"\nfor = \"1s\"\nexpect = \"serves\"",
            "`kill` has no `expect`",
        ),
        (
            "fault = \"kill\"\ntarget = \"n1\"\nfor = \"1s\"\ncall = \"bootstrap\"",
            "`kill` has no `call`",
        ),
        ("fault = \"kill\"\ntarget = \"n1\"", "missing field `for`"),
    ];
    for (step, reason) in cases {
        let error = parse(&format!("[[faults]]\nat = \"1s\"\n{step}\n"));
        let error = error.unwrap_err().to_string();
        assert!(
            error.contains("line ") && error.contains(reason),
            "{error}\nmust name a line and {reason}"
        );
    }
}

const ONE_LINE_EACH: &str = r#"
faults = [
  { at = "2s", fault = "admin", call = "rotate-storage" },
  { when = { during = "rotate-storage" }, after = "5ms", for = "2s", fault = "kill", target = "leader" },
  { at = "5s", fault = "admin", call = "rotate-raft" },
]
"#;

#[test]
fn a_fault_hits_the_call_before_it() {
    let schedule = parse(ONE_LINE_EACH).unwrap();
    let when = schedule[1].when.as_ref().unwrap();
    assert_eq!(when.trigger, Trigger::During("rotate-storage"));
    assert_eq!(schedule[1].at, Duration::from_millis(5));
    assert_eq!(validate(&schedule, 3, 0).unwrap(), Duration::from_secs(5));
    let written = to_toml(&schedule);
    assert_eq!(parse(&written).unwrap(), schedule, "{written}");
}

const MOMENTS: &str = r#"
faults = [
  { when = { operations = 500 }, within = "4s", for = "1s", fault = "kill", target = "leader" },
  { when = { log = "serving \"all\"", node = "n2" }, after = "1s", fault = "admin", call = "rotate-raft" },
  { at = "12s", fault = "admin", call = "rotate-storage" },
  { when = { between = "rotate-storage" }, for = "2s", fault = "kill", target = "leader" },
  { when = { during = "rotate-storage" }, fault = "admin", call = "rotate-storage" },
  { when = { answer = "leader" }, within = "15s", for = "1s", fault = "pause", target = "n1" },
]
"#;

#[test]
fn every_moment_is_read_and_written_alike() {
    let schedule = parse(MOMENTS).unwrap();
    let moments: Vec<_> = schedule
        .iter()
        .filter_map(|planned| planned.when.as_ref())
        .map(|when| {
            (
                when.trigger.clone(),
                when.within.map(|within| within.as_secs()),
            )
        })
        .collect();
    let log = Trigger::Log {
        text: "serving \"all\"".to_owned(),
        node: Some(1),
    };
    let question = "leader";
    let answer = Trigger::Answer {
        question,
        node: None,
    };
    let between = Trigger::Between {
        call: "rotate-storage",
        question: "active-storage-key",
    };
    assert_eq!(
        moments,
        [
            (Trigger::Operations(500), Some(4)),
            (log, None),
            (between, None),
            (Trigger::During("rotate-storage"), None),
            (answer, Some(15)),
        ]
    );
    let written = to_toml(&schedule);
    assert_eq!(parse(&written).unwrap(), schedule, "{written}");
    // The last moment may come 15 s after its group began, and the pause is held for 1 s then.
    assert_eq!(validate(&schedule, 3, 0).unwrap(), Duration::from_secs(28));
    // Calls that something may hit, the second one among them: the first is in its group.
    let struck = (0..schedule.len()).map(|number| may_be_hit(&schedule, number));
    let struck: Vec<_> = struck.collect();
    assert_eq!(struck, [false, true, true, false, true, false]);
}

/// The schedule with a piece of its text replaced.
fn with(schedule: &str, from: &str, to: &str) -> String {
    assert!(schedule.contains(from));
    schedule.replacen(from, to, 1)
}

#[test]
fn moments_that_make_no_sense_are_refused_with_their_line() {
    let during = "{ during = \"rotate-storage\" }";
    let cases = [
        (
            "when = {",
            "at = \"3s\", when = {",
            "`kill` begins `at` a time or `when` something happens, not both",
        ),
        (
            "when = { during = \"rotate-storage\" }, ",
            "",
            "`after` of `kill` counts from its `when`, and there is none",
        ),
        (
            "after = \"5ms\", for",
            "afterwards = \"5ms\", for",
            "unknown field `afterwards`",
        ),
        (
            "after = \"5ms\"",
            "within = \"5ms\"",
            "`during` waits until `rotate-storage` is answered, so it can't have `within`",
        ),
        (
            "at = \"2s\"",
            "at = \"2s\", within = \"1s\"",
            "`within` of `admin` says how long its `when` is waited for",
        ),
        (
            during,
            "{ during = \"rotate\" }",
            "there is no call `rotate`; there are bootstrap",
        ),
        (
            during,
            "{ }",
            "`when` says one thing: `during` or `between` (a call)",
        ),
        (
            during,
            "{ operations = 3, log = \"x\" }",
            "`when` says one thing",
        ),
        (during, "{ operations = 0 }", "`operations` counts from 1"),
        (
            during,
            "{ operations = 3, node = \"n1\" }",
            "only `log`, `answer` and `file` of `when` are of a `node`",
        ),
        (during, "{ log = \"\" }", "`log` needs a text"),
        (
            during,
            "{ log = \"x\", node = \"one\" }",
            "`one` is no node",
        ),
        (
            during,
            "{ answer = \"key\" }",
            "unknown variant `key`, expected one of `active-storage-key`",
        ),
        (
            during,
            "{ between = \"resync\" }",
            "no member shows in its keys that `resync` was done",
        ),
    ];
    for (from, to, reason) in cases {
        let error = parse(&with(ONE_LINE_EACH, from, to))
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("line ") && error.contains(reason),
            "{error}\nmust name a line and {reason}"
        );
    }
}

#[test]
fn moments_that_can_not_come_are_refused() {
    let behind = "so it has to stand behind the `admin` that makes this call, with nothing `at` a time between them";
    let cases = [
        (
            with(ONE_LINE_EACH, "during = \"rotate-storage\"", "during = \"rotate-raft\""),
            3,
            format!("fault 2 of the schedule (`kill` 5ms after rotate-raft was sent) can't be: it is to hit `rotate-raft`, {behind}"),
        ),
        (
            with(MOMENTS, "node = \"n2\"", "node = \"n4\""),
            3,
            "fault 2 of the schedule (`admin` 1s after the log of n4 said \"serving \\\"all\\\"\") can't be: there is no n4".to_owned(),
        ),
        (
            with(ONE_LINE_EACH, "during", "between"),
            1,
            "fault 2 of the schedule (`kill` 5ms after the first member showed rotate-storage) can't be: `between` needs two nodes".to_owned(),
        ),
    ];
    for (text, nodes, reason) in cases {
        let error = validate(&parse(&text).unwrap(), nodes, 0)
            .unwrap_err()
            .to_string();
        assert!(error.starts_with(&reason), "{error}");
    }
}

#[test]
fn several_faults_hit_one_call_unless_they_are_in_each_others_way() {
    let second = |target: &str| {
        let line = format!(
            "\n  {{ when = {{ during = \"rotate-storage\" }}, for = \"1s\", fault = \"pause\", target = \"{target}\" }},\n  {{ at = \"5s\""
        );
        let text = with(ONE_LINE_EACH, "target = \"leader\"", "target = \"n1\"");
        let text = with(&text, "\n  { at = \"5s\"", &line);
        validate(&parse(&text).unwrap(), 3, 0)
    };
    second("n2").unwrap();
    let error = second("n1").unwrap_err().to_string();
    assert!(
        error.contains("n1 is held until 4s 5ms by fault 2 (`kill`)"),
        "{error}"
    );
}
