//! Builds a [`Store`] incrementally from events.

use rustc_hash::FxHashMap;

use super::malformed::Malformed;
use super::numbers::NIL;
use super::store::{KEYS_MAX, NONE, SpecialRead, Step, StepKind, Store};
use crate::history::Kind;
use crate::history::pairs::Outcome;

/// The metadata of an event, without its steps.
#[derive(Clone, Copy, Debug)]
pub struct Head {
    /// The position in the history, strictly increasing across all events.
    pub index: u64,
    /// Nanoseconds since the start of the run.
    pub time_ns: u64,
    /// The number of the process.
    pub process: i64,
    /// The kind of the event.
    pub kind: Kind,
    /// The index of the node that received the request.
    pub node: Option<u16>,
}

/// The result of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    /// The result is unknown.
    Unknown,
    /// The list was empty, or the register was never written.
    Nil,
    /// A register's value.
    Value(i64),
}

#[derive(Clone, Copy, PartialEq)]
enum Access {
    Write(i64),
    Read(Seen),
    /// A list that was read, as its range in `elements`.
    List(u32, u32),
}

#[derive(Clone, Copy)]
struct Micro {
    key: i64,
    access: Access,
}

struct Open {
    transaction: u32,
    /// The steps of the invocation. Empty if only the completion lists the steps.
    asked: Vec<Micro>,
    unsaid: bool,
}

/// The state of a key within a transaction.
#[derive(Default)]
struct KeyState {
    seen: Option<(u32, u32)>,
    own: Vec<u32>,
}

/// Builds a [`Store`] from events in history order.
///
/// For each event, first add the transaction's steps with [`Builder::write`], [`Builder::read`] and
/// [`Builder::read_list`]. Then call [`Builder::event`] with the process, time and kind. In a history without
/// invocations, each completion is a transaction with an unknown start time.
pub struct Builder {
    store: Store,
    key_numbers: FxHashMap<i64, u32>,
    process_numbers: FxHashMap<i64, u32>,
    open: Vec<Option<Open>>,
    spare: Vec<Vec<Micro>>,
    micros: Vec<Micro>,
    elements: Vec<i64>,
    /// For each key, the last transaction that accessed it, and the key's index in `touched`.
    touched_by: Vec<(u32, u32)>,
    touched: Vec<KeyState>,
    touched_count: usize,
    completed_since: bool,
    /// Whether the steps of the current event are missing, in which case the transaction may have made unknown writes.
    unsaid: bool,
    /// Whether the history has invocations.
    invoked: bool,
    /// The error for the first completion without an invocation. It is reported only if the history has invocations.
    alone: Option<Malformed>,
}

impl Builder {
    /// Creates a builder for lists (append, read) if `lists` is set, and otherwise for registers (write, read).
    pub fn new(lists: bool) -> Self {
        Builder {
            store: Store {
                are_lists: lists,
                ..Store::default()
            },
            key_numbers: FxHashMap::default(),
            process_numbers: FxHashMap::default(),
            open: Vec::new(),
            spare: Vec::new(),
            micros: Vec::new(),
            elements: Vec::new(),
            touched_by: Vec::new(),
            touched: Vec::new(),
            touched_count: 0,
            completed_since: false,
            unsaid: false,
            invoked: false,
            alone: None,
        }
    }

    /// Marks the steps of the current event as unknown, meaning that the transaction may have written any value.
    pub fn unsaid(&mut self) {
        self.unsaid = true;
    }

    /// Adds an append or a write.
    pub fn write(&mut self, key: i64, value: i64) {
        self.micros.push(Micro {
            key,
            access: Access::Write(value),
        });
    }

    /// Adds a read of a register, or a read with an unknown result.
    pub fn read(&mut self, key: i64, seen: Seen) {
        self.micros.push(Micro {
            key,
            access: Access::Read(seen),
        });
    }

    /// Adds a read of a list.
    pub fn read_list(&mut self, key: i64, list: impl IntoIterator<Item = i64>) {
        let from = self.elements.len() as u32;
        self.elements.extend(list);
        let to = self.elements.len() as u32;
        self.micros.push(Micro {
            key,
            access: Access::List(from, to),
        });
    }

