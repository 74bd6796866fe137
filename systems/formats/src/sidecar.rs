//! A strict parser for a node's key sidecar.
//!
//! The parser relies only on the documented format. Any violation is an error that names the file and the field. The
//! names of unknown fields are recorded.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};
use thiserror::Error;

use super::Purpose;
use super::keys::WrappedDek;

const VERSIONS: std::ops::RangeInclusive<u64> = 1..=2;

#[derive(Debug, Error)]
pub enum SidecarError {
    #[error("sidecar {file}: {source}")]
    Read { file: PathBuf, source: io::Error },
    /// The file is not valid JSON, for example because it is torn or not a sidecar.
    #[error("parse sidecar {file}: {source}")]
    Parse {
        file: PathBuf,
        source: serde_json::Error,
    },
    #[error("sidecar {file}: field {field}: {problem}")]
    Field {
        file: PathBuf,
        /// The path of the field, such as `keys.7.purpose`.
        field: String,
        problem: String,
    },
}

/// The IDs of the active keys, where 0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Active {
    pub storage: u32,
    pub raft: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SidecarKey {
    pub purpose: Purpose,
    pub wrapped: WrappedDek,
    /// When the node first wrote the key. Differs between nodes.
    pub created: String,
    /// How many times this node's processes have loaded the key. Differs between nodes.
    pub local_epoch: u16,
}

/// A validated sidecar.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sidecar {
    pub version: u64,
    /// The log index of the last applied encryption entry.
    pub raft_applied_index: u64,
    pub storage_envelope_active: bool,
    /// The log index at which storage encryption was enabled, or 0 if it is not enabled yet.
    pub storage_envelope_cutover_index: u64,
    /// The log index at which Raft log encryption was enabled, or 0 if it is not enabled yet.
    pub raft_envelope_cutover_index: u64,
    /// The active keys.
    pub active: Active,
    /// All keys, including inactive ones.
    pub keys: BTreeMap<u32, SidecarKey>,
    /// The paths of fields that this parser does not know.
    pub unknown: Vec<String>,
}

impl Sidecar {
    pub fn read(file: &Path) -> Result<Sidecar, SidecarError> {
        let text = fs::read(file).map_err(|source| SidecarError::Read {
            file: file.to_owned(),
            source,
        })?;
        let value = serde_json::from_slice(&text).map_err(|source| SidecarError::Parse {
            file: file.to_owned(),
            source,
        })?;
        parse(value).map_err(|FieldError { field, problem }| SidecarError::Field {
            file: file.to_owned(),
            field,
            problem,
        })
    }
}

struct FieldError {
    field: String,
    problem: String,
}

fn invalid<T>(field: impl fmt::Display, problem: impl Into<String>) -> Result<T, FieldError> {
    Err(FieldError {
        field: field.to_string(),
        problem: problem.into(),
    })
}

fn parse(value: Value) -> Result<Sidecar, FieldError> {
    let mut top = Fields::of("", value)?;
    let version = top.number("version", u64::MAX)?;
    if !VERSIONS.contains(&version) {
        return invalid(
            "version",
            format!("unsupported sidecar version {version}, want 1..2"),
        );
    }
    let mut active = Fields::of("active", top.take("active")?)?;
    let mut sidecar = Sidecar {
        version,
        raft_applied_index: top.number("raft_applied_index", u64::MAX)?,
        storage_envelope_active: top.switch("storage_envelope_active")?,
        storage_envelope_cutover_index: match version {
            // Version 1 predates this field.
            1 => top.number_or_0("storage_envelope_cutover_index")?,
            _ => top.number("storage_envelope_cutover_index", u64::MAX)?,
        },
        raft_envelope_cutover_index: top.number("raft_envelope_cutover_index", u64::MAX)?,
        active: Active {
            storage: active.number("storage", u32::MAX.into())? as u32,
            raft: active.number("raft", u32::MAX.into())? as u32,
        },
        keys: BTreeMap::new(),
        unknown: Vec::new(),
    };
    let keys = Fields::of("keys", top.take("keys")?)?;
    sidecar.unknown = [top.rest(), active.rest()].concat();
    for (name, value) in keys.fields {
        let id = key_id(&name)?;
        let mut fields = Fields::of(&format!("keys.{name}"), value)?;
        let key = key(&mut fields)?;
        sidecar.unknown.append(&mut fields.rest());
        if sidecar.keys.insert(id, key).is_some() {
            return invalid(format!("keys.{name}"), "the key_id appears twice");
        }
    }
    check_active(
        &sidecar,
        "active.storage",
        sidecar.active.storage,
        Purpose::Storage,
    )?;
    check_active(&sidecar, "active.raft", sidecar.active.raft, Purpose::Raft)?;
    Ok(sidecar)
}

