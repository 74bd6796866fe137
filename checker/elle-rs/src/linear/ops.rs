//! A compact representation of operations and their results, shared by all models.

use super::ModelName;
use super::responses;
use super::values::{NIL, ValueId, Values};
use crate::history::stream::error_results::indicates_missing;
use crate::history::stream::independent;
use crate::history::stream::{Call, Outcome, Shape, Token, Value, known};

/// The kind of an operation. `a` and `b` are the values of its [`Op`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum OpKind {
    /// Read `a`. For a set, `a` is its elements or its size.
    Read,
    /// Wrote `a`.
    Write,
    /// Replaced `a` with `b`. This is a swap, or a compare-and-set that succeeded or may have succeeded.
    Update,
    /// A compare-and-set found a value other than `a`.
    Refused,
    /// Appended the string `a`.
    Append,
    /// Deleted the value.
    Delete,
    /// Atomically read and wrote several registers. `a` identifies the steps in [`Ops`].
    Transaction,
    /// Acquired the lock.
    Acquire,
    /// Released the lock.
    Release,
    /// Added `a` to a set or counter. `b` is the new value of the counter, or `nil` if it is unknown.
    Add,
    /// Removed `a` from a set that contained it.
    Remove,
    /// Found `a` in the set. `b` is `nil` for a lookup, but not for an add that had no effect.
    Present,
    /// Did not find `a` in the set. `b` is `nil` for a lookup, but not for a remove that had no effect.
    Absent,
    /// Enqueued `a`.
    Enqueue,
    /// Dequeued `a`.
    Dequeue,
    /// Found the queue empty.
    DequeueNothing,
    /// Dequeued an unknown value, or found the queue empty.
    DequeueUnseen,
}

/// An operation together with its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Op {
    /// The kind of the operation.
    pub verb: OpKind,
    /// The first value. Its meaning depends on the [`OpKind`].
    pub a: ValueId,
    /// The second value. Its meaning depends on the [`OpKind`].
    pub b: ValueId,
}

impl Op {
    fn new(verb: OpKind, a: ValueId) -> Op {
        Op { verb, a, b: NIL }
    }

    /// Returns an add or remove that left the set unchanged, and is therefore checked like a lookup.
    fn without_effect(verb: OpKind, a: ValueId) -> Op {
        Op { verb, a, b: 1 }
    }

    fn update(a: ValueId, b: ValueId) -> Op {
        let verb = OpKind::Update;
        Op { verb, a, b }
    }

    /// Returns the value that the operation writes to a register, if any.
    pub fn puts(self) -> Option<ValueId> {
        match self.verb {
            OpKind::Write => Some(self.a),
            OpKind::Update => Some(self.b),
            _ => None,
        }
    }
}

/// One step of a transaction on several registers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Micro {
    /// A read, as (key, value).
    Read(ValueId, ValueId),
    /// A write, as (key, value).
    Write(ValueId, ValueId),
}

/// The transactions that [`Op`]s refer to.
#[derive(Default)]
pub struct Ops {
    transactions: Vec<Box<[Micro]>>,
}

type Compiled = Result<Option<Op>, String>;

impl Ops {
    /// Returns the steps of a transaction.
    pub fn transaction(&self, number: u32) -> &[Micro] {
        self.transactions
            .get(number as usize)
            .map_or(&[], |steps| steps)
    }

    /// Converts a call (with its key already removed) to an op. Returns `None` if the call had no effect and reveals
    /// nothing about the object's state.
    pub(super) fn of_call(
        &mut self,
        call: &Call<'_>,
        model: ModelName,
        values: &mut Values,
    ) -> Compiled {
        match model {
            ModelName::Register | ModelName::CasRegister | ModelName::KvMap => {
                register(call, model, values)
            }
            ModelName::MultiRegister => self.transaction_of(call, values),
            ModelName::Mutex => mutex(call),
            ModelName::Set => set(call, values),
            ModelName::Counter => counter(call, values),
            ModelName::FifoQueue | ModelName::UnorderedQueue | ModelName::PriorityQueue => {
                queue(call, model, values)
            }
        }
    }

