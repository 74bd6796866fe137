//! Models with small states: registers, locks and counters.

use crate::linear::model::Model;
use crate::linear::ops::{Micro, Op, OpKind, Ops};
use crate::linear::values::{NIL, UNSEEN, ValueId, Values};

/// A register, with compare-and-set and swap.
pub struct RegisterModel {
    /// The initial value.
    pub initial: ValueId,
}

impl Model for RegisterModel {
    type Op = Op;
    type State = ValueId;

    fn initial(&self) -> ValueId {
        self.initial
    }

    fn step(&self, &now: &ValueId, op: &Op, next: &mut dyn FnMut(ValueId)) {
        match op.verb {
            OpKind::Read if op.a == now => next(now),
            OpKind::Refused if op.a != now => next(now),
            OpKind::Write => next(op.a),
            OpKind::Update if op.a == now => next(op.b),
            _ => {}
        }
    }

    fn only_looks(&self, op: &Op) -> bool {
        matches!(op.verb, OpKind::Read | OpKind::Refused)
    }

    /// Replaces all values that are never read or expected with a single placeholder.
    fn simplify(&self, ops: &mut [Op]) {
        let is_read = |op: &&Op| matches!(op.verb, OpKind::Read | OpKind::Refused | OpKind::Update);
        // The list is short, so sorting it is faster than hashing every value.
        let mut observed: Vec<ValueId> = ops.iter().filter(is_read).map(|op| op.a).collect();
        observed.sort_unstable();
        for op in ops {
            let put = match op.verb {
                OpKind::Write => &mut op.a,
                OpKind::Update => &mut op.b,
                _ => continue,
            };
            if observed.binary_search(put).is_err() {
                *put = UNSEEN;
            }
        }
    }
}

/// Several registers that are read and written in atomic transactions.
pub struct MultiRegisterModel<'a> {
    /// The initial value of every register.
    pub initial: ValueId,
    /// The steps of the transactions.
    pub acts: &'a Ops,
}

impl Model for MultiRegisterModel<'_> {
    type Op = Op;
    /// The registers that were written, sorted by key.
    type State = Vec<(ValueId, ValueId)>;

    fn initial(&self) -> Self::State {
        Vec::new()
    }

    fn step(&self, now: &Self::State, op: &Op, next: &mut dyn FnMut(Self::State)) {
        let mut state = now.clone();
        for micro in self.acts.transaction(op.a) {
            let (Micro::Read(key, _) | Micro::Write(key, _)) = *micro;
            let at = state.binary_search_by_key(&key, |&(key, _)| key);
            match (*micro, at) {
                (Micro::Read(_, value), Ok(at)) if state[at].1 == value => {}
                (Micro::Read(_, value), Err(_)) if self.initial == value => {}
                (Micro::Read(..), _) => return,
                (Micro::Write(_, value), Ok(at)) => state[at].1 = value,
                (Micro::Write(_, value), Err(at)) => state.insert(at, (key, value)),
            }
        }
        // A register that holds its initial value is equivalent to one that was never written.
        state.retain(|&(_, value)| value != self.initial);
        next(state);
    }

    fn only_looks(&self, op: &Op) -> bool {
        let steps = self.acts.transaction(op.a);
        steps.iter().all(|micro| matches!(micro, Micro::Read(..)))
    }
}

/// A lock that is initially free.
pub struct MutexModel;

impl Model for MutexModel {
    type Op = Op;
    type State = bool;

    fn initial(&self) -> bool {
        false
    }

    fn step(&self, &held: &bool, op: &Op, next: &mut dyn FnMut(bool)) {
        match op.verb {
            OpKind::Acquire if !held => next(true),
            OpKind::Release if held => next(false),
            _ => {}
        }
    }

    fn only_looks(&self, _: &Op) -> bool {
        false
    }
}

/// A counter that starts at 0.
pub struct CounterModel<'a> {
    /// The value table, used to look up the numbers in requests and responses.
    pub values: &'a Values,
}

impl Model for CounterModel<'_> {
    type Op = Op;
    type State = i128;

    fn initial(&self) -> i128 {
        0
    }

    fn step(&self, &now: &i128, op: &Op, next: &mut dyn FnMut(i128)) {
        let Some(number) = self.values.int(op.a).map(i128::from) else {
            return;
        };
        match op.verb {
            OpKind::Add => {
                let sum = now + number;
                let response = self.values.int(op.b).map(i128::from);
                if op.b == NIL || response == Some(sum) {
                    next(sum);
                }
            }
            OpKind::Read if number == now => next(now),
            _ => {}
        }
    }

    fn only_looks(&self, op: &Op) -> bool {
        op.verb == OpKind::Read
    }
}
