//! Compares the verdicts on small random histories of owned locks, semaphores and versioned registers with an
//! exhaustive search, and verifies each certificate.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::io::Cursor;
use std::path::Path;

use elle_rs::coordination::{Model, Options, Report, check};
use elle_rs::history::stream::{Format, Reader};
use elle_rs::linear::Outcome;
use elle_rs::verify::verify;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const PERMITS: u32 = 2;

fn reader(edn: &str) -> Reader {
    let input = Cursor::new(edn.as_bytes().to_vec());
    Reader::from_read(input, Path::new("h"), Some(Format::Edn)).unwrap()
}

fn checked(edn: &str, model: Model) -> Report {
    let mut options = Options::new(model);
    options.permits =
        (model == Model::Semaphore || model == Model::ReentrantMutex).then_some(PERMITS);
    check(reader(edn), &options).unwrap()
}

/// Returns whether the history is valid, or `None` if it is undecided.
fn verdict(report: &Report) -> Option<bool> {
    let verdicts = report.parts.iter().map(|part| match part.outcome {
        Outcome::Valid { .. } => Some(true),
        Outcome::Violated { .. } => Some(false),
        Outcome::Undecided { .. } => None,
    });
    verdicts.min()?
}

#[derive(Clone, Copy, Debug)]
enum Act {
    /// An acquire, with the fencing token from its response.
    Acquire(Option<i64>),
    Release,
    /// A read, with the version and the value that it returned.
    Read(i64, i64),
    Write(i64, i64),
    Cas(i64, i64, i64),
}

#[derive(Clone, Copy, Debug)]
struct Timed {
    process: i64,
    act: Act,
    start: usize,
    end: Option<usize>,
}

/// Returns whether any order that respects real time explains the operations.
fn has_order(model: Model, left: &[Timed], state: &State) -> bool {
    if left.iter().all(|one| one.end.is_none()) {
        return true;
    }
    left.iter().enumerate().any(|(at, one)| {
        let is_first = left
            .iter()
            .all(|other| other.end.is_none_or(|end| end > one.start));
        let mut rest = left.to_vec();
        rest.remove(at);
        is_first && step(model, state, one).is_some_and(|after| has_order(model, &rest, &after))
    })
}

#[derive(Clone, Default)]
struct State {
    held: BTreeMap<i64, u32>,
    fence: Option<i64>,
    highest: i64,
    version: i64,
    value: i64,
}

/// Applies an operation according to the object's definition. Returns `None` if the operation is impossible.
fn step(model: Model, state: &State, one: &Timed) -> Option<State> {
    let mut after = state.clone();
    let own = state.held.get(&one.process).copied().unwrap_or(0);
    let all: u32 = state.held.values().sum();
    // The response must report the next version. A pending operation has no response to check.
    let version_matches = |version: i64| one.end.is_none() || version == state.version + 1;
    match one.act {
        Act::Acquire(fence) => {
            let may = match model {
                Model::Semaphore => all < PERMITS,
                Model::ReentrantMutex => all == own && own < PERMITS,
                Model::ReentrantFencedMutex => all == own,
                _ => all == 0,
            };
            if !may {
                return None;
            }
            if let Some(fence) = fence.filter(|_| one.end.is_some()) {
                match state.fence {
                    Some(now) if now != fence => return None,
                    None if fence <= state.highest => return None,
                    _ => {}
                }
                after.fence = Some(fence);
                after.highest = after.highest.max(fence);
            }
            after.held.insert(one.process, own + 1);
        }
        Act::Release => {
            match own {
                0 => return None,
                1 => after.held.remove(&one.process),
                _ => after.held.insert(one.process, own - 1),
            };
            if after.held.is_empty() {
                after.fence = None;
            }
        }
        Act::Read(version, value) => {
            let fits = one.end.is_none() || (version, value) == (state.version, state.value);
            return fits.then_some(after);
        }
        Act::Write(version, value) if version_matches(version) => {
            after.version += 1;
            after.value = value;
        }
        Act::Cas(version, old, new) if version_matches(version) && old == state.value => {
            after.version += 1;
            after.value = new;
        }
        _ => return None,
    }
    Some(after)
}