    fn transaction_of(&mut self, call: &Call<'_>, values: &mut Values) -> Compiled {
        if call.outcome == Outcome::Fail {
            return Ok(None);
        }
        let known = call.outcome == Outcome::Ok;
        let payload = if known { call.output } else { call.input };
        let mut micros = Vec::new();
        let [mut object, mut steps] = independent::split(call.key, payload);
        if steps.is_nil() {
            [object, steps] = independent::split(call.key, call.input);
        }
        let object = (!object.is_nil()).then(|| values.intern(object));
        let Some(steps) = steps.parts() else {
            return Err(unknown(call, "[[:r key value] [:w key value] …]"));
        };
        for step in steps {
            let mut parts = step.parts().into_iter().flatten();
            let (Some(name), Some(key), value) = (
                parts.next().and_then(Value::name),
                parts.next(),
                parts.next().unwrap_or(Value::NIL),
            ) else {
                return Err(unknown(call, "steps [:r key value] and [:w key value]"));
            };
            let (key, value) = (values.intern(key), values.intern(value));
            let key = object.map_or(key, |object| values.pair(object, key));
            match name {
                known::R | known::READ if known => micros.push(Micro::Read(key, value)),
                known::R | known::READ => {}
                known::W | known::WRITE => micros.push(Micro::Write(key, value)),
                _ => return Err(unknown(call, "steps [:r key value] and [:w key value]")),
            }
        }
        let only_reads = micros.iter().all(|micro| matches!(micro, Micro::Read(..)));
        if only_reads && !known {
            return Ok(None);
        }
        // Intern the steps, so that equal transactions get equal ops.
        let tokens: Vec<Token> = micros
            .iter()
            .flat_map(|micro| match *micro {
                Micro::Read(key, value) => [0, i64::from(key), i64::from(value)],
                Micro::Write(key, value) => [1, i64::from(key), i64::from(value)],
            })
            .map(Token::Int)
            .collect();
        let same = values.intern(Value::over(&tokens));
        let at = same as usize;
        if self.transactions.len() <= at {
            self.transactions.resize(at + 1, Box::new([]));
        }
        self.transactions[at] = micros.into();
        Ok(Some(Op::new(OpKind::Transaction, same)))
    }
}

pub(super) fn unknown(call: &Call<'_>, understood: &str) -> String {
    let name = call.function.map_or("nil".to_owned(), |name| {
        format!(":{}", call.symbols.spelling(name))
    });
    let response = if call.output.is_nil() || call.output == call.input {
        String::new()
    } else {
        format!(" with result {}", call.output.display(call.symbols))
    };
    format!(
        "unsupported operation {name} {}{response}; expected {understood}",
        call.input.display(call.symbols)
    )
}

/// Returns the written value, which is in the response if the store chose it.
fn put<'a>(call: &Call<'a>, model: ModelName) -> Value<'a> {
    if responses::is_chosen(call, model) {
        call.output
    } else {
        call.input
    }
}

fn register(call: &Call<'_>, model: ModelName, values: &mut Values) -> Compiled {
    let ok = call.outcome == Outcome::Ok;
    let with_cas = model != ModelName::Register;
    let op = match call.function {
        Some(known::READ | known::GET) if !ok => return Ok(None),
        Some(known::READ | known::GET) => Op::new(OpKind::Read, values.intern(call.output)),
        Some(known::WRITE | known::PUT) => Op::new(OpKind::Write, values.intern(put(call, model))),
        Some(known::CAS) if with_cas => {
            let Some([expected, new]) = call.input.pair() else {
                return Err(unknown(call, ":cas [expected new]"));
            };
            let (a, b) = (values.intern(expected), values.intern(new));
            let reported = match call.output.token() {
                Token::Bool(swapped) => Some(swapped),
                _ => call.swapped,
            };
            match (ok, reported) {
                (true, Some(false))
                    if call.output.is_nil() && indicates_missing(call.error, call.symbols) =>
                {
                    Op::new(OpKind::Read, NIL)
                }
                (true, Some(false)) => Op::new(OpKind::Refused, a),
                _ => Op::update(a, b),
            }
        }
        Some(known::SWAP) if with_cas && !ok => Op::new(OpKind::Write, values.intern(call.input)),
        Some(known::SWAP) if with_cas => {
            let Some([old, new]) = call.output.pair() else {
                return Err(unknown(call, ":swap new, returning [old new]"));
            };
            Op::update(values.intern(old), values.intern(new))
        }
        Some(known::APPEND) if model == ModelName::KvMap => {
            if call.input.is_nil() {
                return Err(unknown(call, ":append with a string"));
            }
            Op::new(OpKind::Append, values.intern(call.input))
        }
        Some(known::DELETE) if model == ModelName::KvMap => Op::new(OpKind::Delete, NIL),
        _ => {
            return Err(unknown(
                call,
                match model {
                    ModelName::Register => ":read or :write",
                    ModelName::CasRegister => ":read, :write, :cas or :swap",
                    _ => ":get (:read), :put (:write), :append, :delete, :cas or :swap",
                },
            ));
        }
    };
    Ok(Some(op))
}

fn mutex(call: &Call<'_>) -> Compiled {
    if call.outcome == Outcome::Fail {
        return Ok(None);
    }
    match call.function {
        Some(known::ACQUIRE) => Ok(Some(Op::new(OpKind::Acquire, NIL))),
        Some(known::RELEASE) => Ok(Some(Op::new(OpKind::Release, NIL))),
        _ => Err(unknown(call, ":acquire or :release")),
    }
}