    /// Records an event whose steps are those added since the previous call.
    pub fn event(&mut self, head: Head) -> Result<(), Malformed> {
        let result = self.take(head);
        self.micros.clear();
        self.elements.clear();
        self.unsaid = false;
        result
    }

    /// Returns the store with all transactions.
    pub fn finish(mut self) -> Result<Store, Malformed> {
        for open in std::mem::take(&mut self.open).into_iter().flatten() {
            self.store.unsaid += u32::from(open.unsaid);
            self.resolve(open.transaction, &open.asked, false)?;
        }
        let mut store = self.store;
        store.completions_only = self.alone.is_some();
        if store.completions_only && store.processes.len() == 1 {
            // If the history has no invocations and only one process, the real clients are unknown, so give each
            // transaction its own process.
            store.processes = vec![store.processes[0]; store.len()];
            store.process = store.ids().collect();
        }
        store.clock += u32::from(self.completed_since);
        Ok(store)
    }

    fn take(&mut self, head: Head) -> Result<(), Malformed> {
        let too_long = Malformed::TooLong {
            reached: head.index,
        };
        let Some(index) = u32::try_from(head.index)
            .ok()
            .filter(|&index| index < NONE - 1)
        else {
            return Err(too_long);
        };
        let next = self.process_numbers.len() as u32;
        let process = *self.process_numbers.entry(head.process).or_insert(next);
        if process == next {
            self.open.push(None);
            self.store.processes.push(head.process);
        }
        if head.kind == Kind::Invoke {
            return self.invoke(head, index, process);
        }
        let Some(open) = self.open[process as usize].take() else {
            return self.complete_alone(head, index, process);
        };
        let id = open.transaction;
        let at = id as usize;
        self.store.times[at][1] = head.time_ns;
        if head.kind == Kind::Ok {
            if !open.asked.is_empty() && !same_request(&open.asked, &self.micros) {
                return Err(Malformed::OtherAction {
                    index: head.index,
                    process: head.process,
                    open: u64::from(self.store.invoke[at]),
                });
            }
            self.store.outcome[at] = Outcome::Ok;
            self.store.complete[at] = index;
            self.store.ended[at] = self.store.clock;
            self.completed_since = true;
            self.resolve_event(id, true)?;
        } else {
            if head.kind == Kind::Fail {
                self.store.outcome[at] = Outcome::Fail;
            }
            if open.asked.is_empty() {
                let unsaid = open.unsaid && self.unsaid && head.kind == Kind::Info;
                self.store.unsaid += u32::from(unsaid);
                self.resolve_event(id, false)?;
            } else {
                self.resolve(id, &open.asked, false)?;
            }
        }
        self.spare.push(open.asked);
        Ok(())
    }

    /// Stores the steps of the current event.
    fn resolve_event(&mut self, id: u32, known: bool) -> Result<(), Malformed> {
        let micros = std::mem::take(&mut self.micros);
        let result = self.resolve(id, &micros, known);
        self.micros = micros;
        result
    }

    /// Treats a completion without an invocation as an entire transaction, if the history has no invocations.
    fn complete_alone(&mut self, head: Head, index: u32, process: u32) -> Result<(), Malformed> {
        let error = Malformed::NotInvoked {
            index: head.index,
            process: head.process,
        };
        if self.invoked {
            return Err(error);
        }
        self.alone.get_or_insert(error);
        let id = self.begin(head, index, process);
        let at = id as usize;
        self.store.times[at][1] = head.time_ns;
        match head.kind {
            Kind::Ok => {
                self.store.outcome[at] = Outcome::Ok;
                self.store.complete[at] = index;
                self.store.ended[at] = self.store.clock;
            }
            Kind::Fail => self.store.outcome[at] = Outcome::Fail,
            Kind::Info | Kind::Invoke => self.store.unsaid += u32::from(self.unsaid),
        }
        self.resolve_event(id, head.kind == Kind::Ok)
    }

