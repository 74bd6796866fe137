//! Transactions on one of several objects, as in Jepsen's `independent`. Each object has its own registers, lists and
//! accounts.

use elle_rs::levels::Level;
use elle_rs::transactions::{Model, Options};
use elle_rs::verify::verify;

use super::{check, events, reader, reasons, verdict};

/// Returns a history that writes to object 3 and then reads that value from the object `shop`. It is returned in two
/// notations: `[key steps]`, and with a `:key` field.
fn sold(model: Model, shop: u32) -> [String; 2] {
    let (put, seen) = match model {
        Model::ListAppend => ("[:append :sold 40]", "[40]"),
        _ => ("[:w :sold 40]", "40"),
    };
    let line = |process: u32, kind: &str, key: u32, steps: &str| {
        (
            format!("{process} {kind} txn [{key} [{steps}]]\n"),
            format!(
                "{{:process {process}, :type :{kind}, :f :txn, :key {key}, :value [{steps}]}}\n"
            ),
        )
    };
    let lines = [
        line(1, "invoke", 3, put),
        line(1, "ok", 3, put),
        line(2, "invoke", shop, "[:r :sold nil]"),
        line(2, "ok", shop, &format!("[:r :sold {seen}]")),
    ];
    let wrapped: String = lines.iter().map(|(wrapped, _)| wrapped.as_str()).collect();
    let fields = lines.iter().map(|(_, field)| field.as_str()).collect();
    [events(&wrapped), fields]
}

#[test]
fn objects_are_independent() {
    for model in [Model::ListAppend, Model::RwRegister, Model::Rmw] {
        let options = Options::new(model, Level::Serializable);
        for (shop, expected) in [(3, "valid"), (4, "violated")] {
            for text in sold(model, shop) {
                let report = check(&text, &options).unwrap();
                if model == Model::Rmw && expected == "valid" {
                    // `rmw` requires a transaction to read a key before writing it, which this history does not do.
                    continue;
                }
                assert_eq!(verdict(&report), expected, "{text}{}", reasons(&report));
                if expected == "violated" {
                    assert!(
                        reasons(&report).contains("[4 :sold]"),
                        "{}",
                        reasons(&report)
                    );
                }
            }
        }
    }
}

#[test]
fn each_branch_of_a_bank_has_its_own_total() {
    let lines = |last: &str| {
        format!(
            "1 invoke read [:north nil]\n1 ok read [:north {{:ann 6 :bob 4}}]
             1 invoke read [:south nil]\n1 ok read [:south {{:cat 1 :dan 2}}]
             1 invoke transfer [:north {{:from :ann :to :bob :amount 1}}]
             1 ok transfer [:north {{:from :ann :to :bob :amount 1}}]
             1 invoke read [:north nil]\n1 ok read [:north {last}]"
        )
    };
    let options = Options::new(Model::Bank, Level::SnapshotIsolation);
    let good = events(&lines("{:ann 5 :bob 5}"));
    let report = check(&good, &options).unwrap();
    assert_eq!(verdict(&report), "valid", "{}", reasons(&report));
    let mut certificate = report.certificate.unwrap();
    assert_eq!(certificate.totals.len(), 2);
    certificate.totals.insert(":south".to_owned(), 10);
    verify(&certificate, reader(&good)).unwrap_err();
    // These balances are wrong for this bank, although they add up to the other bank's total.
    let report = check(&events(&lines("{:ann 2 :bob 1}")), &options).unwrap();
    assert_eq!(verdict(&report), "violated");
    let total = Options {
        total: Some(10),
        ..options
    };
    assert_eq!(verdict(&check(&good, &total).unwrap()), "violated");
}

/// Explanations give times in seconds if they look like nanoseconds, and as plain numbers if they look like a
/// simulator's step counts. The last case has no times and puts all events on one line.
#[test]
fn explanations_use_the_available_time_unit() {
    let line = |process: u32, kind: &str, value: &str, time: u64| {
        format!("{{:process {process}, :type :{kind}, :f :txn, :value {value}, :time {time}}}")
    };
    let lines = |unit: u64| {
        [
            line(1, "invoke", "[[:append :k 1]]", 10 * unit),
            line(1, "ok", "[[:append :k 1]]", 20 * unit),
            line(2, "invoke", "[[:r :k nil]]", 30 * unit),
            line(2, "ok", "[[:r :k []]]", 40 * unit),
        ]
    };
    let options = Options::new(Model::ListAppend, Level::StrictSerializable);
    let explain = |text: &str| reasons(&check(text, &options).unwrap());
    assert!(explain(&lines(1).join("\n")).contains("completed at time 20, before"));
    assert!(explain(&lines(1_000_000).join("\n")).contains("completed at 0.020000 s, before"));
    let without_times = lines(1).join(" ").replace(":time", ":elapsed");
    let explain = explain(&without_times);
    assert!(
        explain.contains("completed at event 1, before"),
        "{explain}"
    );
}
