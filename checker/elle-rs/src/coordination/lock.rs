//! Models of locks that track their holder, and of semaphores.
//!
//! The holder is the client named in a response (`{:client "n1-a", :fence 7}`), or the process if no client is named.
//! In a history that names clients, an operation without a response may have an unknown client, which matches any
//! holder.

use rustc_hash::FxHashMap;

use super::decide::decide;
use super::read::{Objects, key_field, spelled};
use super::{CheckError, Model, Options, Report};
use crate::history::pairs;
use crate::history::stream::conventions::integer;
use crate::history::stream::{Call, Reader, Shape, Token, Value, known};
use crate::linear::{self, Outcome};

/// A client number, or `None` if the client is unknown.
type Holder = Option<u32>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum LockOp {
    Acquire(Holder, Option<i64>),
    Release(Holder),
}

/// The holders and fencing tokens of a lock or semaphore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct LockState {
    /// Each holder with its hold count, sorted by holder.
    held: Vec<(Holder, u32)>,
    /// The fencing token of the current lock acquisition.
    fence: Option<i64>,
    highest_fence: i64,
}

struct LockModel {
    /// The maximum hold count of the lock, or the number of permits.
    limit: u32,
    /// Whether several clients can hold permits concurrently.
    shared: bool,
    fenced: bool,
}

impl LockModel {
    fn new(options: &Options) -> LockModel {
        let permits = options.permits.unwrap_or(u32::MAX);
        let (limit, shared, fenced) = match options.model {
            Model::Semaphore => (permits, true, false),
            Model::ReentrantMutex => (permits, false, false),
            Model::ReentrantFencedMutex => (permits, false, true),
            Model::FencedMutex => (1, false, true),
            _ => (1, false, false),
        };
        LockModel {
            limit,
            shared,
            fenced,
        }
    }

    /// Returns the state after a response with this fencing token, or `None` if a correct lock could not have returned
    /// the token.
    fn with_fence(&self, mut state: LockState, returned_fence: Option<i64>) -> Option<LockState> {
        if let (true, Some(fence)) = (self.fenced, returned_fence) {
            if state.fence.is_some_and(|now| now != fence)
                || state.fence.is_none() && fence <= state.highest_fence
            {
                return None;
            }
            state.fence = Some(fence);
            state.highest_fence = state.highest_fence.max(fence);
        }
        Some(state)
    }
}

impl linear::Model for LockModel {
    type Op = LockOp;
    type State = LockState;

    fn initial(&self) -> LockState {
        LockState::default()
    }

    fn step(&self, state: &LockState, op: &LockOp, next: &mut dyn FnMut(LockState)) {
        match *op {
            LockOp::Acquire(client, fence) => {
                let all: u32 = state.held.iter().map(|(_, times)| times).sum();
                // If the current holder is unknown, it may be this client.
                let is_free = self.shared
                    || state
                        .held
                        .iter()
                        .all(|(holder, _)| is_same(*holder, client));
                if all >= self.limit || !is_free {
                    return;
                }
                let holder = match state.held.first() {
                    Some((holder, _)) if !self.shared => holder.or(client),
                    _ => client,
                };
                let mut after = state.clone();
                if !self.shared {
                    after.held.clear();
                }
                add(
                    &mut after.held,
                    holder,
                    if self.shared { 1 } else { all + 1 },
                );
                if let Some(after) = self.with_fence(after, fence) {
                    next(after);
                }
            }
            LockOp::Release(client) => {
                for (at, &(holder, times)) in state.held.iter().enumerate() {
                    if !is_same(holder, client) {
                        continue;
                    }
                    let mut after = state.clone();
                    after.held.remove(at);
                    if times > 1 {
                        // If the lock's holder was unknown, it must be this client, because only the holder can release
                        // a lock.
                        let left = if self.shared {
                            holder
                        } else {
                            holder.or(client)
                        };
                        add(&mut after.held, left, times - 1);
                    }
                    if after.held.is_empty() {
                        after.fence = None;
                    }
                    next(after);
                }
            }
        }
    }

    fn only_looks(&self, _: &LockOp) -> bool {
        false
    }
}

fn is_same(one: Holder, other: Holder) -> bool {
    one == other || one.is_none() || other.is_none()
}

fn add(held: &mut Vec<(Holder, u32)>, client: Holder, times: u32) {
    match held.binary_search_by_key(&client, |&(holder, _)| holder) {
        Ok(at) => held[at].1 += times,
        Err(at) => held.insert(at, (client, times)),
    }
}

/// An acquire or release whose client has not been resolved yet.
struct RawOp {
    is_acquire: bool,
    process: i64,
    name: Option<String>,
    fence: Option<i64>,
}

pub fn check(reader: Reader, options: &Options) -> Result<Report, CheckError> {
    let model = LockModel::new(options);
    let raw = Objects::read(reader, options, |call| take(call, model.fenced))?;
    let mut clients = Clients::default();
    let mut has_fence = false;
    for one in raw.objects.iter().flat_map(|object| &object.operations) {
        has_fence |= one.op.fence.is_some();
        clients.learn(&one.op);
    }
    let objects = raw.map(|op| {
        let holder = clients.holder(&op);
        if op.is_acquire {
            LockOp::Acquire(holder, op.fence)
        } else {
            LockOp::Release(holder)
        }
    });
    let mut report = objects.report(options, |object| {
        decide(object, &model, options.budget, |state| {
            clients.describe(state, &model)
        })
    });
    let has_response = |part: &linear::PartReport| part.operations > part.pending;
    if !report.parts.iter().any(has_response) {
        for part in &mut report.parts {
            part.outcome = Outcome::Undecided {
                reason: "no operation received a response".to_owned(),
            };
        }
    } else if model.fenced && !has_fence {
        let valid = report
            .parts
            .iter_mut()
            .filter(|part| matches!(part.outcome, Outcome::Valid { .. }));
        for part in valid {
            part.outcome = Outcome::Undecided {
                reason: "no response contains a fencing token; record it as the :value or as {:fence N}, or use a \
                         model without fencing"
                    .to_owned(),
            };
        }
    }
    Ok(report)
}

