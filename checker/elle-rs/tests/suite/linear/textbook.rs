//! A reference implementation of each object, and an exhaustive search over the orders of a small history. The code
//! is slow but simple enough to be obviously correct.

use elle_rs::linear::ModelName;

/// An operation and its result.
#[derive(Clone, Debug)]
pub enum Act {
    Read(Option<i64>),
    Write(i64),
    /// A compare-and-set, with the expected value, the new value, and whether the swap happened.
    Cas(i64, i64, bool),
    /// A swap, with the new value and the old value.
    Swap(i64, Option<i64>),
    Get(String),
    Put(String),
    Append(String),
    Delete,
    /// Holds (is write, register, value) for each step.
    Transaction(Vec<(bool, i64, Option<i64>)>),
    Acquire,
    Release,
    /// An insertion, with the element and, if the response reports it, whether the element was absent.
    Add(i64, Option<bool>),
    Remove(i64, Option<bool>),
    Contains(i64, bool),
    Elements(Vec<i64>),
    Size(i64),
    Plus(i64),
    /// An addition, with the amount and the resulting sum.
    PlusTo(i64, i64),
    Count(i64),
    Enqueue(i64),
    Dequeue(Option<i64>),
    /// A drain, with the values that it dequeued, in order, until the queue was empty.
    Drain(Vec<i64>),
}

/// An operation with its timing and outcome.
#[derive(Clone, Debug)]
pub struct Timed {
    pub start: u64,
    pub finish: u64,
    /// `ok`, `info`, `fail`, or empty if there was no response.
    pub kind: &'static str,
    pub act: Act,
}

/// The state of an object: register or counter values (`NONE` if absent), the bytes of a string, or the elements of a
/// collection.
pub type State = Vec<i64>;
const NONE: i64 = -1;

pub fn initial(model: ModelName) -> State {
    match model {
        ModelName::Register | ModelName::CasRegister | ModelName::KvMap => vec![NONE],
        ModelName::MultiRegister => vec![NONE, NONE, NONE],
        ModelName::Mutex | ModelName::Counter => vec![0],
        _ => Vec::new(),
    }
}

fn char_codes(text: &str) -> State {
    text.bytes().map(i64::from).collect()
}

fn flag(holds: bool, state: &State) -> Vec<State> {
    if holds {
        vec![state.clone()]
    } else {
        Vec::new()
    }
}

fn without(state: &State, at: usize) -> State {
    let mut state = state.clone();
    state.remove(at);
    state
}

/// Returns the states that an operation can result in. Its result is checked only if `has_response` is set.
pub fn step(model: ModelName, state: &State, act: &Act, has_response: bool) -> Vec<State> {
    let number = |value: &Option<i64>| value.unwrap_or(NONE);
    match act {
        Act::Read(seen) => flag(!has_response || state[0] == number(seen), state),
        Act::Write(new) => vec![vec![*new]],
        Act::Cas(old, new, swapped) => match (state[0] == *old, has_response) {
            (true, false) => vec![vec![*new], state.clone()],
            (false, false) => vec![state.clone()],
            (there, true) if there != *swapped => Vec::new(),
            (true, true) => vec![vec![*new]],
            (false, true) => vec![state.clone()],
        },
        Act::Swap(new, old) if !has_response || state[0] == number(old) => vec![vec![*new]],
        Act::Swap(..) => Vec::new(),
        Act::Get(seen) => {
            let now = if *state == [NONE] {
                Vec::new()
            } else {
                state.clone()
            };
            flag(!has_response || now == char_codes(seen), state)
        }
        Act::Put(text) => vec![char_codes(text)],
        Act::Append(text) => {
            let now = if *state == [NONE] {
                Vec::new()
            } else {
                state.clone()
            };
            vec![[now, char_codes(text)].concat()]
        }
        Act::Delete => vec![vec![NONE]],
        Act::Transaction(steps) => {
            let mut state = state.clone();
            for (write, register, value) in steps {
                if *write {
                    state[*register as usize] = number(value);
                } else if has_response && state[*register as usize] != number(value) {
                    return Vec::new();
                }
            }
            vec![state]
        }
        Act::Acquire if state[0] == 0 => vec![vec![1]],
        Act::Release if state[0] == 1 => vec![vec![0]],
        Act::Acquire | Act::Release => Vec::new(),
        Act::Add(element, first) => match state.binary_search(element) {
            Ok(_) => flag(!has_response || *first != Some(true), state),
            Err(_) if has_response && *first == Some(false) => Vec::new(),
            Err(at) => {
                let mut state = state.clone();
                state.insert(at, *element);
                vec![state]
            }
        },
        Act::Remove(element, there) => match state.binary_search(element) {
            Ok(_) if has_response && *there == Some(false) => Vec::new(),
            Ok(at) => vec![without(state, at)],
            Err(_) => flag(!has_response || *there == Some(false), state),
        },
        Act::Contains(element, there) => {
            flag(!has_response || state.contains(element) == *there, state)
        }
        Act::Elements(seen) => flag(!has_response || state == seen, state),
        Act::Size(seen) => flag(!has_response || state.len() as i64 == *seen, state),
        Act::Plus(by) => vec![vec![state[0] + by]],
        Act::PlusTo(by, sum) if !has_response || state[0] + by == *sum => vec![vec![state[0] + by]],
        Act::PlusTo(..) => Vec::new(),
        Act::Count(seen) => flag(!has_response || state[0] == *seen, state),
        Act::Enqueue(value) => {
            let mut state = state.clone();
            state.push(*value);
            if model != ModelName::FifoQueue {
                state.sort_unstable();
            }
            vec![state]
        }
        Act::Dequeue(seen) => {
            let takes: Vec<usize> = match model {
                _ if state.is_empty() => Vec::new(),
                ModelName::FifoQueue => vec![0],
                ModelName::PriorityQueue => vec![state.len() - 1],
                _ => (0..state.len()).collect(),
            };
            let fits = |at: &usize| !has_response || *seen == Some(state[*at]);
            let mut after: Vec<State> = takes
                .into_iter()
                .filter(fits)
                .map(|at| without(state, at))
                .collect();
            if state.is_empty() && (!has_response || seen.is_none()) {
                after.push(Vec::new());
            }
            after
        }
        Act::Drain(_) => vec![Vec::new()],
    }
}

