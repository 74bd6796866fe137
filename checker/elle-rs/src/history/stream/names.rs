//! The field names of an entry, as used by Jepsen and other tools.

use super::token::{Symbol, Symbols};
use crate::history::Kind;

/// A field of an event. Unknown fields are skipped.
#[derive(Clone, Copy)]
pub(super) enum Field {
    Index,
    Time,
    Process,
    Type,
    Function,
    Key,
    Value,
    Swapped,
    Error,
    /// `:final?`, with which Maelstrom marks the last read of each node.
    Final,
    /// An alternative name that some tools use for one of the fields above.
    Like(Role, Symbol),
    /// An unknown name.
    Unlisted(Symbol),
    /// A name that is empty or not valid UTF-8.
    Other,
}

/// One of the essential fields of an operation, regardless of the name that a tool gives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Process,
    Function,
    Key,
    Value,
    /// The value of a completion. Some tools record it in a separate field, while `:value` only repeats the request.
    Response,
}

impl Role {
    pub const ALL: [Role; 5] = [
        Role::Process,
        Role::Function,
        Role::Key,
        Role::Value,
        Role::Response,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Role::Process => ":process",
            Role::Function => ":f",
            Role::Key => ":key",
            Role::Value | Role::Response => ":value",
        }
    }
}

/// The length of the longest known name.
const NAME_BYTES: usize = 12;

impl Field {
    #[inline(always)]
    pub fn named(name: &[u8], symbols: &mut Symbols) -> Field {
        match Field::exactly(name) {
            Field::Other => Field::otherwise(name, symbols),
            field => field,
        }
    }

    #[inline(always)]
    fn exactly(name: &[u8]) -> Field {
        match name {
            b"index" => Field::Index,
            b"time" => Field::Time,
            b"process" => Field::Process,
            b"type" => Field::Type,
            b"f" => Field::Function,
            b"key" => Field::Key,
            b"value" => Field::Value,
            b"swapped" => Field::Swapped,
            b"error" => Field::Error,
            b"final?" => Field::Final,
            _ => Field::Other,
        }
    }

    /// Recognizes alternative spellings of a field name. For example, `Value`, `:value` and `VALUE` all mean `value`.
    #[cold]
    fn otherwise(written: &[u8], symbols: &mut Symbols) -> Field {
        let name = written.strip_prefix(b":").unwrap_or(written);
        if name.len() > NAME_BYTES {
            return Field::unlisted(written, symbols);
        }
        let mut small = [0; NAME_BYTES];
        let small = &mut small[..name.len()];
        small.copy_from_slice(name);
        small.make_ascii_lowercase();
        let role = match &*small {
            b"client" | b"client-id" | b"client_id" | b"clientid" | b"process-id"
            | b"process_id" | b"processid" | b"pid" | b"proc" | b"session" | b"thread"
            | b"worker" => Role::Process,
            b"action" | b"cmd" | b"command" | b"fn" | b"func" | b"function" | b"method" | b"op"
            | b"operation" => Role::Function,
            b"account" | b"bucket" | b"k" | b"lock" | b"obj" | b"object" | b"queue" | b"reg"
            | b"register" | b"resource" | b"row" | b"topic" => Role::Key,
            b"arg" | b"args" | b"arguments" | b"input" | b"micro-ops" | b"mops" | b"operations"
            | b"ops" | b"steps" | b"txn" | b"v" | b"val" | b"values" => Role::Value,
            b"answer" | b"data" | b"got" | b"out" | b"output" | b"payload" | b"reply" | b"res"
            | b"response" | b"result" | b"results" | b"ret" | b"return" | b"returned"
            | b"returns" => Role::Response,
            same => {
                return match Field::exactly(same) {
                    Field::Other => Field::unlisted(written, symbols),
                    field => field,
                };
            }
        };
        // The name is ASCII, because it matched one of the literals above.
        let written = std::str::from_utf8(written).unwrap_or_default();
        Field::Like(role, symbols.intern(written))
    }

    fn unlisted(written: &[u8], symbols: &mut Symbols) -> Field {
        let name = std::str::from_utf8(written);
        name.map_or(Field::Other, |name| Field::Unlisted(symbols.intern(name)))
    }
}

/// Returns whether a field holds metadata of an operation, such as its duration, rather than its value.
pub(super) fn is_metadata_field(name: &str) -> bool {
    const METADATA_NAMES: [&str; 32] = [
        "addr", "attempt", "clock", "code", "comment", "debug", "duration", "elapsed", "end",
        "finish", "host", "id", "latency", "leader", "len", "line", "node", "note", "port",
        "region", "retries", "retry", "seq", "server", "start", "status", "tag", "term", "time",
        "trace", "uuid", "zone",
    ];
    let name = name.to_ascii_lowercase();
    let mut words = name.split(|ch: char| !ch.is_ascii_alphanumeric());
    words.any(|word| {
        METADATA_NAMES.contains(&word.trim_end_matches('s')) || METADATA_NAMES.contains(&word)
    })
}

/// Returns whether a word is only a status, such as `ok`, rather than a result.
pub(crate) fn is_status(word: &str) -> bool {
    ["", "ok", "done", "success"].contains(&word.to_ascii_lowercase().as_str())
}

/// Parses the value of a `:type` field.
pub(super) fn kind_named(name: &[u8]) -> Option<Kind> {
    match name {
        b"invoke" => Some(Kind::Invoke),
        b"ok" => Some(Kind::Ok),
        b"fail" => Some(Kind::Fail),
        b"info" => Some(Kind::Info),
        // Also accept spellings such as ` OK ` and `:ok`.
        _ => {
            let word = name.trim_ascii();
            let word = word.strip_prefix(b":").unwrap_or(word).to_ascii_lowercase();
            (word != name).then(|| kind_named(&word)).flatten()
        }
    }
}

pub(super) fn not_a_kind(found: &str) -> String {
    format!(":type must be :invoke, :ok, :fail or :info, not {found}")
}
