//! Verifies certificates for locks, semaphores and versioned registers.
//!
//! For a valid verdict, the witness is replayed. For a violation, the certificate names an operation whose response is
//! impossible, and the verifier searches all orders of the history up to that response.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::{Verified, VerifyError, same_length};
use crate::certificate::{Certificate, CertifiedPart};
use crate::history::stream::conventions::integer;
use crate::history::stream::{Kind, Reader, Shape, Symbols, Token, Value};
use crate::history::words::counted;

const VERSIONED: &str = "versioned-register";
/// The maximum number of states that a search visits.
const SEARCH_STATES_MAX: usize = 5_000_000;

/// An operation of the history.
#[derive(Clone, Debug)]
struct Seen {
    key: Option<String>,
    invoked: u64,
    /// The index of the response event, or `None` if the operation is pending.
    completed: Option<u64>,
    function: String,
    /// The client named in the response, or else the process. `None` if it is unknown.
    client: Option<String>,
    /// The fencing token or version in the response.
    number: Option<i64>,
    /// The value read or written, or both values of a compare-and-set.
    values: Vec<String>,
}

/// The state of a lock, a semaphore or a register.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct State {
    /// The holders of the lock or permits, with their hold counts.
    holds: BTreeMap<Option<String>, i64>,
    /// The fencing token of the current lock acquisition, if a response reported it.
    fence: Option<i64>,
    /// The highest fencing token of a lock, or the version of a register.
    number: i64,
    value: Option<String>,
}

pub fn verify(certificate: &Certificate, reader: Reader) -> Result<Verified, VerifyError> {
    let refuted = VerifyError::Refuted;
    let (operations, entries, torn) = read(reader.with_conventions(false), &certificate.model)?;
    same_length(certificate, entries)?;
    let mut by_key: BTreeMap<&Option<String>, Vec<&Seen>> = BTreeMap::new();
    for one in &operations {
        by_key.entry(&one.key).or_default().push(one);
    }
    let part = |part: &CertifiedPart| by_key.get(&part.key).cloned().unwrap_or_default();
    let rests_on = match certificate.verdict.as_str() {
        "valid" if torn => return Err(refuted("the history is truncated".to_owned())),
        "valid" => {
            let keys: BTreeSet<_> = certificate.parts.iter().map(|part| &part.key).collect();
            if let Some(left) = operations.iter().find(|one| !keys.contains(&one.key)) {
                return Err(refuted(format!(
                    "the certificate has no witness for key {:?}",
                    left.key
                )));
            }
            let mut replayed = 0_usize;
            for certified in &certificate.parts {
                let witness = certified.witness.as_deref().unwrap_or_default();
                replay(certificate, &part(certified), witness).map_err(refuted)?;
                replayed += witness.len();
            }
            if !operations.iter().any(|one| one.completed.is_some()) {
                return Err(refuted("no operation received a response".to_owned()));
            }
            if certificate.model.contains("fenced")
                && operations.iter().all(|one| one.number.is_none())
            {
                return Err(refuted("no response has a fencing token".to_owned()));
            }
            format!(
                "replayed {} in witness order, key by key",
                counted(replayed, "operation")
            )
        }
        "violated" => {
            let [certified] = &certificate.parts[..] else {
                return Err(refuted(
                    "the certificate of a violation must list exactly one key in its `parts` field"
                        .to_owned(),
                ));
            };
            let ops = certified.proof.as_ref().map(|proof| &proof.ops[..]);
            let Some([Some(culprit), ..]) = ops else {
                return Err(refuted(
                    "the proof does not specify which operation violates linearizability"
                        .to_owned(),
                ));
            };
            refute(certificate, &part(certified), *culprit).map_err(refuted)?
        }
        other => return Err(refuted(format!("unknown verdict {other:?}"))),
    };
    Ok(Verified {
        verdict: certificate.verdict.clone(),
        rests_on,
    })
}