/// Returns whether some order explains all operations.
pub fn linearizable(model: ModelName, operations: &[Timed]) -> bool {
    let considered = operations.iter().filter(|op| op.kind != "fail");
    search(model, &apart(considered), 0, &initial(model))
}

/// An operation, and the index of the operation that must precede it.
type Step = (Timed, Option<usize>);

/// Expands each drain into consecutive dequeues, the last of which finds the queue empty. A drain without a response
/// may have taken every value.
fn apart<'a>(operations: impl Iterator<Item = &'a Timed> + Clone) -> Vec<Step> {
    let puts = operations
        .clone()
        .filter(|op| matches!(op.act, Act::Enqueue(_)))
        .count();
    let mut steps: Vec<Step> = Vec::new();
    for operation in operations {
        let Act::Drain(taken) = &operation.act else {
            steps.push((operation.clone(), None));
            continue;
        };
        let has_response = operation.kind == "ok";
        let dequeues: Vec<Option<i64>> = if has_response {
            taken.iter().copied().map(Some).chain([None]).collect()
        } else {
            vec![None; puts]
        };
        for (nth, seen) in dequeues.into_iter().enumerate() {
            let before = (has_response && nth > 0).then(|| steps.len() - 1);
            let act = Act::Dequeue(seen);
            steps.push((Timed { act, ..*operation }, before));
        }
    }
    steps
}

fn search(model: ModelName, steps: &[Step], done: u32, state: &State) -> bool {
    let is_done = |i: usize| done & (1 << i) != 0;
    let left = || (0..steps.len()).filter(|&i| !is_done(i));
    if left().all(|i| steps[i].0.kind != "ok") {
        return true;
    }
    left().any(|i| {
        let (now, before) = &steps[i];
        let barred = left().any(|j| steps[j].0.kind == "ok" && steps[j].0.finish < now.start);
        !barred
            && before.is_none_or(is_done)
            && step(model, state, &now.act, now.kind == "ok")
                .iter()
                .any(|state| search(model, steps, done | 1 << i, state))
    })
}

/// Returns whether some response observes the object, and the object was non-empty at some point. If not, the history
/// is vacuous.
pub fn observes_state(operations: &[Timed]) -> bool {
    let acknowledged = || {
        operations
            .iter()
            .filter(|op| op.kind == "ok")
            .map(|op| &op.act)
    };
    let sees = |act: &Act| match act {
        Act::Write(_) | Act::Put(_) | Act::Append(_) | Act::Delete => false,
        Act::Enqueue(_) | Act::Plus(_) => false,
        Act::Add(_, reported) => reported.is_some(),
        Act::Transaction(steps) => steps.iter().any(|(write, ..)| !write),
        _ => true,
    };
    let holds = |act: &Act| match act {
        Act::Read(seen) | Act::Dequeue(seen) => seen.is_some(),
        Act::Cas(_, _, swapped) => *swapped,
        Act::Get(text) => !text.is_empty(),
        Act::Delete | Act::Remove(_, Some(false)) | Act::Contains(_, false) => false,
        Act::Transaction(steps) => steps.iter().any(|(_, _, value)| value.is_some()),
        Act::Elements(seen) | Act::Drain(seen) => !seen.is_empty(),
        Act::Count(seen) | Act::Size(seen) => *seen != 0,
        _ => true,
    };
    acknowledged().any(sees) && acknowledged().any(holds)
}

