//! Answers that change the meaning of a request: `false` for a refusal, and values that the store chose.

use super::ModelName;
use crate::history::stream::conventions::meaning_of_false;
use crate::history::stream::{Call, Kind, Outcome, Token, is_status, known};

/// The outcome of a call, where the answer `false` means a refusal. Where booleans are values, it is one.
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

/// Whether the invocation lacks the written value and the answer has it.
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
