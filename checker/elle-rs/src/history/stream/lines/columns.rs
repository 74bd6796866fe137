//! Parses the columns of an operation into the fields of an entry. Text that fits no field is an error.

use super::layout::{Columns, without_line_number};
use crate::history::stream::edn::{Edn, utf8};
use crate::history::stream::entry::{Fields, Kind, client};
use crate::history::stream::names::Field;
use crate::history::stream::numbers::{number, whole};
use crate::history::stream::token::{Shape, Symbol, Symbols, Token, known};
use crate::history::stream::window::{SyntaxError, Window};

/// Parses one line at a time, so that a malformed value cannot consume the following lines.
pub(super) struct ColumnParser(Edn<&'static [u8]>);

impl ColumnParser {
    pub fn new() -> ColumnParser {
        ColumnParser(Edn::new(Window::over(&[])))
    }

    /// Fills `fields`, and returns the text of the error column.
    #[inline]
    pub fn parse<'a>(
        &mut self,
        columns: &Columns<'a>,
        has_newline: bool,
        symbols: &mut Symbols,
        fields: &mut Fields,
    ) -> Result<&'a [u8], SyntaxError> {
        if !has_newline && columns.rest.is_empty() {
            return Err(SyntaxError::NoLineEnd);
        }
        let process = process(columns.process, symbols)?;
        let is_client = client(process, symbols).is_some();
        fields.process = Some(process);
        fields.kind = Some(columns.kind);
        fields.function = Some(function(columns.function, symbols)?);
        let has_failed = matches!(columns.kind, Kind::Fail | Kind::Info);
        let after = match self.value(columns.rest, symbols, &mut fields.tape) {
            Ok(after) => after,
            Err(SyntaxError::Ends) if !has_newline => return Err(SyntaxError::Ends),
            // Clojure prints an exception on several lines. No checker needs it, or any value of the nemesis.
            Err(_) if !is_client || has_failed && columns.rest.starts_with(b"#error") => {
                fields.tape.clear();
                columns.rest
            }
            Err(SyntaxError::Ends) => {
                let value = excerpt(columns.rest);
                return Err(format!("the value {value} is not terminated on its line").into());
            }
            Err(error) => return Err(error),
        };
        let is_word = |token: &Token, word: &str| match *token {
            Token::Word(name) | Token::Keyword(name) => symbols.spelling(name) == word,
            _ => false,
        };
        match &fields.tape[..] {
            [Token::Int(_) | Token::Keyword(_) | Token::Word(_)]
                if !has_newline && after.is_empty() =>
            {
                return Err(SyntaxError::NoLineEnd);
            }
            [token] if has_failed && is_word(token, "timed-out") => fields.error = (0, 1),
            tokens if is_client && tokens.iter().any(|token| is_word(token, "...")) => {
                return Err(
                    "the value is abbreviated with \"...\"; check the run's history.edn instead"
                        .into(),
                );
            }
            [Token::Text(_)] => fields.set(Field::Value, 0, symbols)?,
            tokens => fields.value = (0, tokens.len()),
        }
        let error = after.trim_ascii();
        if error.is_empty() {
            return Ok(error);
        }
        if columns.kind == Kind::Invoke && error.contains(&b'\r') {
            return Err("the lines end with carriage returns; convert them to newlines".into());
        }
        if is_client && !has_failed && (columns.kind == Kind::Invoke || !is_error_column(after)) {
            return Err(format!(
                "unexpected \"{}\" after the value; the fourth column must be a single EDN value, such as 7, \
                 \"two words\" or [key value]",
                excerpt(error)
            )
            .into());
        }
        self.error(error, symbols, fields);
        Ok(error)
    }

    /// Parses the value at the start of `text`, and returns the text after it.
    #[inline(always)]
    fn value<'a>(
        &mut self,
        text: &'a [u8],
        symbols: &mut Symbols,
        tape: &mut Vec<Token>,
    ) -> Result<&'a [u8], SyntaxError> {
        let simple = match text {
            b"" | b"nil" => Some(Token::Nil),
            _ => whole(text).map(Token::Int),
        };
        if let Some(token) = simple {
            tape.push(token);
            return Ok(&[]);
        }
        if let Some([first, second]) = integer_pair(text) {
            tape.extend([
                Token::Open(Shape::Sequence, 2),
                Token::Int(first),
                Token::Int(second),
            ]);
            return Ok(&[]);
        }
        self.0.window.replace(text);
        self.0.form(symbols, tape, 1)?;
        Ok(&text[self.0.window.offset()..])
    }

    /// Parses the error column. Jepsen prints strings there without quotes, so it need not be valid EDN.
    fn error(&mut self, text: &[u8], symbols: &mut Symbols, fields: &mut Fields) {
        let start = fields.tape.len();
        if !matches!(self.value(text, symbols, &mut fields.tape), Ok([])) {
            fields.tape.truncate(start);
            let text = symbols.intern(&String::from_utf8_lossy(text));
            fields.tape.push(Token::Text(text));
        }
        fields.error = (start, fields.tape.len());
    }
}

