//! A history is checked in event order, regardless of the order of its lines.

use std::io::Write;
use std::path::Path;

use elle_rs::history::stream::Reader;
use elle_rs::levels::Level;
use elle_rs::linear::{self, ModelName, Options, Outcome, PartReport};
use elle_rs::transactions::{self, Model};
use elle_rs::txn::Decision;
use elle_rs::{picture, verify};

use super::reader;

fn report(text: &str) -> linear::Report {
    let options = Options::new(ModelName::Register);
    linear::check(reader(text, None).unwrap(), &options).unwrap()
}

/// Returns `valid`, `violated`, or the reason why the history is undecided.
fn register(text: &str) -> String {
    let [part] = &report(text).parts[..] else {
        panic!("one register has one part")
    };
    match &part.outcome {
        Outcome::Valid { .. } => "valid".to_owned(),
        Outcome::Violated { .. } => "violated".to_owned(),
        Outcome::Undecided { reason } => reason.clone(),
    }
}

fn lists(text: &str, level: Level) -> String {
    let reader = reader(text, None).unwrap();
    let report = transactions::check_with(
        reader,
        &transactions::Options::new(Model::ListAppend, level),
    )
    .unwrap();
    let has_certificate = report.certificate.is_some();
    match report.outcome.decision {
        Decision::Valid => "valid".to_owned(),
        Decision::Violated { .. } => "violated".to_owned(),
        Decision::Undecided { reason } => {
            assert!(!has_certificate, "{reason}");
            reason
        }
    }
}

/// Returns six entries that write 31, write 32, and read 31. `read_at` puts the read between or after the writes.
fn entries(mark: &str, read_at: [u32; 2]) -> [String; 6] {
    let entry = |at: u32, process: u32, kind: &str, what: &str| {
        format!("{{{mark} {at}, :process {process}, :type :{kind}, {what}}}\n")
    };
    [
        entry(1, 4, "invoke", ":f :write, :value 31"),
        entry(2, 4, "ok", ":f :write, :value 31"),
        entry(5, 4, "invoke", ":f :write, :value 32"),
        entry(6, 4, "ok", ":f :write, :value 32"),
        entry(read_at[0], 9, "invoke", ":f :read, :value nil"),
        entry(read_at[1], 9, "ok", ":f :read, :value 31"),
    ]
}

const BETWEEN: [u32; 2] = [3, 4];
const AFTER: [u32; 2] = [7, 8];

#[test]
fn an_index_orders_the_lines() {
    let sorted = |[a, b, c, d, e, f]: [String; 6]| [a, b, e, f, c, d].concat();
    assert_eq!(register(&entries(":index", BETWEEN).concat()), "valid");
    let hidden = sorted(entries(":index", AFTER));
    assert_eq!(register(&hidden), "violated");
    // `:index` determines the order even if the lines are reversed, so that completions precede their invocations.
    let mut backwards = entries(":index", AFTER);
    backwards.reverse();
    assert_eq!(register(&backwards.concat()), "violated");
    let quoted = hidden.replace(":index 7", ":index \"7\"");
    assert_eq!(register(&quoted), "violated");

    // The certificate and the diagram also use the order of `:index`.
    let report = report(&hidden);
    let certificate = report.certificate().unwrap();
    assert_eq!(certificate.counterexample(), [0, 2, 4]);
    let open = || reader(&hidden, None).unwrap();
    assert_eq!(
        verify::verify(&certificate, open()).unwrap().verdict,
        "violated"
    );
    let diagram = picture::draw(&certificate, open()).unwrap();
    assert!(
        diagram.contains("write 32") && diagram.contains("read → 31"),
        "{diagram}"
    );
}

#[test]
fn decreasing_times_are_undecided() {
    let accuses = entries(":time", BETWEEN).concat();
    let [a, b, c, d, e, f] = entries(":time", AFTER);
    let hides = [a, b, e, f, c, d].concat();
    for (text, line) in [(&accuses, 5), (&hides, 5)] {
        let reason = register(text);
        assert!(
            reason.contains(&format!("the time goes backward on line {line},")),
            "{reason}"
        );
        assert!(report(text).certificate().is_none());
    }
    for (time, spelled) in [(":time 3,", ":time 2.5,"), (":time 3,", ":time \"3\",")] {
        assert!(register(&accuses.replace(time, spelled)).contains("goes backward on line 5"));
    }
    let dated = |text: &str| {
        let digits = text.replace(":time ", ":time \"2031-05-06T07:08:0");
        digits.replace(", :process", ".5Z\", :process")
    };
    assert!(register(&dated(&accuses)).contains("goes backward on line 5"));
    // Timestamps can go backward even in a valid history, so the verdict is conclusive if ordering by line and ordering
    // by time give the same result.
    let same = accuses.replace(":value 32", ":value 31");
    assert_eq!(register(&same.replace(":time 3,", ":time 4,")), "valid");
}

