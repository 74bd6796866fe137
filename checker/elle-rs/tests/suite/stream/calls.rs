//! Tests of pairing invocations with completions.

use elle_rs::history::stream::{Calls, Outcome};

use super::reader;

fn calls(text: &str) -> Result<Vec<String>, String> {
    let mut calls = Calls::new(reader(text, None).map_err(|error| error.to_string())?);
    let mut descriptions = Vec::new();
    while let Some(call) = calls.next_call().map_err(|error| error.to_string())? {
        let function = call.function.map_or("?", |f| call.symbols.spelling(f));
        descriptions.push(format!(
            "{} by {}: {}..{} {:?} {function} {} -> {}",
            call.number,
            call.process,
            call.invoked,
            call.completed.map_or("?".to_owned(), |at| at.to_string()),
            call.outcome,
            call.input.display(call.symbols),
            call.output.display(call.symbols),
        ));
        assert_eq!(call.completed.is_none(), call.outcome == Outcome::Pending);
    }
    Ok(descriptions)
}

#[test]
fn calls_are_returned_in_completion_order() {
    let text = "
        {:type :invoke, :process 0, :f :write, :value [1 2]}
        {:type :invoke, :process 1, :f :read, :value nil}
        {:type :info, :process :nemesis, :f :start}
        {:type :ok, :process 1, :value 7}
        {:type :info, :process 0, :f :write}
        {:type :invoke, :process 0, :f :write, :value 3}
        {:type :invoke, :process 2, :f :read}
        {:type :invoke, :process 1, :f :read}
        {:type :fail, :process 0, :f :write, :value 3}";
    assert_eq!(
        calls(text).unwrap(),
        [
            "1 by 1: 1..3 Ok read nil -> 7",
            "0 by 0: 0..? Pending write [1 2] -> nil",
            "2 by 0: 5..8 Fail write 3 -> 3",
            "3 by 2: 6..? Pending read nil -> nil",
            "4 by 1: 7..? Pending read nil -> nil",
        ]
    );
}

/// In a history without invocations, each line is a complete call.
#[test]
fn completions_alone_are_calls() {
    let text = "
        {:type :info, :process :nemesis, :f :start}
        {:type :ok, :process 4, :f :write, :value 8}
        {:type :info, :process 5, :f :write, :value 9}
        {:type :fail, :process 4, :f :write, :value 10}";
    assert_eq!(
        calls(text).unwrap(),
        [
            "0 by 4: 1..1 Ok write 8 -> 8",
            "1 by 5: 2..? Pending write 9 -> 9",
            "2 by 4: 3..3 Fail write 10 -> 10",
        ]
    );
}

#[test]
fn rejects_impossible_event_sequences() {
    for (text, complaint) in [
        (
            "{:type :invoke, :process 0, :f :read}\n{:type :ok, :process 1, :f :read}",
            "h:2: process 1 completes an operation that it never invoked",
        ),
        (
            "\n{:type :ok, :process 1, :f :read}\n{:type :invoke, :process 0, :f :read}",
            "h:2: process 1 completes an operation that it never invoked",
        ),
        (
            "{:type :invoke, :process 1, :f :read}\n{:type :invoke, :process 1, :f :read}",
            "h:2: process 1 invokes an operation while its operation on line 1 is still open",
        ),
        (
            "{:type :invoke, :process 1, :f :read}\n\n{:type :ok, :process 1, :f :write}",
            "h:3: the completion by process 1 does not match its invocation on line 1",
        ),
        (
            "{:type :invoke, :actor 1, :f :read}\n{:type :invoke, :actor 2, :f :read}",
            "h:2: the operation has no :process; all such operations are attributed to a single client, which can \
             run only one at a time; if one of the fields \"actor\" identifies the client, rename it to :process",
        ),
    ] {
        let error = calls(text).unwrap_err();
        assert!(error.contains(complaint), "{error}");
    }
}

#[test]
fn calls_have_invocation_and_completion_times() {
    let text = "
        {:type :invoke, :process 0, :f :read, :time 5}
        {:type :invoke, :process 1, :f :read, :time 6}
        {:type :ok, :process 0, :f :read, :time 9}";
    let mut calls = Calls::new(reader(text, None).unwrap());
    let mut times = Vec::new();
    while calls.next_call().unwrap().is_some() {
        times.push(calls.times_ns());
    }
    assert_eq!(times, [[Some(5), Some(9)], [Some(6), None]]);
}
