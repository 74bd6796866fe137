//! Interprets responses that show that a request was not simply applied, for example because the store rejected it or
//! chose the written value itself.

use crate::history::stream::{Symbol, Token, Value, known};

pub(super) enum Response<'a> {
    /// The operation was performed as requested, or there is no response.
    Done,
    /// The store rejected the operation.
    Rejected,
    /// The response doesn't show whether the operation took effect.
    Indeterminate,
    /// The store chose to write this value.
    Chosen(Value<'a>),
}

/// Classifies a response. `seen` is the response, if any, and `is_status` is whether it is just a status such as
/// `ok`.
pub(super) fn answer<'a>(
    model: &str,
    name: Symbol,
    input: Value<'a>,
    seen: Option<Value<'a>>,
    is_status: bool,
) -> Response<'a> {
    let Some(seen) = seen else {
        return Response::Done;
    };
    let is_truth = |value: Value<'_>| matches!(value.token(), Token::Bool(_));
    if seen.token() == Token::Bool(false) && !is_truth(input) {
        return match (model, name) {
            ("mutex", _) | (_, known::ENQUEUE | known::DEQUEUE) => Response::Rejected,
            ("set", _) => Response::Done,
            (_, known::READ | known::GET | known::CAS | known::DRAIN) => Response::Done,
            _ => Response::Indeterminate,
        };
    }
    let writes = match name {
        known::ADD => model == "set",
        _ => [known::WRITE, known::PUT, known::ENQUEUE].contains(&name),
    };
    if writes && input.is_nil() && !seen.is_nil() && !is_truth(seen) && !is_status {
        Response::Chosen(seen)
    } else {
        Response::Done
    }
}