fn draw(rng: &mut ChaCha8Rng, model: Model) -> (String, Vec<Timed>) {
    let mut edn = String::new();
    let mut done: Vec<Timed> = Vec::new();
    let mut open: BTreeMap<i64, Timed> = BTreeMap::new();
    let fenced = matches!(model, Model::FencedMutex | Model::ReentrantFencedMutex);
    let mut position = 0;
    let count = rng.random_range(3..=12);
    while position < count {
        let process = rng.random_range(0..3);
        let Some(mut one) = open.remove(&process) else {
            let act = match (model, rng.random_range(0..4)) {
                (Model::VersionedRegister, 0 | 1) => {
                    Act::Read(rng.random_range(0..4), rng.random_range(0..3))
                }
                (Model::VersionedRegister, 2) => {
                    Act::Write(rng.random_range(1..5), rng.random_range(1..3))
                }
                (Model::VersionedRegister, _) => Act::Cas(
                    rng.random_range(1..5),
                    rng.random_range(0..3),
                    rng.random_range(1..3),
                ),
                (_, 0 | 1) => {
                    Act::Acquire((fenced && rng.random_bool(0.7)).then(|| rng.random_range(1..4)))
                }
                _ => Act::Release,
            };
            open.insert(
                process,
                Timed {
                    process,
                    act,
                    start: position,
                    end: None,
                },
            );
            writeln!(
                edn,
                "{{:process {process}, :type :invoke, {}}}",
                spelled(act, false)
            )
            .unwrap();
            position += 1;
            continue;
        };
        one.end = Some(position);
        position += 1;
        if rng.random_bool(0.1) {
            writeln!(
                edn,
                "{{:process {process}, :type :fail, {}}}",
                spelled(one.act, false)
            )
            .unwrap();
            continue;
        }
        writeln!(
            edn,
            "{{:process {process}, :type :ok, {}}}",
            spelled(one.act, true)
        )
        .unwrap();
        done.push(one);
    }
    done.extend(open.into_values());
    (edn, done)
}

fn spelled(act: Act, has_response: bool) -> String {
    let format_value = |value: i64| {
        if value == 0 {
            "nil".to_owned()
        } else {
            value.to_string()
        }
    };
    let format_version = |version: i64| {
        if has_response {
            version.to_string()
        } else {
            "nil".to_owned()
        }
    };
    match act {
        Act::Acquire(Some(fence)) if has_response => {
            format!(":f :acquire, :value {{:fence {fence}}}")
        }
        Act::Acquire(_) => ":f :acquire, :value nil".to_owned(),
        Act::Release => ":f :release, :value nil".to_owned(),
        Act::Read(version, value) if has_response => {
            format!(":f :read, :value [{version} {}]", format_value(value))
        }
        Act::Read(..) => ":f :read, :value [nil nil]".to_owned(),
        Act::Write(version, value) => {
            format!(":f :write, :value [{} {value}]", format_version(version))
        }
        Act::Cas(version, old, new) => {
            format!(
                ":f :cas, :value [{} [{} {new}]]",
                format_version(version),
                format_value(old)
            )
        }
    }
}

#[test]
fn verdicts_match_exhaustive_search_and_certificates_verify() {
    let rounds = if std::env::var_os("KEYQUAKE_SLOW").is_some() {
        200_000
    } else {
        5_000
    };
    for &model in Model::ALL {
        let mut rng = ChaCha8Rng::seed_from_u64(7);
        let mut seen = [0; 2];
        for _ in 0..rounds {
            let (edn, operations) = draw(&mut rng, model);
            if operations.iter().all(|one| one.end.is_none()) {
                continue;
            }
            let expected = has_order(model, &operations, &State::default());
            let report = checked(&edn, model);
            let Some(verdict) = verdict(&report) else {
                // A history is undecided if its only anomaly is a skipped version number, or if no response has a
                // version or a fencing token.
                let has_fence =
                    |one: &Timed| one.end.is_some() && matches!(one.act, Act::Acquire(Some(_)));
                let missing_fences =
                    model.name().contains("fenced") && !operations.iter().any(has_fence);
                assert!(
                    model == Model::VersionedRegister || missing_fences && expected,
                    "{edn}"
                );
                continue;
            };
            assert_eq!(verdict, expected, "{model}:\n{edn}{report:?}");
            seen[usize::from(verdict)] += 1;
            let certificate = report.certificate().unwrap();
            verify(&certificate, reader(&edn))
                .unwrap_or_else(|error| panic!("{model}:\n{edn}{error}"));
            let mut forged = certificate.clone();
            forged.verdict = if verdict { "violated" } else { "valid" }.to_owned();
            assert!(verify(&forged, reader(&edn)).is_err(), "{model}:\n{edn}");
        }
        assert!(
            seen.iter().all(|&count| count > rounds / 50),
            "{model}: {seen:?}"
        );
    }
}