#[test]
fn inconsistent_index_is_not_trusted() {
    for (index, odd) in [(":index 3", ":index 2"), (":index 5", "")] {
        let accuses = entries(":index", BETWEEN).concat().replace(index, odd);
        let reason = register(&accuses);
        assert!(
            reason.contains("the index decreases on line"),
            "{odd}: {reason}"
        );
    }
    // If a file contains two runs, `:index` restarts at 0, so the events are taken in line order.
    let run = |process: u32| {
        format!(
            "{{:index 0, :process {process}, :key {process}, :type :invoke, :f :write, :value {process}}}\n\
             {{:index 1, :process {process}, :key {process}, :type :ok, :f :write, :value {process}}}\n\
             {{:index 2, :process {process}, :key {process}, :type :invoke, :f :read, :value nil}}\n\
             {{:index 3, :process {process}, :key {process}, :type :ok, :f :read, :value {process}}}\n"
        )
    };
    let parts = report(&[run(1), run(2)].concat()).parts;
    let is_valid = |part: &PartReport| matches!(part.outcome, Outcome::Valid { .. });
    assert!(parts.len() == 2 && parts.iter().all(is_valid), "{parts:?}");
}

#[test]
fn transactions_are_ordered_too() {
    let entry = |mark: &str, at: u32, process: u32, kind: &str, steps: &str| {
        format!("{{{mark} {at}, :process {process}, :type :{kind}, :f :txn, :value {steps}}}\n")
    };
    let text = |mark: &str| {
        [
            entry(mark, 5, 7, "invoke", "[[:r 40 nil]]"),
            entry(mark, 6, 7, "ok", "[[:r 40 []]]"),
            entry(mark, 1, 6, "invoke", "[[:append 40 3]]"),
            entry(mark, 2, 6, "ok", "[[:append 40 3]]"),
        ]
        .concat()
    };
    assert_eq!(
        lists(&text(":index"), Level::StrictSerializable),
        "violated"
    );
    let reason = lists(&text(":time"), Level::StrictSerializable);
    assert!(
        reason.contains("the time goes backward on line 3"),
        "{reason}"
    );
    assert_eq!(lists(&text(":time"), Level::Serializable), "valid");
}

/// To reorder a history, the reader reopens a file or buffers the input from a pipe.
#[test]
fn compressed_files_are_ordered_too() {
    let mut lines = entries(":index", AFTER);
    lines.reverse();
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(lines.concat().as_bytes()).unwrap();
    let gzip = gzip.finish().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("h.edn.gz");
    std::fs::write(&path, &gzip).unwrap();
    let open: [fn(&Path, Vec<u8>) -> Reader; 2] = [
        |path, _| Reader::open(path, None).unwrap(),
        |_, bytes| reader(bytes, None).unwrap(),
    ];
    for open in open {
        let options = Options::new(ModelName::Register);
        let report = linear::check(open(&path, gzip.clone()), &options).unwrap();
        assert!(matches!(report.parts[0].outcome, Outcome::Violated { .. }));
    }
}

#[test]
fn completions_alone_are_violated_only_for_all_invocation_times() {
    let ok = |process: u32, what: &str| format!("{{:process {process}, :type :ok, {what}}}\n");
    let [write, other] = [31, 32].map(|value| ok(1, &format!(":f :write, :value {value}")));
    let read = ok(2, ":f :read, :value 31");
    assert_eq!(register(&[&write[..], &read, &other].concat()), "valid");
    // The read may have started before 32 was written.
    let reason = register(&[&write[..], &other, &read].concat());
    assert!(reason.contains("no invocations"), "{reason}");
    // The read can't have started that early if the same client had already read 32.
    let newer = ok(2, ":f :read, :value 32");
    let broken = [&write[..], &other, &newer, &read].concat();
    assert_eq!(register(&broken), "violated");
    let certificate = report(&broken).certificate().unwrap();
    let verified = verify::verify(&certificate, reader(&broken, None).unwrap());
    assert_eq!(verified.unwrap().verdict, "violated");
    assert!(picture::draw(&certificate, reader(&broken, None).unwrap()).is_ok());
}
