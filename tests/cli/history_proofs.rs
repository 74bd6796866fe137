//! Tests that `keyquake check --model` leads with the shortest proof, on simulated histories with one bug each.

use keyquake_test_support::Scene;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const TRANSACTIONS: usize = 1_500;
const CLIENTS: usize = 5;
const KEYS: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    /// An append is acknowledged but not applied.
    Dropped,
    /// An append is removed after clients could read it.
    RolledBack,
    StaleRead,
}

/// A key, and the value to write or `None` for a read.
type Step = (usize, Option<usize>);

enum Client {
    Idle,
    Invoked(Vec<Step>, usize),
    Applied(String),
}

/// A strictly serializable store, apart from one occurrence of a bug.
struct Store {
    has_lists: bool,
    bug: Bug,
    versions: [Vec<usize>; KEYS],
    /// The text that identifies the wrong operation, once the bug has occurred.
    culprit: Option<String>,
}

impl Store {
    fn request(&self, (key, value): Step) -> String {
        let write = if self.has_lists { "append" } else { "w" };
        value.map_or(format!("[:r {key} nil]"), |value| {
            format!("[:{write} {key} {value}]")
        })
    }

    /// Applies a step of the transaction on `line`, and returns its response.
    fn apply(&mut self, step @ (key, value): Step, line: usize) -> String {
        let versions = &mut self.versions[key];
        let is_due = self.culprit.is_none() && line > TRANSACTIONS && versions.len() > 20;
        if let Some(value) = value {
            versions.push(value);
            if is_due && self.bug != Bug::StaleRead {
                let age = if self.bug == Bug::Dropped { 1 } else { 5 };
                let lost = versions.remove(versions.len() - age);
                self.culprit = Some(format!(
                    "lost-append: key {key} lost 1 acknowledged append, [{lost}]"
                ));
            }
            return self.request(step);
        }
        let mut visible = &versions[..];
        if is_due && self.bug == Bug::StaleRead {
            visible = &visible[..visible.len() - 15];
            self.culprit = Some(format!("(started at line {line}) missed"));
        }
        match visible.last() {
            Some(_) if self.has_lists => format!("[:r {key} {visible:?}]"),
            Some(last) => format!("[:r {key} {last}]"),
            None => self.request(step),
        }
    }
}

/// Returns a history, and the text that identifies its wrong operation.
fn simulate(seed: u64, has_lists: bool, bug: Bug) -> (String, String) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut store = Store {
        has_lists,
        bug,
        versions: Default::default(),
        culprit: None,
    };
    let mut clients = [const { Client::Idle }; CLIENTS];
    let mut lines = Vec::new();
    while lines.len() < 2 * TRANSACTIONS {
        let (process, line) = (rng.random_range(0..CLIENTS), lines.len() + 1);
        let mut record = |kind: &str, steps: &str| {
            lines.push(format!(
                "{{:process {process}, :type :{kind}, :f :txn, :value [{steps}]}}\n"
            ));
        };
        clients[process] = match &clients[process] {
            Client::Idle => {
                let first = rng.random_range(0..KEYS);
                let keys = first..first + rng.random_range(1..=4);
                let steps = Vec::from_iter(
                    keys.map(|key| (key % KEYS, rng.random_bool(0.5).then_some(line))),
                );
                record(
                    "invoke",
                    &String::from_iter(steps.iter().map(|&step| store.request(step))),
                );
                Client::Invoked(steps, line)
            }
            Client::Invoked(steps, line) => {
                Client::Applied(steps.iter().map(|&step| store.apply(step, *line)).collect())
            }
            Client::Applied(response) => {
                record("ok", response);
                Client::Idle
            }
        };
    }
    (lines.concat(), store.culprit.expect("the bug occurred"))
}

fn assert_leads_with_culprit(model: &str, bug: Bug) {
    let scene = Scene::new();
    for seed in 0..20 {
        let (history, culprit) = simulate(seed, model == "list-append", bug);
        let file = scene.file("history.edn", history);
        let certificate = format!("{file}.certificate");
        let output = scene.run(&[
            "check",
            &file,
            "--model",
            model,
            "--certificate",
            &certificate,
        ]);
        let text = &output.stdout;
        assert_eq!(output.code, 1, "seed {seed}: {text}{}", output.stderr);
        let first = text.lines().nth(1).expect("a finding");
        assert!(first.contains(&culprit), "seed {seed}: {culprit}: {text}");
        assert!(
            text.split_whitespace().count() <= 250,
            "seed {seed}: {text}"
        );
        assert_eq!(
            scene.run(&["verify", &certificate, &file]).code,
            0,
            "seed {seed}"
        );
    }
}

#[test]
fn names_a_dropped_append() {
    assert_leads_with_culprit("list-append", Bug::Dropped);
}

#[test]
fn names_a_rolled_back_append() {
    assert_leads_with_culprit("list-append", Bug::RolledBack);
}

#[test]
fn names_a_stale_read_of_a_list() {
    assert_leads_with_culprit("list-append", Bug::StaleRead);
}

#[test]
fn names_a_stale_read_of_a_register() {
    assert_leads_with_culprit("rw-register", Bug::StaleRead);
}

#[test]
fn json_keeps_the_cycles_and_omits_proofs_that_the_level_allows() {
    let scene = Scene::new();
    let file = scene.file("history.edn", simulate(0, true, Bug::Dropped).0);
    for (level, is_proof) in [
        ("strict-serializable", true),
        ("strong-session-serializable", false),
    ] {
        let json = scene
            .run(&[
                "check",
                &file,
                "--model",
                "list-append",
                "--level",
                level,
                "--json",
            ])
            .json();
        let verdict = &json["invariants"][0];
        let findings = verdict["findings"].as_array().expect("findings");
        assert_eq!(findings[0]["anomaly"] == "lost-append", is_proof, "{json}");
        assert!(
            findings
                .iter()
                .any(|finding| finding["anomaly"].to_string().contains("G-single")),
            "{json}"
        );
        assert_eq!(
            verdict["reason"].to_string().contains("possible cause"),
            !is_proof,
            "{json}"
        );
    }
}

#[test]
fn small_histories_get_the_right_name_and_verdict() {
    let entry = |process: u8, kind: &str, rest: &str| {
        format!("{{:process {process}, :type :{kind}, {rest}}}\n")
    };
    let operation =
        |process, rest: &str| entry(process, "invoke", rest) + &entry(process, "ok", rest);
    for (history, options, code, text) in [
        (
            operation(0, ":f :read, :value 6") + &operation(1, ":f :write, :value 6"),
            "register",
            1,
            "future-read",
        ),
        (
            operation(0, ":f :txn, :value [[:append 1 1] [:r 1 []]]")
                + &operation(0, ":f :txn, :value [[:r 1 [1]]]"),
            "list-append --level repeatable-read",
            0,
            "`internal`",
        ),
        (
            entry(0, "ok", ":index 7001, :f :txn, :value [[:append 1 9]]")
                + &entry(1, "ok", ":index 7040, :f :txn, :value [[:r 1 [8 9]]]"),
            "list-append --level serializable",
            3,
            "7001",
        ),
    ] {
        let scene = Scene::new();
        scene.file("history.edn", history);
        let args = Vec::from_iter(
            ["check", "history.edn", "--model"]
                .into_iter()
                .chain(options.split(' ')),
        );
        let output = scene.run(&args);
        assert!(
            output.code == code && output.stdout.contains(text),
            "{}",
            output.stdout
        );
    }
}