fn set(call: &Call<'_>, values: &mut Values) -> Compiled {
    if call.outcome == Outcome::Fail {
        return Ok(None);
    }
    let ok = call.outcome == Outcome::Ok;
    let element = |values: &mut Values| values.intern(put(call, ModelName::Set));
    let reported = match call.output.token() {
        Token::Bool(reported) if ok => Some(reported),
        _ => None,
    };
    let op = match call.function {
        // The result `false` means that the element was already present.
        Some(known::ADD) if reported == Some(false) => {
            Op::without_effect(OpKind::Present, element(values))
        }
        Some(known::ADD) => {
            let b = if reported == Some(true) { 1 } else { NIL };
            Op {
                verb: OpKind::Add,
                a: element(values),
                b,
            }
        }
        Some(known::REMOVE) if reported == Some(false) => {
            Op::without_effect(OpKind::Absent, element(values))
        }
        Some(known::REMOVE) => Op::new(OpKind::Remove, element(values)),
        Some(known::CONTAINS) if !ok => return Ok(None),
        Some(known::CONTAINS) => match reported {
            Some(true) => Op::new(OpKind::Present, element(values)),
            Some(false) => Op::new(OpKind::Absent, element(values)),
            None => {
                return Err(unknown(call, ":contains element, returning true or false"));
            }
        },
        Some(known::READ) if !ok => return Ok(None),
        Some(known::READ) => {
            let is_map = matches!(call.output.token(), Token::Open(Shape::Map, _));
            if !call.output.is_nil() && (is_map || call.output.parts().is_none()) {
                return Err(unknown(call, "a :read that returns the elements"));
            }
            Op::new(OpKind::Read, values.intern(call.output))
        }
        Some(known::SIZE) if !ok => return Ok(None),
        // A set may be missing until its first element is added.
        Some(known::SIZE) => match call.output.int().or(call.output.is_nil().then_some(0)) {
            Some(size @ 0..) => Op::new(OpKind::Read, values.intern_token(Token::Int(size))),
            _ => return Err(unknown(call, "a :size that returns the number of elements")),
        },
        _ => {
            let understood = ":add, :remove, :contains, :size or :read";
            return Err(unknown(call, understood));
        }
    };
    Ok(Some(op))
}

fn counter(call: &Call<'_>, values: &mut Values) -> Compiled {
    if call.outcome == Outcome::Fail {
        return Ok(None);
    }
    let ok = call.outcome == Outcome::Ok;
    let number = |value: Value<'_>| {
        value.int().ok_or_else(|| match value.token() {
            Token::Text(_) => unknown(
                call,
                "integers (pass --compare-as-text to accept quoted ones)",
            ),
            _ => unknown(call, "integers"),
        })
    };
    let add = |sign: i64| {
        let by = if call.input.is_nil() {
            1
        } else {
            number(call.input)?
        };
        by.checked_mul(sign)
            .ok_or_else(|| unknown(call, "64-bit integers"))
    };
    let op = match call.function {
        Some(known::ADD | known::INC) => {
            Op::new(OpKind::Add, values.intern_token(Token::Int(add(1)?)))
        }
        Some(known::DEC) => Op::new(OpKind::Add, values.intern_token(Token::Int(add(-1)?))),
        Some(known::ADD_AND_GET) => {
            let a = values.intern_token(Token::Int(add(1)?));
            let b = if ok {
                values.intern_token(Token::Int(number(call.output)?))
            } else {
                NIL
            };
            let verb = OpKind::Add;
            Op { verb, a, b }
        }
        Some(known::READ) if !ok => return Ok(None),
        Some(known::READ) => {
            // A counter may be missing until its first addition.
            let count = if call.output.is_nil() {
                0
            } else {
                number(call.output)?
            };
            Op::new(OpKind::Read, values.intern_token(Token::Int(count)))
        }
        _ => {
            let understood = ":add, :inc, :dec, :add-and-get or :read";
            return Err(unknown(call, understood));
        }
    };
    Ok(Some(op))
}

fn queue(call: &Call<'_>, model: ModelName, values: &mut Values) -> Compiled {
    if call.outcome == Outcome::Fail {
        return Ok(None);
    }
    let mut intern = |value: Value<'_>| match model {
        ModelName::PriorityQueue if value.int().is_none() => {
            Err(unknown(call, "integer priorities"))
        }
        _ => Ok(values.intern(value)),
    };
    let op = match call.function {
        Some(known::ENQUEUE) => Op::new(OpKind::Enqueue, intern(put(call, model))?),
        Some(known::DEQUEUE) if call.outcome != Outcome::Ok => Op::new(OpKind::DequeueUnseen, NIL),
        Some(known::DEQUEUE) if call.output.is_nil() => Op::new(OpKind::DequeueNothing, NIL),
        Some(known::DEQUEUE) => Op::new(OpKind::Dequeue, intern(call.output)?),
        _ => return Err(unknown(call, ":enqueue, :dequeue or :drain")),
    };
    Ok(Some(op))
}
