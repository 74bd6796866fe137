//! Tests the export of a run's registers in the format that the register models of Knossos expect.

use std::fs::File;

use elle_rs::history::file::Writer;
use elle_rs::history::{Action, Event, Kind, Op, Step};

use keyquake_test_support::Scene;

/// Returns operations on registers 1 and 2, and one transaction. Each operation has its own client.
fn operations() -> Vec<(Action, Kind)> {
    let swap = |value, old| Action::Swap { key: 1, value, old };
    let cas = |expected, value, swapped| Action::Cas {
        key: 2,
        expected,
        value,
        swapped,
    };
    vec![
        (swap(10, None), Kind::Ok),
        (swap(11, Some(10)), Kind::Ok),
        (Action::Write { key: 2, value: 20 }, Kind::Ok),
        (cas(20, 21, true), Kind::Ok),
        (cas(20, 22, false), Kind::Ok),
        (
            Action::Txn {
                steps: vec![Step::Append { key: 9, value: 1 }],
            },
            Kind::Ok,
        ),
        (
            Action::Read {
                key: 2,
                value: Some(21),
            },
            Kind::Ok,
        ),
        (swap(12, None), Kind::Info),
        (
            Action::Read {
                key: 1,
                value: Some(12),
            },
            Kind::Ok,
        ),
    ]
}

fn invocation(action: &Action) -> Action {
    match *action {
        Action::Read { key, .. } => Action::Read { key, value: None },
        Action::Swap { key, value, .. } => Action::Swap {
            key,
            value,
            old: None,
        },
        _ => action.clone(),
    }
}

#[test]
fn exports_each_register_as_a_knossos_history() {
    let scene = Scene::new();
    let file = scene.file("h.kqh", "");
    let mut writer = Writer::new(File::create(&file).unwrap()).unwrap();
    let mut index = 0;
    for (process, (action, kind)) in (0..).zip(operations()) {
        for (kind, action) in [(Kind::Invoke, invocation(&action)), (kind, action)] {
            index += 1;
            let op = Op {
                index,
                time_ns: index * 1_000,
                process,
                kind,
                action,
                node: None,
                error: None,
            };
            writer.append(&Event::Op(op)).unwrap();
        }
    }
    writer.finish().unwrap();
    let dir = scene.file("registers", "");
    std::fs::remove_file(&dir).unwrap();
    std::fs::create_dir(&dir).unwrap();
    let export = ["--model", "cas-register", "--export", &dir];
    let output = scene.run(&[&["check", &file], &export[..]].concat());
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    // Knossos' `(step model op)` reads only `:f` and `:value`.
    let lines = |key: u64| {
        let path = format!("{dir}/register-{key}.edn");
        let text = std::fs::read_to_string(&path).unwrap();
        let op = |line: &str| {
            let from = line.find(":type").unwrap();
            let (kind, rest) = line[from..].split_once(", :process").unwrap();
            let (_, rest) = rest.split_once(", ").unwrap();
            format!("{kind} {rest}")
        };
        text.lines().map(op).collect::<Vec<_>>()
    };
    assert_eq!(
        lines(1),
        [
            ":type :invoke :f :cas, :value [nil 10]}",
            ":type :ok :f :cas, :value [nil 10]}",
            ":type :invoke :f :cas, :value [10 11]}",
            ":type :ok :f :cas, :value [10 11]}",
            ":type :invoke :f :write, :value 12}",
            ":type :info :f :write, :value 12}",
            ":type :invoke :f :read, :value nil}",
            ":type :ok :f :read, :value 12}",
        ]
    );
    assert_eq!(
        lines(2)[4..6],
        [
            ":type :invoke :f :cas, :value [20 22]}",
            ":type :fail :f :cas, :value [20 22]}",
        ]
    );
    for key in [1, 2] {
        let path = format!("{dir}/register-{key}.edn");
        let output = scene.run(&["check", &path, "--model", "cas-register"]);
        assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    }
    // Existing files are not overwritten.
    let output = scene.run(&[&["check", &file], &export[..]].concat());
    assert!(output.code > 1 && output.stderr.contains("already exists"));
}