fn key_id(name: &str) -> Result<u32, FieldError> {
    let decimal = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_digit());
    match name.parse() {
        Ok(0) => invalid(format!("keys.{name}"), "sidecar key_id 0 is reserved"),
        Ok(id) if decimal => Ok(id),
        _ => invalid(format!("keys.{name}"), "key_id is not a decimal uint32"),
    }
}

fn key(fields: &mut Fields) -> Result<SidecarKey, FieldError> {
    let purpose = fields.text("purpose")?;
    let purpose = match purpose.as_str() {
        "storage" => Purpose::Storage,
        "raft" => Purpose::Raft,
        _ => {
            let problem = format!("unsupported sidecar key purpose {purpose:?}");
            return invalid(fields.path("purpose"), problem);
        }
    };
    let wrapped = STANDARD.decode(fields.text("wrapped")?);
    let wrapped = match wrapped.map(|bytes| WrappedDek::try_from(bytes.as_slice())) {
        Ok(Ok(wrapped)) => wrapped,
        Ok(Err(error)) => return invalid(fields.path("wrapped"), error.to_string()),
        Err(error) => return invalid(fields.path("wrapped"), format!("not base64: {error}")),
    };
    Ok(SidecarKey {
        purpose,
        wrapped,
        created: fields.text("created")?,
        local_epoch: fields.number("local_epoch", u16::MAX.into())? as u16,
    })
}

fn check_active(
    sidecar: &Sidecar,
    field: &str,
    id: u32,
    purpose: Purpose,
) -> Result<(), FieldError> {
    match sidecar.keys.get(&id) {
        _ if id == 0 => Ok(()),
        None => invalid(
            field,
            format!("sidecar active key_id {id} has no entry in keys map"),
        ),
        Some(key) if key.purpose != purpose => invalid(
            field,
            format!(
                "key_id {id} references a key with mismatched purpose {}",
                key.purpose
            ),
        ),
        Some(_) => Ok(()),
    }
}

/// The remaining fields of a JSON object. Each field is removed once it has been parsed.
struct Fields {
    path: String,
    fields: Map<String, Value>,
}

impl Fields {
    fn of(path: &str, value: Value) -> Result<Fields, FieldError> {
        match value {
            Value::Object(fields) => Ok(Fields {
                path: path.to_owned(),
                fields,
            }),
            _ if path.is_empty() => invalid("(all)", "not a JSON object"),
            _ => invalid(path, "not a JSON object"),
        }
    }

    fn path(&self, name: &str) -> String {
        match self.path.as_str() {
            "" => name.to_owned(),
            path => format!("{path}.{name}"),
        }
    }

    fn take(&mut self, name: &str) -> Result<Value, FieldError> {
        match self.fields.remove(name) {
            Some(value) => Ok(value),
            None => invalid(self.path(name), "is missing"),
        }
    }

    fn number(&mut self, name: &str, max: u64) -> Result<u64, FieldError> {
        let value = self.take(name)?;
        match value.as_u64().filter(|number| *number <= max) {
            Some(number) => Ok(number),
            None => invalid(
                self.path(name),
                format!("{value} is not an integer between 0 and {max}"),
            ),
        }
    }

    fn number_or_0(&mut self, name: &str) -> Result<u64, FieldError> {
        if self.fields.contains_key(name) {
            self.number(name, u64::MAX)
        } else {
            Ok(0)
        }
    }

    fn switch(&mut self, name: &str) -> Result<bool, FieldError> {
        let value = self.take(name)?;
        match value.as_bool() {
            Some(switch) => Ok(switch),
            None => invalid(self.path(name), format!("{value} is not true or false")),
        }
    }

    fn text(&mut self, name: &str) -> Result<String, FieldError> {
        match self.take(name)? {
            Value::String(text) => Ok(text),
            other => invalid(self.path(name), format!("{other} is not a string")),
        }
    }

    fn rest(&self) -> Vec<String> {
        self.fields.keys().map(|name| self.path(name)).collect()
    }
}

#[cfg(test)]
mod tests;