/// Parses a value such as `[3 4]`, which is the usual form of a compare-and-set or of a key and its value.
#[inline]
fn integer_pair(text: &[u8]) -> Option<[i64; 2]> {
    let [b'[', inner @ .., b']'] = text else {
        return None;
    };
    let space = inner.iter().position(|&byte| byte == b' ')?;
    Some([whole(&inner[..space])?, whole(&inner[space + 1..])?])
}

/// Returns whether the text after the value of an `:ok` completion is an `:error`, rather than more of the result.
fn is_error_column(after: &[u8]) -> bool {
    after.starts_with(b"\t")
        && match after.trim_ascii() {
            b"nil" | b"true" | b"false" => false,
            [b':', ..] | [b'[' | b'{', b':', ..] => true,
            text => text.first().is_some_and(u8::is_ascii_alphabetic),
        }
}

/// Returns the start of a text, for an error message.
pub(super) fn excerpt(text: &[u8]) -> String {
    const SHOWN: usize = 80;
    let text = String::from_utf8_lossy(text.trim_ascii()).replace('\t', " ");
    match text.char_indices().nth(SHOWN) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

#[inline]
fn function(word: &[u8], symbols: &mut Symbols) -> Result<Symbol, SyntaxError> {
    // Most lines use one of these functions, and comparing bytes is faster than validating and hashing them.
    Ok(match word.strip_prefix(b":").unwrap_or(word) {
        b"read" => known::READ,
        b"write" => known::WRITE,
        b"cas" => known::CAS,
        b"" => {
            return Err(
                "the operation has no function; expected a name such as :read after its type"
                    .into(),
            );
        }
        name => symbols.intern(utf8(name)?.trim_matches('"')),
    })
}

#[inline]
fn process(word: &[u8], symbols: &mut Symbols) -> Result<Token, SyntaxError> {
    if let Some(number @ 0..) = whole(word).or_else(|| whole(without_line_number(word))) {
        return Ok(Token::Int(number));
    }
    let word = without_line_number(word);
    // Text copied from a web page may contain non-ASCII whitespace.
    let word = utf8(word)?.trim().trim_matches('"');
    let name = word.strip_prefix(':').unwrap_or(word);
    // A marker or a file name that became part of the process would separate a completion from its invocation.
    if !name.starts_with(char::is_alphanumeric)
        || !name
            .chars()
            .all(|ch| ch.is_alphanumeric() || "-_.@".contains(ch))
    {
        return Err(format!(
            "expected a process number or name before the type, found \"{}\"; remove any marker or file name",
            excerpt(word.as_bytes())
        )
        .into());
    }
    Ok(match number(word.as_bytes()) {
        Some(number) => Token::Int(number),
        None if word == "nil" => Token::Nil,
        None if word == name => Token::Word(symbols.intern(name)),
        None => Token::Keyword(symbols.intern(name)),
    })
}
