//! Interprets responses that change the meaning of a request: `false`, which means a rejection, and values chosen by
//! the store.

use super::ModelName;
use crate::history::stream::conventions::meaning_of_false;
use crate::history::stream::{Call, Kind, Outcome, Token, is_status, known};

/// Returns the outcome of a call, treating the response `false` as a rejection. If the argument is itself a boolean,
/// `false` is an ordinary value.
pub(super) fn outcome(call: &Call<'_>, model: ModelName) -> Outcome {
    let refused = call.outcome == Outcome::Ok && call.output.token() == Token::Bool(false);
    if !refused || matches!(call.input.token(), Token::Bool(_)) {
        return call.outcome;
    }
    let function = call.function.map_or("", |name| call.symbols.spelling(name));
    match meaning_of_false(function, model == ModelName::Set) {
        None => Outcome::Ok,
        Some(Kind::Fail) => Outcome::Fail,
        Some(_) => Outcome::Pending,
    }
}

/// Returns whether the store chose the written value, so that it appears in the response but not in the invocation.
pub(super) fn is_chosen(call: &Call<'_>, model: ModelName) -> bool {
    if !call.input.is_nil() || call.outcome != Outcome::Ok {
        return false;
    }
    let puts = match call.function {
        Some(known::WRITE | known::PUT | known::ENQUEUE) => true,
        Some(known::ADD) => model == ModelName::Set,
        _ => false,
    };
    puts && match call.output.token() {
        Token::Nil | Token::Bool(_) => false,
        Token::Keyword(word) | Token::Text(word) => !is_status(call.symbols.spelling(word)),
        _ => true,
    }
}