    fn invoke(&mut self, head: Head, index: u32, process: u32) -> Result<(), Malformed> {
        if let Some(open) = &self.open[process as usize] {
            return Err(Malformed::TwoOpen {
                index: head.index,
                process: head.process,
                open: u64::from(self.store.invoke[open.transaction as usize]),
            });
        }
        if let Some(error) = self.alone.take() {
            return Err(error);
        }
        self.invoked = true;
        self.store.clock += u32::from(std::mem::take(&mut self.completed_since));
        let id = self.begin(head, index, process);
        let mut request = self.spare.pop().unwrap_or_default();
        request.clear();
        request.extend_from_slice(&self.micros);
        self.open[process as usize] = Some(Open {
            transaction: id,
            asked: request,
            unsaid: self.unsaid,
        });
        Ok(())
    }

    fn begin(&mut self, head: Head, index: u32, process: u32) -> u32 {
        let store = &mut self.store;
        let id = store.invoke.len() as u32;
        store.invoke.push(index);
        store.complete.push(NONE);
        store.begun.push(store.clock);
        store.ended.push(NONE);
        store.process.push(process);
        store.outcome.push(Outcome::Pending);
        store.node.push(head.node.unwrap_or(u16::MAX));
        store.times.push([head.time_ns, u64::MAX]);
        store.steps_at.push((0, 0));
        id
    }

    /// Stores the steps of a transaction. The results of its reads are `known` if it was acknowledged.
    fn resolve(&mut self, id: u32, micros: &[Micro], known: bool) -> Result<(), Malformed> {
        let from = self.store.steps.len();
        self.touched_count = 0;
        for micro in micros {
            let key = self.key(micro.key)?;
            let at = self.touch(id, key);
            let step = match micro.access {
                Access::Write(value) => {
                    let value = self.number(value)?;
                    self.touched[at].own.push(value);
                    Step::new(StepKind::Write, key, value)
                }
                Access::Read(Seen::Nil) if known && self.store.are_lists => {
                    self.list(id, key, at, 0, 0)?
                }
                Access::List(from, to) if known => self.list(id, key, at, from, to)?,
                Access::Read(Seen::Nil) if known => self.register(id, key, at, NIL),
                Access::Read(Seen::Value(value)) if known => {
                    let value = self.number(value)?;
                    self.register(id, key, at, value)
                }
                Access::Read(_) | Access::List(..) => Step::new(StepKind::Indeterminate, key, NONE),
            };
            self.store.steps.push(step);
        }
        let to = u32::try_from(self.store.steps.len()).map_err(|_| self.too_many())?;
        self.store.steps_at[id as usize] = (from as u32, to);
        Ok(())
    }

    fn too_many(&self) -> Malformed {
        Malformed::TooLong {
            reached: self.store.steps.len() as u64,
        }
    }

    fn number(&mut self, value: i64) -> Result<u32, Malformed> {
        let number = self.store.numbers.of(value);
        number.ok_or_else(|| self.too_many())
    }

    fn key(&mut self, key: i64) -> Result<u32, Malformed> {
        if let Some(&number) = self.key_numbers.get(&key) {
            return Ok(number);
        }
        let number = self.store.keys.len();
        if number >= KEYS_MAX {
            return Err(self.too_many());
        }
        self.key_numbers.insert(key, number as u32);
        self.store.keys.push(key);
        self.store.lists.push(Vec::new());
        self.touched_by.push((NONE, 0));
        Ok(number as u32)
    }

    /// Returns the index in `touched` of a key's state within the transaction.
    fn touch(&mut self, id: u32, key: u32) -> usize {
        let by = &mut self.touched_by[key as usize];
        if by.0 == id {
            return by.1 as usize;
        }
        let at = self.touched_count;
        *by = (id, at as u32);
        self.touched_count += 1;
        match self.touched.get_mut(at) {
            Some(touched) => {
                touched.seen = None;
                touched.own.clear();
            }
            None => self.touched.push(KeyState::default()),
        }
        at
    }

    /// Records a read of a register, which must return the value that the transaction wrote or read before.
    fn register(&mut self, id: u32, key: u32, at: usize, value: u32) -> Step {
        let touched = &mut self.touched[at];
        let expected = touched.own.last().copied();
        match expected.or(touched.seen.map(|(value, _)| value)) {
            None => {
                touched.seen = Some((value, 0));
                Step::new(StepKind::Read, key, value)
            }
            Some(expected) if expected == value => Step::new(StepKind::Repeated, key, value),
            Some(_) => self.internal(id, key, at, vec![value]),
        }
    }

