//! Lists the barrier ciphertexts in a data directory of Vault's integrated storage, without any key.
//!
//! `vault.db` holds the state or a received snapshot, and `raft.db` holds the Raft log. Both are bbolt databases. A
//! ciphertext is `key term BE32 ‖ version ‖ nonce(12) ‖ ciphertext ‖ tag(16)`.

use std::collections::BTreeMap;
use std::path::Path;

use prost::Message;

use super::bytes::{Cursor, Read};
use super::{DiskError, bbolt, files, msgpack, read_file};
use crate::listing::{ListedEnvelope, hex};

/// The keyring is encrypted with the root key, although its header always names term 1.
pub(super) const KEYRING: &[u8] = b"core/keyring";

/// The payload of a command in the Raft log.
#[derive(Clone, PartialEq, Message)]
struct LogData {
    #[prost(message, repeated, tag = "1")]
    operations: Vec<LogOperation>,
}

#[derive(Clone, PartialEq, Message)]
struct LogOperation {
    #[prost(bytes = "vec", tag = "3")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    value: Vec<u8>,
}

/// The extension of a log entry that holds one part of a large command.
#[derive(Clone, PartialEq, Message)]
struct ChunkInfo {
    #[prost(uint64, tag = "1")]
    command: u64,
    #[prost(uint32, tag = "2")]
    sequence: u32,
    #[prost(uint32, tag = "3")]
    chunks: u32,
}

/// Returns the ciphertexts in all databases below a Vault node's data directory.
///
/// # Errors
/// Returns an error if a database is unreadable or corrupt.
pub fn vault_envelopes(dir: &Path) -> Result<Vec<ListedEnvelope>, DiskError> {
    let mut all = Vec::new();
    for path in files(dir)? {
        let list = match path.file_name().and_then(|name| name.to_str()) {
            Some("vault.db") => of_state,
            Some("raft.db") => of_log,
            _ => continue,
        };
        let bytes = read_file(&path)?;
        let name = path
            .strip_prefix(dir)
            .unwrap_or(&path)
            .display()
            .to_string();
        all.extend(list(&name, &bytes).map_err(|what| DiskError::Form { path, what })?);
    }
    Ok(all)
}

fn of_state(name: &str, file: &[u8]) -> Read<Vec<ListedEnvelope>> {
    let rows = bbolt::bucket(file, "data")?.into_iter();
    Ok(rows
        .filter_map(|(key, value)| envelope(name, key, value))
        .collect())
}

fn of_log(name: &str, file: &[u8]) -> Read<Vec<ListedEnvelope>> {
    let (mut all, mut unfinished) = (Vec::new(), BTreeMap::new());
    for (index, entry) in bbolt::bucket(file, "logs")? {
        let index = Cursor::new(index).u64_big()?;
        let operations = operations(entry, &mut unfinished)
            .map_err(|error| format!("log entry {index} is invalid: {error}"))?;
        let location = format!("{name}, entry {index}");
        all.extend(
            operations
                .iter()
                .filter_map(|one| envelope(&location, &one.key, &one.value)),
        );
    }
    Ok(all)
}

/// Returns the operations of the command that a log entry completes. `unfinished` holds the chunks of earlier entries.
fn operations<'a>(
    entry: &'a [u8],
    unfinished: &mut BTreeMap<u64, BTreeMap<u32, &'a [u8]>>,
) -> Read<Vec<LogOperation>> {
    let fields = msgpack::fields(entry)?;
    let field = |name: &str| {
        fields
            .get(name.as_bytes())
            .copied()
            .ok_or_else(|| format!("it has no field {name}"))
    };
    let data = field("Data")?;
    // Commands have type 0. A command of a single byte is a checkpoint of the log verifier.
    if field("Type")? != [0] || data.len() == 1 {
        return Ok(Vec::new());
    }
    let decoded = match field("Extensions").unwrap_or_default() {
        [] => LogData::decode(data),
        extensions => {
            let chunk = ChunkInfo::decode(extensions).map_err(|error| error.to_string())?;
            let parts = unfinished.entry(chunk.command).or_default();
            parts.insert(chunk.sequence, data);
            if parts.len() < chunk.chunks as usize {
                return Ok(Vec::new());
            }
            LogData::decode(&Vec::from_iter(parts.values().copied()).concat()[..])
        }
    };
    Ok(decoded.map_err(|error| error.to_string())?.operations)
}

/// Returns `None` for a value that no key of the keyring has encrypted.
fn envelope(location: &str, key: &[u8], value: &[u8]) -> Option<ListedEnvelope> {
    let (term, rest) = value.split_first_chunk::<4>()?;
    let (version, rest) = rest.split_first()?;
    let (nonce, sealed) = rest.split_first_chunk::<12>()?;
    let tag = sealed.last_chunk::<16>()?;
    // The values outside the barrier are text or protobuf messages, neither of which starts with a zero.
    (term[0] == 0 && matches!(version, 1 | 2) && key != KEYRING).then(|| ListedEnvelope {
        location: format!("{location}, {}", key.escape_ascii()),
        key_id: u32::from_be_bytes(*term),
        nonce: hex(nonce),
        digest: hex(tag),
    })
}
