//! Converts the names of functions and steps to lowercase, for clients that record an enum such as `ADD_AND_GET`.

use super::entry::Fields;
use super::token::{Shape, Symbol, Symbols, Token, known};

#[inline]
pub(super) fn normalize(fields: &mut Fields, symbols: &mut Symbols) {
    if let Some(function) = fields
        .function
        .as_mut()
        .filter(|name| !name.is_predefined())
    {
        *function = lowercase(*function, symbols);
    }
    // All steps are assumed to use the same case, so that most histories need no scan.
    if fields.function == Some(known::TXN)
        && let Some([Token::Open(Shape::Sequence, _), steps @ ..]) =
            fields.tape.get_mut(fields.value.0..fields.value.1)
        && let [
            Token::Open(..),
            Token::Keyword(name) | Token::Text(name),
            ..,
        ] = *steps
        && !name.is_predefined()
    {
        normalize_steps(steps, symbols);
    }
}

fn normalize_steps(mut steps: &mut [Token], symbols: &mut Symbols) {
    while let [Token::Open(Shape::Sequence, length), rest @ ..] = steps {
        let (step, later) = rest.split_at_mut(*length as usize);
        if let [Token::Keyword(name) | Token::Text(name), ..] = step
            && let lower @ (known::R | known::W | known::APPEND | known::READ | known::WRITE) =
                lowercase(*name, symbols)
        {
            *name = lower;
        }
        steps = later;
    }
}

fn lowercase(name: Symbol, symbols: &mut Symbols) -> Symbol {
    let spelling = symbols.spelling(name);
    if !spelling.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return name;
    }
    let lower = spelling.to_ascii_lowercase().replace('_', "-");
    symbols.intern(&lower)
}
