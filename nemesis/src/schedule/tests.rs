//! Tests for parsing, serializing and validating schedules.

use serde::de::DeserializeSeed;
use serde::{Deserialize, Deserializer, Serialize};

use super::*;
use crate::catalogue::Catalogue;
use crate::faults::{KILL, PARTITION_HALVES, PARTITION_MAJORITY_RING, PARTITION_ONE, PAUSE};
use crate::until::Until;

#[derive(Serialize, Deserialize)]
struct Plan {
    #[serde(default, deserialize_with = "faults")]
    faults: Vec<PlannedFault>,
}

fn faults<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<PlannedFault>, D::Error> {
    Catalogue::FAULTS.deserialize(deserializer)
}

pub(crate) fn parse(text: &str) -> Result<Vec<PlannedFault>, toml::de::Error> {
    Ok(toml::from_str::<Plan>(text)?.faults)
}

pub(crate) fn to_toml(schedule: &[PlannedFault]) -> String {
    let faults = schedule.to_vec();
    toml::to_string(&Plan { faults }).unwrap()
}

pub(crate) fn validate(schedule: &[PlannedFault], nodes: u16) -> Result<Duration, ScheduleError> {
    super::validate(schedule, nodes, 0)
}

const BY_HAND: &str = r#"
[[faults]]
at = "3.2s"
for = "2500ms"
fault = "kill"
target = "leader"

[[faults]]
at = "1m 2s"
for = "2s"
fault = "pause"
target = ["n1", "n3"]

[[faults]]
at = "70s"
for = "2s"
fault = "partition-halves"
target = [["n1"], ["n2", "n3"]]

[[faults]]
at = "80s"
for = "2s"
fault = "partition-one-way"
target = ["n1 -> n2", "n3->n2"]

[[faults]]
at = "110s"
for = "100ms"
fault = "restart"
target = "all"
"#;

#[test]
fn schedules_round_trip() {
    let schedule = parse(BY_HAND).unwrap();
    assert_eq!(schedule[0].at, Duration::from_millis(3200));
    assert_eq!(schedule[1].target, Target::Nodes(vec![0, 2]));
    assert_eq!(
        schedule[2].target,
        Target::Groups(vec![vec![0], vec![1, 2]])
    );
    assert_eq!(schedule[3].target, Target::Cuts(vec![(0, 1), (2, 1)]));
    assert_eq!(schedule[4].target, Target::All);
    validate(&schedule, 3).unwrap();
    let text = to_toml(&schedule);
    assert!(
        text.contains("at = \"3.2s\"\nfor = \"2.5s\"\nfault = \"kill\"\ntarget = \"leader\"\n"),
        "{text}"
    );
    assert_eq!(parse(&text).unwrap(), schedule);
    assert_eq!(parse("").unwrap(), []);
}

#[test]
fn until_requires_one_isolated_node() {
    let away = |fault: &str, rest: &str| {
        parse(&format!(
            "[[faults]]\nat = \"1s\"\nuntil = \"snapshot\"\nfault = \"{fault}\"\n{rest}"
        ))
    };
    let bound = "for = \"9s\"\n";
    let read = away("pause", &format!("{bound}target = \"follower\"\n")).unwrap();
    assert_eq!(read[0].until, Some(Until::Snapshot));
    assert_eq!(parse(&to_toml(&read)).unwrap(), read);
    let cases = [
        ("pause", "target = \"n1\"\n", "missing field `for`"),
        (
            "pause",
            "for = \"9s\"\ntarget = \"leader\"\n",
            "must be \"follower\" or one node (\"n2\"), not `leader`",
        ),
        (
            "kill",
            "for = \"9s\"\ntarget = [\"n1\", \"n2\"]\n",
            "must be \"follower\"",
        ),
        (
            "restart",
            "target = \"n1\"\nfor = \"9s\"\n",
            "only applies to faults that isolate a node (kill, pause, partition-one, power-loss), not to `restart`",
        ),
    ];
    for (fault, rest, reason) in cases {
        let error = away(fault, rest).unwrap_err().to_string();
        assert!(
            error.contains("line 1") && error.contains(reason),
            "{error}"
        );
    }
}

/// Returns the parse error of a one-fault schedule in which one field is replaced.
fn error_with(field: &str, value: &str) -> String {
    let lines = [
        ("at", "\"1s\""),
        ("for", "\"1s\""),
        ("fault", "\"kill\""),
        ("target", "\"n1\""),
    ];
    let line = |(name, usual): (&str, &str)| {
        format!("{name} = {}\n", if name == field { value } else { usual })
    };
    let text = format!("[[faults]]\n{}", lines.map(line).concat());
    parse(&text).unwrap_err().to_string()
}

