//! Tests of search budgets, model names, invalid histories, and independence of the thread count.

use elle_rs::linear::{CheckError, Method, ModelName, Options, Outcome, check};

use super::{checked, is_valid, reader};

/// Returns a history that is hard to search: many concurrent writers of a few values, which complete in reverse
/// order.
fn crowd(key: u32, writers: u32) -> String {
    let mut text = String::new();
    let process = |writer: u32| key * 1_000 + writer;
    for writer in 0..writers {
        let value = writer % 5;
        let process = process(writer);
        text +=
            &format!("{{:type :invoke, :process {process}, :f :write, :value [{key} {value}]}}\n");
    }
    let reads = process(writers);
    // Reading 3 five times, with other values in between, requires five writes of 3, but the 20 writers provide only
    // four.
    for value in [3, 4, 3, 4, 3, 4, 3, 4, 3] {
        text += &format!("{{:type :invoke, :process {reads}, :f :read, :value [{key} nil]}}\n");
        text += &format!("{{:type :ok, :process {reads}, :f :read, :value [{key} {value}]}}\n");
    }
    for writer in (0..writers).rev() {
        let process = process(writer);
        text += &format!("{{:type :ok, :process {process}, :f :write, :value [{key} 0]}}\n");
    }
    text
}

#[test]
fn exhausted_budget_is_undecided_and_reports_where() {
    let text = crowd(7, 20);
    let options = Options {
        budget: 10,
        ..Options::new(ModelName::Register)
    };
    let report = check(reader(&text), &options).unwrap();
    assert_eq!(report.certificate(), None);
    let part = &report.parts[0];
    assert_eq!(part.method, Method::Search);
    assert!(
        part.note
            .as_ref()
            .unwrap()
            .contains("has more than one writer")
    );
    let Outcome::Undecided { reason } = &part.outcome else {
        panic!("{part:?}")
    };
    for message in [
        "of key 7",
        "gave up after 10 steps",
        "between events",
        "concurrent operations",
    ] {
        assert!(reason.contains(message), "{reason}");
    }
    assert!(
        !is_valid(&checked(&text, ModelName::Register)),
        "3 was read more often than it was written"
    );
}

#[test]
fn output_is_independent_of_thread_count() {
    let text: String = (1..6).map(|key| crowd(key, 6)).collect();
    let on = |threads: usize| {
        let pool = rayon::ThreadPoolBuilder::new()
            .num_threads(threads)
            .build()
            .unwrap();
        pool.install(|| {
            let report = checked(&text, ModelName::CasRegister);
            (format!("{report:?}"), report.certificate().unwrap().text())
        })
    };
    let alone = on(1);
    for threads in [2, 3, 7] {
        assert_eq!(on(threads), alone, "{threads} threads");
    }
}

#[test]
fn names_are_exact() {
    for model in ModelName::ALL {
        assert_eq!(model.name().parse(), Ok(model));
    }
    let error = "cas_register".parse::<ModelName>().unwrap_err().to_string();
    assert!(error.contains("cas_register") && error.contains("cas-register, multi-register"));
}

#[test]
fn rejects_operation_unknown_to_the_model() {
    let text = "{:type :invoke, :f :write, :value 1}\n{:type :invoke, :process 1, :f :enqueue, :value 1}\n";
    for model in ModelName::ALL {
        let error = check(reader(text), &Options::new(model)).unwrap_err();
        let CheckError::NotOfModel { line, reason, .. } = &error else {
            panic!("{error}")
        };
        let first = matches!(
            model,
            ModelName::Register | ModelName::CasRegister | ModelName::KvMap
        );
        assert_eq!(*line, if first { 2 } else { 1 }, "{model}");
        assert!(reason.contains("unsupported operation"), "{reason}");
        assert!(error.to_string().contains(model.name()));
    }
}

#[test]
fn a_torn_history_is_never_valid() {
    let text = "{:type :invoke, :f :write, :value 1}\n{:type :ok, :f :wri";
    let report = checked(text, ModelName::Register);
    assert!(report.torn.is_some() && report.certificate().is_none());
}

/// An append without a value means that the recorder lost the value.
#[test]
fn rejects_append_without_value() {
    let text = "{:type :invoke, :f :append, :key 1, :value nil}\n{:type :ok, :f :append, :key 1}";
    let error = check(reader(text), &Options::new(ModelName::KvMap)).unwrap_err();
    assert!(
        error.to_string().contains(":append with a string"),
        "{error}"
    );
}

/// If an invocation and its completion both have a key, the keys must match.
#[test]
fn rejects_response_for_another_key() {
    let text = "{:type :invoke, :f :read, :value [1 nil]}\n{:type :ok, :f :read, :value [2 5]}";
    let error = check(reader(text), &Options::new(ModelName::Register)).unwrap_err();
    assert!(error.to_string().contains("the requested key"), "{error}");
}