    /// Records a read of a list, which must consist of the elements read before, followed by the transaction's own
    /// appends.
    fn list(
        &mut self,
        id: u32,
        key: u32,
        at: usize,
        from: u32,
        to: u32,
    ) -> Result<Step, Malformed> {
        let list = &self.elements[from as usize..to as usize];
        let touched = &self.touched[at];
        let foreign = list.len().checked_sub(touched.own.len()).filter(|&length| {
            self.store.numbers.common(&touched.own, &list[length..]) == touched.own.len()
        });
        let fits = match (foreign, touched.seen) {
            (None, _) => None,
            (Some(length), None) => {
                let position = self.place(key, from, length)?;
                self.touched[at].seen = Some(position);
                Some((position, true))
            }
            (Some(length), Some((branch, seen))) => {
                let before = &self.store.branch(key, branch)[..seen as usize];
                let same = length == before.len()
                    && self.store.numbers.common(before, &list[..length]) == length;
                same.then_some(((branch, seen), false))
            }
        };
        match fits {
            Some(((0, length), true)) => Ok(Step::new(StepKind::Read, key, length)),
            Some(((0, length), false)) => Ok(Step::new(StepKind::Repeated, key, length)),
            Some(((branch, length), first)) => {
                let special = SpecialRead::Branch {
                    branch,
                    length,
                    first,
                };
                Ok(self.special(key, special))
            }
            None => {
                let elements = std::mem::take(&mut self.elements);
                let list = &elements[from as usize..to as usize];
                let read: Result<Vec<u32>, Malformed> =
                    list.iter().map(|&value| self.number(value)).collect();
                self.elements = elements;
                Ok(self.internal(id, key, at, read?))
            }
        }
    }

    fn internal(&mut self, id: u32, key: u32, at: usize, read: Vec<u32>) -> Step {
        let touched = &self.touched[at];
        let special = SpecialRead::Internal {
            transaction: id,
            read,
            seen: touched.seen,
            own: touched.own.clone(),
        };
        self.special(key, special)
    }

    fn special(&mut self, key: u32, special: SpecialRead) -> Step {
        self.store.special_reads.push(special);
        Step::new(
            StepKind::Special,
            key,
            self.store.special_reads.len() as u32 - 1,
        )
    }

    /// Finds the branch (one of the lists stored for a key) that is a prefix or an extension of the given list. If
    /// there is none, adds a new branch.
    fn place(&mut self, key: u32, from: u32, length: usize) -> Result<(u32, u32), Malformed> {
        /// The maximum number of branches that a list is compared with. Beyond this limit, each contradicting list
        /// becomes a separate branch.
        const COMPARED: u32 = 4;
        let from = from as usize;
        let others = self.store.branches.get(&key).map_or(0, Vec::len) as u32;
        for branch in 0..=others.min(COMPARED) {
            let known = self.store.branch(key, branch);
            let list = &self.elements[from..from + length];
            let common = self.store.numbers.common(known, list);
            if common == length {
                return Ok((branch, length as u32));
            }
            if common == known.len() {
                for at in from + common..from + length {
                    let number = self.number(self.elements[at])?;
                    self.branch_mut(key, branch).push(number);
                }
                return Ok((branch, length as u32));
            }
        }
        let new = (from..from + length)
            .map(|at| self.number(self.elements[at]))
            .collect::<Result<Vec<u32>, Malformed>>()?;
        let branches = self.store.branches.entry(key).or_default();
        branches.push(new);
        Ok((branches.len() as u32, length as u32))
    }

    fn branch_mut(&mut self, key: u32, branch: u32) -> &mut Vec<u32> {
        match branch.checked_sub(1) {
            None => &mut self.store.lists[key as usize],
            Some(other) => &mut self.store.branches.entry(key).or_default()[other as usize],
        }
    }
}

fn same_request(request: &[Micro], response: &[Micro]) -> bool {
    request.len() == response.len()
        && request.iter().zip(response).all(|(a, b)| {
            a.key == b.key
                && match (a.access, b.access) {
                    (Access::Write(a), Access::Write(b)) => a == b,
                    (Access::Write(_), _) | (_, Access::Write(_)) => false,
                    _ => true,
                }
        })
}