/// Numbers the clients of a history, and records which client each process belongs to.
#[derive(Default)]
struct Clients {
    names: Vec<String>,
    by_name: FxHashMap<String, u32>,
    by_process: FxHashMap<i64, u32>,
    are_named: bool,
}

impl Clients {
    fn learn(&mut self, op: &RawOp) {
        if let Some(name) = &op.name {
            if !self.are_named {
                *self = Clients {
                    are_named: true,
                    ..Clients::default()
                };
            }
            let client = self.number(name);
            self.by_process.insert(op.process, client);
        } else if !self.are_named {
            let client = self.number(&format!("process {}", op.process));
            self.by_process.insert(op.process, client);
        }
    }

    fn number(&mut self, name: &str) -> u32 {
        *self.by_name.entry(name.to_owned()).or_insert_with(|| {
            self.names.push(name.to_owned());
            self.names.len() as u32 - 1
        })
    }

    fn holder(&self, op: &RawOp) -> Holder {
        let named = op.name.as_ref().and_then(|name| self.by_name.get(name));
        named.or_else(|| self.by_process.get(&op.process)).copied()
    }

    fn describe(&self, state: &LockState, model: &LockModel) -> String {
        let name = |holder: Holder| match holder {
            Some(client) => self.names[client as usize].escape_debug().to_string(),
            None => "an unknown client".to_owned(),
        };
        let holds = state
            .held
            .iter()
            .map(|&(holder, times)| match (model.shared, times) {
                (true, times) => format!("{} held {times} of the permits", name(holder)),
                (false, 1) => format!("{} held the lock", name(holder)),
                (false, times) => format!(
                    "{} held the lock with a hold count of {times}",
                    name(holder)
                ),
            });
        let mut text = holds.collect::<Vec<_>>().join(" and ");
        if text.is_empty() {
            text = if model.shared {
                "no client held a permit"
            } else {
                "the lock was free"
            }
            .to_owned();
        }
        if model.fenced && state.highest_fence > 0 {
            text += &format!(" (highest fence: {})", state.highest_fence);
        }
        text
    }
}

/// Converts a call to an acquire or release. Returns `None` if the lock rejected the call.
fn take(call: &Call<'_>, is_fenced: bool) -> Result<Option<(Option<String>, RawOp)>, String> {
    let is_acquire = match call.function {
        Some(known::ACQUIRE) => true,
        Some(known::RELEASE) => false,
        _ => {
            let name = call
                .function
                .map_or("nil", |name| call.symbols.spelling(name));
            return Err(format!(
                "unknown operation {name:?}; expected :acquire or :release"
            ));
        }
    };
    let (mut key, mut request, mut response) = (key_field(call), call.input, call.output);
    if let (None, Some([of, value])) = (&key, request.pair().or(response.pair())) {
        key = Some(spelled(call, of));
        request = request.pair().map_or(value, |[_, value]| value);
        response = response.pair().map_or(response, |[_, value]| value);
    }
    // `false` means that the lock was already held, or that there was nothing to release.
    if call.outcome == pairs::Outcome::Fail || response.token() == Token::Bool(false) {
        return Ok(None);
    }
    let name =
        field(call, response, &["client", "owner"]).or(field(call, request, &["client", "owner"]));
    // Many clients repeat the request in their response.
    let fence =
        field(call, response, &["fence", "token"]).or((response != request).then_some(response));
    let number = fence.and_then(|fence| integer(fence, call.symbols));
    let is_unreadable = |fence: &Value<'_>| {
        let is_numeric = spelled(call, *fence)
            .trim_matches('"')
            .starts_with(|first: char| first.is_ascii_digit());
        number.is_none() && !fence.is_nil() && (*fence != response || is_numeric)
    };
    if is_fenced
        && is_acquire
        && let Some(fence) = fence.filter(is_unreadable)
    {
        return Err(format!(
            "the fencing token {} is not a signed 64-bit integer",
            spelled(call, fence)
        ));
    }
    let op = RawOp {
        is_acquire,
        process: call.process,
        name: name
            .filter(|name| !name.is_nil())
            .map(|name| spelled(call, name)),
        // Hazelcast returns 0 if there is no fencing token.
        fence: number.filter(|fence| is_acquire && *fence > 0),
    };
    Ok(Some((key, op)))
}

fn field<'a>(call: &Call<'_>, map: Value<'a>, names: &[&str]) -> Option<Value<'a>> {
    let Token::Open(Shape::Map, _) = map.token() else {
        return None;
    };
    let mut parts = map.parts()?;
    while let (Some(name), Some(value)) = (parts.next(), parts.next()) {
        let is_one = |name| names.contains(&call.symbols.spelling(name));
        if name.name().is_some_and(is_one) {
            return Some(value);
        }
    }
    None
}