fn spelled(value: &Option<i64>) -> String {
    value.map_or("nil".to_owned(), |value| value.to_string())
}

impl Act {
    /// Returns `:f`, the request value and the response value.
    fn edn(&self) -> (&'static str, String, String) {
        let same = |f, value: String| (f, value.clone(), value);
        let nil = || "nil".to_owned();
        match self {
            Act::Read(seen) => ("read", nil(), spelled(seen)),
            Act::Write(new) => same("write", new.to_string()),
            Act::Cas(old, new, swapped) => {
                let pair = format!("[{old} {new}]");
                ("cas", pair.clone(), format!("{pair}, :swapped {swapped}"))
            }
            Act::Swap(new, old) => ("swap", new.to_string(), format!("[{} {new}]", spelled(old))),
            Act::Get(seen) => ("get", nil(), format!("\"{seen}\"")),
            Act::Put(text) => same("put", format!("\"{text}\"")),
            Act::Append(text) => same("append", format!("\"{text}\"")),
            Act::Delete => same("delete", nil()),
            Act::Transaction(steps) => {
                let spell = |is_request: bool| {
                    let steps = steps.iter().map(|(write, register, value)| match write {
                        true => format!("[:w {register} {}]", spelled(value)),
                        false if is_request => format!("[:r {register} nil]"),
                        false => format!("[:r {register} {}]", spelled(value)),
                    });
                    format!("[{}]", steps.collect::<Vec<_>>().join(" "))
                };
                ("txn", spell(true), spell(false))
            }
            Act::Acquire => same("acquire", nil()),
            Act::Release => same("release", nil()),
            Act::Add(element, first) => {
                let response = first.map_or(element.to_string(), |first| first.to_string());
                ("add", element.to_string(), response)
            }
            Act::Remove(element, there) => {
                let response = there.map_or(element.to_string(), |there| there.to_string());
                ("remove", element.to_string(), response)
            }
            Act::Contains(element, there) => ("contains", element.to_string(), there.to_string()),
            Act::Elements(seen) => ("read", nil(), format!("{seen:?}")),
            Act::Size(seen) => ("size", nil(), seen.to_string()),
            Act::Plus(by) => same("add", by.to_string()),
            // An omitted amount means 1.
            Act::PlusTo(1, sum) => ("add-and-get", nil(), sum.to_string()),
            Act::PlusTo(by, sum) => ("add-and-get", by.to_string(), sum.to_string()),
            Act::Count(seen) => ("read", nil(), seen.to_string()),
            Act::Enqueue(value) => same("enqueue", value.to_string()),
            Act::Dequeue(seen) => ("dequeue", nil(), spelled(seen)),
            Act::Drain(seen) => ("drain", nil(), format!("{seen:?}")),
        }
    }
}

/// Formats the history as EDN, with one process per operation. At equal times, invocations come first.
pub fn edn(operations: &[Timed]) -> String {
    edn_with(operations, |_, value| value)
}

/// Like [`edn`], but passes each operation's values through `spell`.
pub fn edn_with(operations: &[Timed], spell: impl Fn(usize, String) -> String) -> String {
    let mut events: Vec<(u64, bool, usize)> = Vec::new();
    for (process, operation) in operations.iter().enumerate() {
        events.push((operation.start, false, process));
        if !operation.kind.is_empty() {
            events.push((operation.finish, true, process));
        }
    }
    events.sort_unstable();
    let mut text = String::new();
    for (_, completes, process) in events {
        let operation = &operations[process];
        let (f, request, response) = operation.act.edn();
        let (kind, value) = match (completes, operation.kind) {
            (false, _) => ("invoke", request),
            (true, "ok") => ("ok", response),
            (true, kind) => (kind, request),
        };
        let value = spell(process, value);
        text += &format!("{{:type :{kind}, :process {process}, :f :{f}, :value {value}}}\n");
    }
    text
}
