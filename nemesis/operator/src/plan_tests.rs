//! Tests for parsing, serializing and validating steps and triggers.

use std::time::Duration;

use keyquake_nemesis::{PlannedFault, Target, Trigger, may_be_hit, validate};
use serde::de::DeserializeSeed;
use serde::{Deserialize, Deserializer, Serialize};

use super::*;

/// A plan that contains only faults.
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
fn steps_round_trip() {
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
fn rejects_invalid_steps() {
    let cases = [
        (
            "fault = \"roll\"\ntarget = \"n1\"",
            "`roll` changes nothing; set `release`",
        ),
        (
            "fault = \"roll\"\nrelease = \"6b\"",
            "missing field `target`",
        ),
        (
            "fault = \"roll\"\ntarget = \"n1\"\nrelease = \"6b\"\nfor = \"1s\"",
            "`roll` is a step and is never healed, so it does not take `for`",
        ),
        (
            "fault = \"roll\"\ntarget = [\"n1 -> n2\"]\nrelease = \"6b\"",
            "the target of `roll` must be",
        ),
        (
            "fault = \"roll\"\ntarget = \"n1\"\nencryption = \"maybe\"",
            "unknown variant `maybe`, expected `on` or `off`",
        ),
        ("fault = \"admin\"", "missing field `call`"),
        (
            "fault = \"admin\"\ncall = \"rotate\"",
            "unknown call `rotate`; expected one of bootstrap, enable-storage-envelope",
        ),
        (
            "fault = \"admin\"\ncall = \"bootstrap\"\ntarget = [\"n2\", \"n3\"]",
            "the target of `admin` must be \"leader\" (the default), \"follower\" or one node",
        ),
        (
            "fault = \"admin\"\ncall = \"bootstrap\"\nepoch = 3",
            "`bootstrap` does not take `epoch`",
        ),
        (
            "fault = \"admin\"\ncall = \"bootstrap\"\nsend = \"thrice\"",
            "unknown variant `thrice`, expected one of `once`, `twice`, `concurrent`, `late`",
        ),
        (
            "fault = \"admin\"\ncall = \"bootstrap\"\nexpect = \"declined\"",
            "unknown outcome `declined`; expected one of accepted, refused",
        ),
        (
            "fault = \"roll\"\ntarget = \"n1\"\ntamper = [\"sidecar-eaten\"]",
            "unknown variant `sidecar-eaten`",
        ),
        (
            "fault = \"member\"\ntarget = \"n4\"",
            "missing field `change`: `member` needs one of add-learner",
        ),
        (
            "fault = \"member\"\ntarget = \"n4\"\nchange = \"promote\"\nkek = \"foreign\"",
            "`promote` does not start a node",
        ),
        (
            "fault = \"transfer\"\ntarget = \"leader\"",
            "the target of `transfer` must be \"follower\" or one node",
        ),
        (
            "fault = \"kill\"\ntarget = \"n1\"\nfor = \"1s\"\nexpect = \"serves\"",
            "`kill` does not take `expect`",
        ),
        (
            "fault = \"kill\"\ntarget = \"n1\"\nfor = \"1s\"\ncall = \"bootstrap\"",
            "`kill` does not take `call`",
        ),
        ("fault = \"kill\"\ntarget = \"n1\"", "missing field `for`"),
    ];
    for (step, reason) in cases {
        let error = parse(&format!("[[faults]]\nat = \"1s\"\n{step}\n"));
        let error = error.unwrap_err().to_string();
        assert!(
            error.contains("line ") && error.contains(reason),
            "{error}\nmust contain a line number and {reason}"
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
fn during_trigger_refers_to_preceding_call() {
    let schedule = parse(ONE_LINE_EACH).unwrap();
    let when = schedule[1].when.as_ref().unwrap();
    assert_eq!(when.trigger, Trigger::During("rotate-storage".to_owned()));
    assert_eq!(schedule[1].at, Duration::from_millis(5));
    assert_eq!(validate(&schedule, 3, 0).unwrap(), Duration::from_secs(5));
    let written = to_toml(&schedule);
    assert_eq!(parse(&written).unwrap(), schedule, "{written}");
}

const DURING_TASK: &str = r#"
faults = [
  { at = "5s", fault = "task", name = "defragment", target = "n2" },
  { when = { during = "defragment" }, after = "2ms", for = "1s", fault = "kill", target = "n2" },
]
"#;

#[test]
fn during_trigger_refers_to_preceding_task() {
    let schedule = parse(DURING_TASK).unwrap();
    validate(&schedule, 3, 0).unwrap();
    assert!(may_be_hit(&schedule, 0));
    assert_eq!(parse(&to_toml(&schedule)).unwrap(), schedule);
    let other_task = with(DURING_TASK, "name = \"defragment\"", "name = \"compact\"");
    let error = parse(&other_task).unwrap_err().to_string();
    assert!(error.contains("unknown call `defragment`"), "{error}");
}

const TRIGGERS: &str = r#"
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
fn triggers_round_trip() {
    let schedule = parse(TRIGGERS).unwrap();
    let triggers: Vec<_> = schedule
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
    let query = "leader";
    let response_trigger = Trigger::Answer {
        question: query,
        node: None,
    };
    let between = Trigger::Between {
        call: "rotate-storage",
        question: "active-storage-key",
    };
    assert_eq!(
        triggers,
        [
            (Trigger::Operations(500), Some(4)),
            (log, None),
            (between, None),
            (Trigger::During("rotate-storage".to_owned()), None),
            (response_trigger, Some(15)),
        ]
    );
    let written = to_toml(&schedule);
    assert_eq!(parse(&written).unwrap(), schedule, "{written}");
    // The last trigger may fire 15 s after its group starts, and the pause then lasts 1 s.
    assert_eq!(validate(&schedule, 3, 0).unwrap(), Duration::from_secs(28));
    // Check which calls a fault may interrupt. The second `rotate-storage` is among them, because it is in the same
    // group as the first.
    let struck: Vec<_> = (0..schedule.len())
        .map(|number| may_be_hit(&schedule, number))
        .collect();
    assert_eq!(struck, [false, true, true, false, true, false]);
}

/// Returns the schedule with part of its text replaced.
fn with(schedule: &str, from: &str, to: &str) -> String {
    assert!(schedule.contains(from));
    schedule.replacen(from, to, 1)
}

#[test]
fn rejects_invalid_triggers_with_line_number() {
    let during = "{ during = \"rotate-storage\" }";
    let cases = [
        (
            "when = {",
            "at = \"3s\", when = {",
            "`kill` takes either `at` or `when`, not both",
        ),
        (
            "when = { during = \"rotate-storage\" }, ",
            "",
            "`after` of `kill` is a delay after a trigger, so it requires `when`",
        ),
        (
            "after = \"5ms\", for",
            "afterwards = \"5ms\", for",
            "unknown field `afterwards`",
        ),
        (
            "after = \"5ms\"",
            "within = \"5ms\"",
            "`during` waits until `rotate-storage` returns, so it does not take `within`",
        ),
        (
            "at = \"2s\"",
            "at = \"2s\", within = \"1s\"",
            "`within` of `admin` is the timeout of a trigger, so it requires `when`",
        ),
        (
            during,
            "{ during = \"rotate\" }",
            "unknown call `rotate`; expected one of bootstrap",
        ),
        (
            during,
            "{ }",
            "`when` needs exactly one of `during`, `sent`, `between` or `applying` (a call)",
        ),
        (
            during,
            "{ operations = 3, log = \"x\" }",
            "`when` needs exactly one",
        ),
        (
            during,
            "{ operations = 0 }",
            "`operations` must be at least 1",
        ),
        (
            during,
            "{ operations = 3, node = \"n1\" }",
            "`node` in `when` only applies to `log`, `answer` and `file`",
        ),
        (during, "{ log = \"\" }", "`log` must not be empty"),
        (
            during,
            "{ log = \"x\", node = \"one\" }",
            "`one` is not a node name",
        ),
        (
            during,
            "{ answer = \"key\" }",
            "unknown variant `key`, expected one of `active-storage-key`",
        ),
        (
            during,
            "{ between = \"resync\" }",
            "`between` cannot be used with `resync`",
        ),
        (
            during,
            "{ applying = \"resync\" }",
            "`applying` cannot be used with `resync`",
        ),
        (
            during,
            "{ applying = \"rotate-storage\" }, within = \"1s\"",
            "`applying` takes neither `after` nor `within`",
        ),
    ];
    for (from, to, reason) in cases {
        let error = parse(&with(ONE_LINE_EACH, from, to))
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("line ") && error.contains(reason),
            "{error}\nmust contain a line number and {reason}"
        );
    }
}

#[test]
fn rejects_triggers_that_cannot_fire() {
    let expected =
        "so it must follow the `admin` or `task` step that sends it, with no `at` entry in between";
    let cases = [
        (
            with(ONE_LINE_EACH, "during = \"rotate-storage\"", "during = \"rotate-raft\""),
            3,
            format!("fault 2 of the schedule (`kill` 5ms after rotate-raft was sent) is invalid: its trigger refers to \
                 `rotate-raft`, {expected}"),
        ),
        (
            with(TRIGGERS, "node = \"n2\"", "node = \"n4\""),
            3,
            "fault 2 of the schedule (`admin` 1s after n4 logged \"serving \\\"all\\\"\") is invalid: there is no \
             n4".to_owned(),
        ),
        (
            with(ONE_LINE_EACH, "during", "between"),
            1,
            "fault 2 of the schedule (`kill` 5ms after the first member applied rotate-storage) is invalid: \
             `between` needs at least two nodes".to_owned(),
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
fn several_faults_can_hit_one_call_unless_they_conflict() {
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
        error.contains("n1 is in use until 4s 5ms by fault 2 (`kill`)"),
        "{error}"
    );
}