#[test]
fn errors_report_line_and_reason() {
    let cases = [
        (
            "fault",
            "\"kil\"",
            "line 4",
            "unknown fault `kil`; expected one of kill, pause, partition-one",
        ),
        ("at", "\"soon\"", "line 2", "`soon` is not a duration"),
        ("for", "3", "line 3", "invalid type: integer"),
        (
            "target",
            "\"boss\"",
            "line 5",
            "unknown target `boss`; expected one of \"leader\"",
        ),
        ("target", "[\"n0\"]", "line 5", "`n0` is not a node name"),
        ("target", "[]", "line 5", "the list of targets is empty"),
        (
            "target",
            "[\"n1\", [\"n2\"]]",
            "line 5",
            "either groups or names",
        ),
        (
            "target",
            "[\"n1 -> n1\"]",
            "line 5",
            "from a node to itself",
        ),
        (
            "target",
            "[[\"n1\"], [\"n2\"]]",
            "line 1",
            "the target of `kill` must be",
        ),
        ("for", "\"0s\"", "line 1", "must be greater than zero"),
    ];
    for (field, value, line, reason) in cases {
        let error = error_with(field, value);
        assert!(
            error.contains(line) && error.contains(reason),
            "{error}\nmust contain {line} and {reason}"
        );
    }
    let own = error_with("target", "\"n1\"\ncall = \"x\"");
    assert!(own.contains("unknown field `call`"), "{own}");
    let extra = parse("[[faults]]\nat = \"1s\"\nhold = \"1s\"\n")
        .unwrap_err()
        .to_string();
    assert!(
        extra.contains("line 3") && extra.contains("unknown field `hold`"),
        "{extra}"
    );
    let missing = parse("[[faults]]\nat = \"1s\"\nfor = \"1s\"\nfault = \"kill\"\n")
        .unwrap_err()
        .to_string();
    assert!(missing.contains("missing field `target`"), "{missing}");
}

#[test]
fn rejects_schedules_that_do_not_fit_the_cluster() {
    let planned = |at: u64, kind, target| PlannedFault::held(at * 1_000, 2_000, kind, target);
    let cases = [
        (
            planned(1, &KILL, Target::Nodes(vec![3])),
            3,
            "there is no n4: the last node is n3",
        ),
        (
            planned(1, &PARTITION_MAJORITY_RING, Target::Nodes(vec![0, 1])),
            2,
            "needs at least 3 nodes",
        ),
        (planned(1, &KILL, Target::Follower), 1, "has no follower"),
        (
            planned(1, &PARTITION_HALVES, Target::Groups(vec![vec![0], vec![1]])),
            3,
            "n3 is in neither half",
        ),
        (
            planned(1, &PARTITION_MAJORITY_RING, Target::Nodes(vec![0, 1, 2])),
            4,
            "n4 is not in the ring",
        ),
    ];
    for (fault, nodes, reason) in cases {
        let error = validate(&[fault], nodes).unwrap_err().to_string();
        assert!(
            error.starts_with("fault 1 of the schedule (`") && error.contains(reason),
            "{error}\nwanted: {reason}"
        );
    }
    let overlapping = |second: PlannedFault| {
        let kill = planned(1, &KILL, Target::Nodes(vec![0]));
        validate(&[kill, second], 3).map_err(|error| error.to_string())
    };
    let n1 = Target::Nodes(vec![0]);
    let error = overlapping(planned(2, &PAUSE, n1.clone())).unwrap_err();
    assert_eq!(
        error,
        "fault 2 of the schedule (`pause` at 2s) is invalid: n1 is in use until 3s by fault 1 (`kill`); concurrent \
         faults must affect different resources"
    );
    let error = overlapping(planned(0, &PAUSE, Target::Leader)).unwrap_err();
    let order = "the previous entry starts later, at 1s; list entries in chronological order";
    assert!(error.ends_with(order), "{error}");
    let end = Ok(Duration::from_secs(4));
    assert_eq!(overlapping(planned(2, &PAUSE, Target::Nodes(vec![1]))), end);
    assert_eq!(overlapping(planned(2, &PARTITION_ONE, n1.clone())), end);
    // It is not known in advance which node will be the leader.
    assert_eq!(overlapping(planned(2, &PAUSE, Target::Leader)), end);
    let five = Ok(Duration::from_secs(5));
    assert_eq!(overlapping(planned(3, &PAUSE, n1.clone())), five);
    let error = overlapping(planned(2, &KILL, Target::All)).unwrap_err();
    assert!(
        error.contains("one of its nodes is in use until 3s by fault 1"),
        "{error}"
    );
    let cuts = [1, 2].map(|at| planned(at, &PARTITION_ONE, Target::Leader));
    let error = validate(&cuts, 3).unwrap_err().to_string();
    assert!(
        error.contains("the network is in use until 3s by fault 1"),
        "{error}"
    );
}

#[test]
fn parses_and_validates_file_triggers() {
    let entry = |when: &str, more: &str| {
        format!(
            "[[faults]]\nwhen = {{ {when} }}\n{more}for = \"1s\"\nfault = \"kill\"\ntarget = \"n1\"\n"
        )
    };
    for when in [
        "file = \"*\", node = \"n1\"",
        "file = \"a.json\", event = \"renamed\", before = \"folder-sync\", number = 3, node = \"n1\"",
    ] {
        let schedule = parse(&entry(when, "")).unwrap();
        assert_eq!(parse(&to_toml(&schedule)).unwrap(), schedule, "{when}");
    }
    for (when, more, reason) in [
        ("file = \"\", node = \"n1\"", "", "a path suffix"),
        (
            "file = \"*\", event = \"read\", node = \"n1\"",
            "",
            "unknown file event `read`",
        ),
        (
            "file = \"*\", before = \"sync\", node = \"n1\"",
            "",
            "must be `folder-sync`",
        ),
        (
            "file = \"*\", number = 0, node = \"n1\"",
            "",
            "must be at least 1",
        ),
        ("log = \"x\", event = \"synced\"", "", "require `file`"),
        (
            "file = \"*\", node = \"n1\"",
            "after = \"1s\"\n",
            "does not take `after`",
        ),
    ] {
        let error = parse(&entry(when, more)).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}\nmust contain {reason}");
    }
}