#[test]
fn lock_holder_is_the_client_in_the_response() {
    let history = |releases: &str| {
        format!(
            r#"{{:process 0, :type :invoke, :f :acquire, :value "u1"}}
            {{:process 0, :type :ok, :f :acquire, :value {{:client "a", :fence 3}}}}
            {{:process 5, :type :invoke, :f :release, :value "u2"}}
            {{:process 5, :type :ok, :f :release, :value {{:client "{releases}"}}}}"#
        )
    };
    assert_eq!(
        verdict(&checked(&history("a"), Model::FencedMutex)),
        Some(true)
    );
    let report = checked(&history("b"), Model::FencedMutex);
    let Outcome::Violated { finding, .. } = &report.parts[0].outcome else {
        panic!("{report:?}");
    };
    assert!(
        finding.explanation.contains(r#"\"a\" held the lock"#),
        "{}",
        finding.explanation
    );
}

#[test]
fn indeterminate_release_by_unknown_client_may_free_the_lock() {
    let edn = r#"{:process 0, :type :invoke, :f :acquire, :value "u1"}
        {:process 0, :type :ok, :f :acquire, :value {:client "a"}}
        {:process 1, :type :invoke, :f :release, :value "u2"}
        {:process 1, :type :info, :f :release, :value "u2"}
        {:process 2, :type :invoke, :f :acquire, :value "u3"}
        {:process 2, :type :ok, :f :acquire, :value {:client "b"}}"#;
    assert_eq!(verdict(&checked(edn, Model::OwnerMutex)), Some(true));
}

#[test]
fn global_version_counter_is_undecided() {
    let edn = |read: &str| {
        format!(
            "{{:process 0, :type :invoke, :f :write, :value [7 [nil 1]]}}
            {{:process 0, :type :ok, :f :write, :value [7 [4 1]]}}
            {{:process 0, :type :invoke, :f :read, :value [7 [nil nil]]}}
            {{:process 0, :type :ok, :f :read, :value [7 {read}]}}"
        )
    };
    assert_eq!(
        verdict(&checked(&edn("[4 1]"), Model::VersionedRegister)),
        None
    );
    assert_eq!(
        verdict(&checked(&edn("[3 1]"), Model::VersionedRegister)),
        Some(false)
    );
}

/// Returns acknowledged operations of process 0, given as pairs of function and result.
fn acknowledged(operations: &[(&str, &str)]) -> String {
    let lines = operations.iter().map(|(function, result)| {
        format!("{{:process 0, :type :invoke, :f :{function}}}\n{{:process 0, :type :ok, :f :{function}, :value {result}}}\n")
    });
    lines.collect()
}

#[test]
fn fenced_lock_is_valid_only_with_parsable_fences() {
    let holds = |first, second| {
        acknowledged(&[("acquire", first), ("release", "nil"), ("acquire", second)])
    };
    for (first, second, expected) in [
        ("\"9\"", "\"10\"", Some(true)),
        ("{:fence \"9\"}", "{:fence \"8\"}", Some(false)),
        ("nil", "nil", None),
    ] {
        let edn = holds(first, second);
        let report = checked(&edn, Model::FencedMutex);
        assert_eq!(verdict(&report), expected, "{edn}");
        if let Some(certificate) = report.certificate() {
            verify(&certificate, reader(&edn)).unwrap();
        }
    }
    for fence in ["18446744073709551615", "{:fence \"a7\"}"] {
        assert!(
            check(
                reader(&holds("1", fence)),
                &Options::new(Model::FencedMutex)
            )
            .is_err()
        );
    }
}

#[test]
fn unknown_initial_state_is_not_a_violation() {
    let of = |operations| {
        verdict(&checked(
            &acknowledged(operations),
            Model::VersionedRegister,
        ))
    };
    assert_eq!(of(&[("write", "[0 5]"), ("read", "[0 5]")]), None);
    assert_eq!(of(&[("read", "[3 9]"), ("write", "[4 5]")]), None);
    assert_eq!(
        of(&[("write", "[0 5]"), ("write", "[1 6]"), ("read", "[0 5]")]),
        Some(false)
    );
    let release = "{:index 70, :process 0, :type :invoke, :f :release}\n{:index 71, :process 0, :type :ok, :f :release}\n";
    assert_eq!(verdict(&checked(release, Model::OwnerMutex)), None);
}
