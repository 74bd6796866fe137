//! Transactions on one of several objects, as recorded by Jepsen's `independent`. The object is given in a `:key`
//! field, or precedes the steps as in `[key steps]`. Objects share no registers or lists.

use super::token::{Shape, Token, Value, known};

/// Returns whether a value is a step such as `[:r key value]`.
pub(crate) fn is_step(value: Value<'_>) -> bool {
    let names = [known::R, known::W, known::APPEND, known::READ, known::WRITE];
    let is_sequence = matches!(value.token(), Token::Open(Shape::Sequence, _));
    let name = value.parts().and_then(|mut parts| parts.next()?.name());
    is_sequence && name.is_some_and(|name| names.contains(&name))
}

/// Splits a transaction into its object (`nil` if there is only one) and its steps. `key` is the `:key` field.
#[inline(always)]
pub(crate) fn split<'a>(key: Value<'a>, value: Value<'a>) -> [Value<'a>; 2] {
    if !key.is_nil() {
        return [key, value];
    }
    // Fast path: nearly all transactions start with one of these steps.
    if let [
        Token::Open(Shape::Sequence, _),
        Token::Open(Shape::Sequence, _),
        Token::Keyword(known::R | known::W | known::APPEND),
        ..,
    ] = value.tokens()
    {
        return [Value::NIL, value];
    }
    let are_steps = |value: Value<'_>| {
        let is_sequence = matches!(value.token(), Token::Open(Shape::Sequence, _));
        value.is_nil() || is_sequence && value.parts().into_iter().flatten().all(is_step)
    };
    let first = value.parts().and_then(|mut parts| parts.next());
    if first.is_none_or(is_step) {
        return [Value::NIL, value];
    }
    match value.pair() {
        Some([object, steps]) if are_steps(steps) => [object, steps],
        _ => [Value::NIL, value],
    }
}

/// Replaces the contents of `tape` with `[object key]`.
pub(crate) fn pair(object: Value<'_>, key: Value<'_>, tape: &mut Vec<Token>) {
    let length = object.tokens().len() + key.tokens().len();
    tape.clear();
    // The token count of a value always fits in 32 bits.
    tape.push(Token::Open(Shape::Sequence, length as u32));
    tape.extend_from_slice(object.tokens());
    tape.extend_from_slice(key.tokens());
}
