//! Finds the key of an operation, which is either in the `:key` field or in the value, wrapped as `[key value]` by
//! Jepsen's `independent`.
//!
//! A value may itself be a pair, so a single value does not show whether it is wrapped. However, either all values of a
//! history are wrapped or none are. Invocations of reads settle the question, because a plain read has the value `nil`
//! and a wrapped read has `[key nil]`. A value that is not a pair also shows that the values are plain. If the history
//! has neither kind of evidence, both interpretations are checked.

use super::ModelName;

use crate::history::stream::{Call, Outcome, Shape, Symbol, Token, Value, known};

/// Whether the values of a history contain keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// The values are `[key value]`.
    Wrapped,
    /// The values contain no keys. Any keys are in the `:key` field.
    Plain,
}

/// The reason why a call cannot be interpreted.
pub(super) enum Refused {
    /// The values contradict the assumption about whether they contain keys.
    Reading(String),
    /// The model has no such operation.
    Op(String),
}

/// Returns whether the objects of a model have keys. For `multi-register`, the keys are in the transaction steps
/// instead.
pub(super) fn has_keys(model: ModelName) -> bool {
    model != ModelName::MultiRegister
}

impl Reading {
    /// Splits a call that has no `:key` field into its key and the call without the key.
    pub fn split<'a>(
        self,
        call: &Call<'a>,
        model: ModelName,
    ) -> Result<(Value<'a>, Call<'a>), Refused> {
        match self {
            Reading::Plain if implies_key(call, model) => Err(Refused::Reading(
                "the value of this operation contains a key, but those of other operations do not"
                    .to_owned(),
            )),
            Reading::Plain => Ok((Value::NIL, *call)),
            Reading::Wrapped => unwrapped(call, model),
        }
    }

    /// Like [`Reading::split`], but for values of the form `[version value]`, where a read without a key has the
    /// value `[nil nil]`.
    pub fn split_versioned<'a>(
        self,
        call: &Call<'a>,
        model: ModelName,
    ) -> Result<(Value<'a>, Call<'a>), Refused> {
        match self {
            Reading::Plain => Ok((Value::NIL, *call)),
            Reading::Wrapped => unwrapped(call, model).and_then(|(key, call)| {
                if key.is_nil() {
                    Err(Refused::Reading(
                        "this operation has the form [key value], but its key is nil".to_owned(),
                    ))
                } else {
                    Ok((key, call))
                }
            }),
        }
    }
}

/// Returns the request and response with `[key old new]` rewritten to `[key [old new]]`, or `None` if the call has a
/// different form.
pub(super) fn regrouped(call: &Call<'_>) -> Option<[Vec<Token>; 2]> {
    let is_cas = call.function == Some(known::CAS);
    let is_swap = call.function == Some(known::SWAP) && call.input.pair().is_some();
    if !(is_cas || is_swap) || !call.key.is_nil() {
        return None;
    }
    // A value with three elements has at least four tokens.
    if call.input.tokens().len().max(call.output.tokens().len()) < 4 {
        return None;
    }
    let of = |value: Value<'_>| {
        let mut parts = match value.token() {
            Token::Open(Shape::Sequence, _) => value.parts()?,
            _ => return None,
        };
        let key = parts.next()?;
        let pair = parts.rest();
        (parts.count() == 2).then(|| {
            let mut tokens = vec![Token::Open(Shape::Sequence, value.tokens().len() as u32)];
            tokens.extend_from_slice(key.tokens());
            tokens.push(Token::Open(Shape::Sequence, pair.len() as u32));
            tokens.extend_from_slice(pair);
            tokens
        })
    };
    let (input, output) = (of(call.input), of(call.output));
    if input.is_none() && (is_cas || output.is_none()) {
        return None;
    }
    let same = |value: Value<'_>| value.tokens().to_vec();
    Some([
        input.unwrap_or_else(|| same(call.input)),
        output.unwrap_or_else(|| same(call.output)),
    ])
}

/// Returns whether the shape of a call's value shows that it includes a key, as in a read of `[key nil]`.
fn implies_key(call: &Call<'_>, model: ModelName) -> bool {
    let named = !call.input.is_nil() && call.input.pair().is_none();
    match call.function {
        Some(known::GET) if model == ModelName::KvMap && named => call.input != call.output,
        Some(known::DELETE) if model == ModelName::KvMap && named => true,
        Some(known::CAS) => {
            let pair = call.input.pair();
            pair.is_some_and(|[key, request]| {
                !key.is_nil() && key.pair().is_none() && request.pair().is_some()
            })
        }
        // The response is `[key true]` or `[key [old new]]`.
        Some(known::ADD | known::REMOVE | known::CONTAINS | known::SWAP) => {
            let is_result = |response: Value<'_>| match response.token() {
                Token::Bool(_) => call.function != Some(known::SWAP),
                _ => call.function == Some(known::SWAP) && response.pair().is_some(),
            };
            let pairs = call.input.pair().zip(call.output.pair());
            pairs.is_some_and(|([key, request], [same, response])| {
                key == same && request != response && is_result(response)
            })
        }
        Some(function) if takes_no_argument(function) => {
            let pair = call.input.pair();
            pair.is_some_and(|[_, request]| request.is_nil())
        }
        _ => false,
    }
}

/// Returns whether an operation takes no value argument.
fn takes_no_argument(function: Symbol) -> bool {
    matches!(
        function,
        known::READ
            | known::SIZE
            | known::GET
            | known::DELETE
            | known::DEQUEUE
            | known::DRAIN
            | known::ACQUIRE
            | known::RELEASE
    )
}

fn unwrapped<'a>(call: &Call<'a>, model: ModelName) -> Result<(Value<'a>, Call<'a>), Refused> {
    // The value may be a bare key in a lock operation, or in a get or delete on a map.
    let may_name = match call.function {
        Some(known::GET | known::DELETE) => model == ModelName::KvMap,
        _ => model == ModelName::Mutex,
    };
    let [key, input] = match call.input.pair() {
        Some(pair) => pair,
        None if may_name && !call.input.is_nil() => [call.input, Value::NIL],
        None => {
            return Err(Refused::Reading(
                "this operation has no key, but other operations have the form [key value]"
                    .to_owned(),
            ));
        }
    };
    let output = match call.output.pair() {
        Some([response_key, response]) if is_response(call, response, model) => {
            if response_key == key {
                response
            } else if call.outcome == Outcome::Ok && call.function.is_some_and(takes_no_argument) {
                return Err(Refused::Op(format!(
                    "the response is for key {}, but the requested key is {}; the client mixed up its responses, or \
                     the history was recorded incorrectly",
                    response_key.display(call.symbols),
                    key.display(call.symbols)
                )));
            } else {
                call.output
            }
        }
        _ => call.output,
    };
    let call = Call {
        input,
        output,
        ..*call
    };
    Ok((key, call))
}

/// Returns whether `response`, the second element of a completion's pair, is a valid result of the call on its own. If
/// so, the first element must be a key.
fn is_response(call: &Call<'_>, response: Value<'_>, model: ModelName) -> bool {
    match call.function {
        Some(known::SWAP) => response.pair().is_some(),
        Some(known::READ) if model == ModelName::Set => {
            response.is_nil() || response.parts().is_some()
        }
        Some(known::DRAIN) => response.int().is_none(),
        _ => true,
    }
}