/// Checks that the witness respects real time, contains every acknowledged operation, and explains all responses.
fn replay(certificate: &Certificate, operations: &[&Seen], witness: &[u64]) -> Result<(), String> {
    let mut left: BTreeMap<u64, &Seen> = operations.iter().map(|one| (one.invoked, *one)).collect();
    let mut states = BTreeSet::from([State::default()]);
    let mut latest = 0;
    for position in witness {
        let one = left.remove(position).ok_or_else(|| {
            format!(
                "event {position} is not an invocation on this key, or appears twice in the witness"
            )
        })?;
        if one.completed.is_some_and(|completed| completed < latest) {
            return Err(format!(
                "the witness violates real-time order: the operation invoked at event {position} completed before \
                 another operation started, but is ordered after it"
            ));
        }
        latest = latest.max(one.invoked);
        states = states
            .iter()
            .flat_map(|state| steps(certificate, state, one))
            .collect();
        if states.is_empty() {
            return Err(format!(
                "the response to event {position} is impossible at its position in the witness"
            ));
        }
    }
    match left.values().find(|one| one.completed.is_some()) {
        Some(one) => Err(format!(
            "event {} was acknowledged but is missing from the witness",
            one.invoked
        )),
        None => Ok(()),
    }
}

/// Searches all orders of the operations up to the completion of `culprit`, the operation with the impossible response.
/// Succeeds if none of them is valid.
fn refute(certificate: &Certificate, operations: &[&Seen], culprit: u64) -> Result<String, String> {
    let end = operations
        .iter()
        .find(|one| one.invoked == culprit)
        .and_then(|one| one.completed)
        .ok_or("the first operation in the proof never received a response")?;
    let mut events: Vec<(u64, usize, bool)> = Vec::new();
    for (id, one) in operations
        .iter()
        .enumerate()
        .filter(|(_, one)| one.invoked < end)
    {
        events.push((one.invoked, id, false));
        events.extend(
            one.completed
                .filter(|&at| at <= end)
                .map(|at| (at, id, true)),
        );
    }
    events.sort_unstable();
    // A search state consists of the in-flight operations that have already taken effect, and the state of the object.
    let mut ways: HashSet<(BTreeSet<usize>, State)> = HashSet::from([Default::default()]);
    let mut open: BTreeSet<usize> = BTreeSet::new();
    let mut tried = 0_usize;
    for (_, id, completes) in events {
        if !completes {
            open.insert(id);
            continue;
        }
        let mut done = HashSet::new();
        let mut visited = ways.clone();
        let mut next: Vec<_> = ways.into_iter().collect();
        while let Some((mut effective, state)) = next.pop() {
            tried += 1;
            if tried > SEARCH_STATES_MAX {
                return Err(format!(
                    "the search exceeded its limit of {SEARCH_STATES_MAX} states"
                ));
            }
            if effective.remove(&id) {
                done.insert((effective, state));
                continue;
            }
            for &other in open.difference(&effective) {
                for after in steps(certificate, &state, operations[other]) {
                    let mut with = effective.clone();
                    with.insert(other);
                    let way = (with, after);
                    if visited.insert(way.clone()) {
                        next.push(way);
                    }
                }
            }
        }
        open.remove(&id);
        ways = done;
        if ways.is_empty() {
            return Ok(format!(
                "no order explains the responses; searched {}",
                counted(tried, "state")
            ));
        }
    }
    Err("the operations are linearizable".to_owned())
}

