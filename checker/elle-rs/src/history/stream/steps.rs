//! Parses transaction steps that were recorded as a string, such as `"value": "[[\"r\", 1, null]]"`.

use super::edn::Edn;
use super::json::Json;
use super::token::{Symbols, Token, Value, known};
use super::window::{SyntaxError, Window};

/// Returns whether a string starts like a list of steps. Other strings are left alone, because a register may hold
/// any string.
#[inline]
pub(super) fn is_text_of_steps(text: &str) -> bool {
    let start = text.bytes().position(|byte| byte > b' ');
    match start.map(|start| text.split_at(start).1.as_bytes()) {
        Some([b'[' | b'(', ..]) => starts_with_step(text.trim_start().split_at(1).1),
        _ => false,
    }
}

fn starts_with_step(steps: &str) -> bool {
    let step = steps
        .trim_start()
        .strip_prefix(['[', '('])
        .map(|step| step.trim_start().trim_start_matches(['"', '\'', ':']));
    let name = step.and_then(|step| step.split(|ch: char| !ch.is_alphanumeric()).next());
    matches!(name, Some("r" | "w" | "append" | "read" | "write"))
}

/// Parses the steps in a string, and appends their tokens to the token buffer.
pub(super) fn read(
    text: &str,
    symbols: &mut Symbols,
    tape: &mut Vec<Token>,
) -> Result<(), SyntaxError> {
    let start = tape.len();
    let window = || Window::over(text.as_bytes());
    if Json::new(window()).alone(symbols, tape).is_ok() && are_steps(&tape[start..]) {
        return Ok(());
    }
    tape.truncate(start);
    if Edn::new(window()).alone(symbols, tape).is_ok() && are_steps(&tape[start..]) {
        return Ok(());
    }
    tape.truncate(start);
    Err(
        ":value is a string that looks like the steps of a transaction but cannot be parsed; record the steps as a \
         list, without quotes around it"
            .into(),
    )
}

fn are_steps(tape: &[Token]) -> bool {
    let names = [known::R, known::W, known::APPEND, known::READ, known::WRITE];
    let mut steps = Value::over(tape).parts().into_iter().flatten();
    steps.all(|step| {
        let name = step.parts().and_then(|mut parts| parts.next()?.name());
        name.is_some_and(|name| names.contains(&name))
    })
}
