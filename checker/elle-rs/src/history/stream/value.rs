//! Parses a single value, such as the value of an option.

use super::edn::Edn;
use super::json::Json;
use super::token::{Symbols, Token};
use super::window::Window;

/// Parses a value in JSON or EDN. An unquoted word, or any input that cannot be parsed, becomes a string.
pub(crate) fn value_in(text: &str, symbols: &mut Symbols) -> Vec<Token> {
    let window = || Window::over(text.as_bytes());
    let mut tape = Vec::new();
    // The JSON parser treats a bare token at the end of the input as truncated, but the EDN parser accepts it.
    let is_read = Json::new(window()).alone(symbols, &mut tape).is_ok() || {
        tape.clear();
        Edn::new(window()).alone(symbols, &mut tape).is_ok()
    };
    let starts_number = |byte: u8| byte.is_ascii_digit() || byte == b'-';
    let is_number = text.trim().bytes().next().is_some_and(starts_number);
    match tape[..] {
        _ if !is_read => vec![Token::Text(symbols.intern(text))],
        [Token::Word(_)] if text.trim() == "null" => vec![Token::Nil],
        [Token::Word(symbol)] if !is_number => vec![Token::Text(symbol)],
        _ => tape,
    }
}