/// Returns all states that an operation can result in.
fn steps(certificate: &Certificate, state: &State, one: &Seen) -> Vec<State> {
    if certificate.model == VERSIONED {
        return version_steps(state, one).into_iter().collect();
    }
    let is_semaphore = certificate.model == "semaphore";
    let limit = match certificate.model.as_str() {
        "semaphore" | "reentrant-mutex" | "reentrant-fenced-mutex" => {
            certificate.total.unwrap_or(i64::MAX)
        }
        _ => 1,
    };
    let may_be =
        |holder: &Option<String>| *holder == one.client || holder.is_none() || one.client.is_none();
    let mut all = Vec::new();
    if one.function == "acquire" {
        let taken: i64 = state.holds.values().sum();
        if taken >= limit || !is_semaphore && !state.holds.keys().all(may_be) {
            return all;
        }
        let mut after = state.clone();
        let known = state.holds.keys().next().cloned().flatten();
        if is_semaphore {
            *after.holds.entry(one.client.clone()).or_default() += 1;
        } else {
            after.holds = BTreeMap::from([(known.or_else(|| one.client.clone()), taken + 1)]);
        }
        if certificate.model.contains("fenced")
            && let Some(fence) = one.number
        {
            let fits = state.fence.map_or(fence > state.number, |now| now == fence);
            if !fits {
                return all;
            }
            after.fence = Some(fence);
            after.number = fence.max(state.number);
        }
        all.push(after);
        return all;
    }
    for (holder, times) in state.holds.iter().filter(|(holder, _)| may_be(holder)) {
        let mut after = state.clone();
        after.holds.remove(holder);
        if *times > 1 {
            let holder = if is_semaphore {
                holder.clone()
            } else {
                holder.clone().or(one.client.clone())
            };
            *after.holds.entry(holder).or_default() += times - 1;
        }
        if after.holds.is_empty() {
            after.fence = None;
        }
        all.push(after);
    }
    all
}

fn version_steps(state: &State, one: &Seen) -> Option<State> {
    let value = state.value.as_deref().unwrap_or("nil");
    let (version, new) = match (one.function.as_str(), &one.values[..]) {
        ("read", [read]) if read == value => (state.number, read),
        ("write", [new]) => (state.number + 1, new),
        ("cas", [old, new]) if old == value => (state.number + 1, new),
        _ => return None,
    };
    one.number
        .is_none_or(|reported_version| reported_version == version)
        .then(|| State {
            number: version,
            value: Some(new.clone()),
            ..State::default()
        })
}

type Read = (Vec<Seen>, u64, bool);

/// Reads the operations of a history.
fn read(mut reader: Reader, model: &str) -> Result<Read, VerifyError> {
    let mut open: BTreeMap<i64, (u64, String, Option<EntryData>)> = BTreeMap::new();
    let mut all: Vec<(i64, u64, Option<u64>, String, EntryData)> = Vec::new();
    let mut entries = 0;
    while let Some(entry) = reader.next_entry()? {
        let Some(process) = entry.client() else {
            continue;
        };
        entries += 1;
        let name = |symbol| entry.symbols.spelling(symbol).to_owned();
        let data = (!entry.value.is_nil()).then(|| parse_entry(entry.value, entry.symbols));
        let key = (!entry.key.tokens().is_empty() && !entry.key.is_nil())
            .then(|| entry.key.display(entry.symbols).to_string());
        let data = match (data, key) {
            (data, Some(key)) => Some(EntryData {
                key: Some(key),
                ..data.unwrap_or_default()
            }),
            (data, None) => data,
        };
        if entry.kind == Kind::Invoke {
            open.insert(
                process,
                (
                    entry.place,
                    entry.function.map(name).unwrap_or_default(),
                    data,
                ),
            );
            continue;
        }
        let position = entry.place;
        let (invoked, function, request) = open
            .remove(&process)
            .unwrap_or_else(|| (position, entry.function.map(name).unwrap_or_default(), None));
        let did_nothing = entry.kind == Kind::Fail
            || entry.swapped == Some(false)
            || matches!(entry.value.token(), Token::Bool(false))
            || is_keyed_false(entry.value);
        if did_nothing {
            continue;
        }
        let is_ok = entry.kind == Kind::Ok;
        let data = match (is_ok, data, request) {
            // A response that merely echoes the request's value carries no fencing token.
            (true, Some(data), Some(request))
                if data.text == request.text && model != VERSIONED =>
            {
                EntryData {
                    fence: None,
                    ..data
                }
            }
            (true, Some(data), _) => data,
            (_, _, Some(request)) => request,
            (_, data, None) => data.unwrap_or_default(),
        };
        all.push((process, invoked, is_ok.then_some(position), function, data));
    }
    for (process, (invoked, function, request)) in open {
        all.push((
            process,
            invoked,
            None,
            function,
            request.unwrap_or_default(),
        ));
    }
    all.sort_by_key(|(_, invoked, ..)| *invoked);
    let torn = reader.torn().is_some();
    Ok((understand(all, model), entries, torn))
}

/// An event's value, parsed into the fields that any of the models needs.
#[derive(Clone, Debug, Default)]
struct EntryData {
    key: Option<String>,
    client: Option<String>,
    fence: Option<i64>,
    /// The value as text. If the value is a pair, `pair` holds its two parts.
    text: String,
    pair: Option<Box<[EntryData; 2]>>,
}

fn is_keyed_false(value: Value<'_>) -> bool {
    value
        .pair()
        .is_some_and(|[_, inner]| inner.token() == Token::Bool(false))
}

fn parse_entry(value: Value<'_>, symbols: &Symbols) -> EntryData {
    let mut data = EntryData {
        text: value.display(symbols).to_string(),
        fence: integer(value, symbols),
        pair: value
            .pair()
            .map(|pair| Box::new(pair.map(|part| self::parse_entry(part, symbols)))),
        ..EntryData::default()
    };
    if let Token::Open(Shape::Map, _) = value.token() {
        let parts: Vec<Value<'_>> = value.parts().into_iter().flatten().collect();
        for pair in parts.as_chunks::<2>().0 {
            match pair[0].name().map(|name| symbols.spelling(name)) {
                Some("client" | "owner") if !pair[1].is_nil() => {
                    data.client = Some(pair[1].display(symbols).to_string());
                }
                Some("fence" | "token") => data.fence = integer(pair[1], symbols),
                _ => {}
            }
        }
    }
    data
}

fn understand(all: Vec<(i64, u64, Option<u64>, String, EntryData)>, model: &str) -> Vec<Seen> {
    if model == VERSIONED {
        return all.into_iter().filter_map(versioned).collect();
    }
    // In `[key value]`, the key identifies the lock.
    let unwrap = |data: EntryData| match (data.key.is_some(), data.pair) {
        (false, Some(pair)) => {
            let [key, value] = *pair;
            EntryData {
                key: Some(key.text),
                ..value
            }
        }
        (_, pair) => EntryData { pair, ..data },
    };
    let all: Vec<_> = all
        .into_iter()
        .map(|(process, invoked, completed, function, data)| {
            (process, invoked, completed, function, unwrap(data))
        })
        .collect();
    let named = all
        .iter()
        .filter_map(|(process, .., data)| Some((*process, data.client.clone()?)));
    let names: BTreeMap<i64, String> = named.collect();
    let client = |process: i64, data: &EntryData| {
        if names.is_empty() {
            Some(process.to_string())
        } else {
            data.client.clone().or_else(|| names.get(&process).cloned())
        }
    };
    all.into_iter()
        .map(|(process, invoked, completed, function, data)| Seen {
            client: client(process, &data),
            number: data.fence.filter(|fence| completed.is_some() && *fence > 0),
            key: data.key,
            invoked,
            completed,
            function,
            values: Vec::new(),
        })
        .collect()
}

fn versioned(
    (_, invoked, completed, function, data): (i64, u64, Option<u64>, String, EntryData),
) -> Option<Seen> {
    if function == "read" && completed.is_none() {
        return None;
    }
    let is_cas = function == "cas";
    let depth = |mut data: &EntryData| {
        let mut depth = 0;
        while let Some(pair) = &data.pair {
            depth += 1;
            data = &pair[1];
        }
        depth
    };
    let mut key = data.key.clone();
    let is_keyed = key.is_none() && depth(&data) > 1 + usize::from(is_cas);
    let mut pair = *data.pair?;
    if is_keyed {
        let [of, inner] = pair;
        key = Some(of.text);
        pair = *inner.pair?;
    }
    let [version, value] = pair;
    let values = match value.pair {
        Some(pair) if is_cas => pair.map(|part| part.text).to_vec(),
        _ => vec![value.text],
    };
    Some(Seen {
        key,
        invoked,
        completed,
        function,
        client: None,
        number: version.fence.filter(|_| completed.is_some()),
        values,
    })
}
