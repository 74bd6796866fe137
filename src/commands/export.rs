//! `keyquake check --export`: converts a history for other tools.
//!
//! Knossos' register models support only reads, writes and successful compare-and-sets on a single register. A swap
//! is therefore exported as a compare-and-set from the value that it returned, a compare-and-set that did not match
//! is exported as failed, and each register gets its own file.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use elle_rs::history::stream::{
    Calls, Entry, Format, Kind, Outcome, Reader, Shape, Token, Value, known, write_edn, write_json,
};
use elle_rs::linear::ModelName;

use crate::exit::{Failure, input};

/// Writes the history to the file `to`. If `to` is a directory, writes one file per register.
pub fn export(
    history: &Path,
    format: Option<Format>,
    model: Option<ModelName>,
    to: &Path,
) -> Result<(), Failure> {
    let is_register = matches!(model, Some(ModelName::Register | ModelName::CasRegister));
    let as_json = to.extension().is_some_and(|ext| ext == "json");
    if to.is_dir() {
        if !is_register {
            return Err(input(anyhow!(
                "--export {}: only register histories can be exported to a directory; pass a file instead",
                to.display()
            )));
        }
        return registers(history, format, to);
    }
    if is_register && !as_json {
        let registers = Registers::read(history, format)?;
        if registers.keys.len() > 1 {
            eprintln!(
                "{} contains {} registers, distinguished by :key, but Knossos checks one at a time; pass a \
                 directory to --export to get one file per register",
                to.display(),
                registers.keys.len()
            );
        }
        return registers.write_all(history, format, to);
    }
    export_all(history, format, to, as_json)
}

fn export_all(
    history: &Path,
    format: Option<Format>,
    to: &Path,
    as_json: bool,
) -> Result<(), Failure> {
    let failed = || format!("failed to write {}", to.display());
    let mut reader = Reader::open(history, format).map_err(input)?;
    let mut out = BufWriter::new(File::create(to).with_context(failed)?);
    while let Some(entry) = reader.next_entry().map_err(input)? {
        let written = if as_json {
            write_json(&mut out, &entry)
        } else {
            write_edn(&mut out, &entry)
        };
        written.with_context(failed)?;
    }
    out.flush().with_context(failed)?;
    Ok(())
}

fn registers(history: &Path, format: Option<Format>, dir: &Path) -> Result<(), Failure> {
    let registers = Registers::read(history, format)?;
    let paths = paths(&registers.keys, dir);
    if let Some(path) = paths.values().find(|path| path.exists()) {
        return Err(input(anyhow!(
            "{} already exists; pass an empty directory to --export",
            path.display()
        )));
    }
    registers.write(history, format, |key| paths[key].clone())
}

/// Returns the output file of each key. If two keys map to the same file name, a numeric suffix distinguishes them.
fn paths<'a>(keys: &'a BTreeSet<String>, dir: &Path) -> HashMap<&'a str, PathBuf> {
    let is_plain = |ch: &char| ch.is_alphanumeric() || "-_.".contains(*ch);
    let mut taken = HashSet::new();
    let mut paths = HashMap::new();
    for key in keys {
        let plain: String = key.chars().filter(is_plain).collect();
        let numbered = (2..).map(|number| format!("{plain}-{number}"));
        let mut names = std::iter::once(plain.clone()).chain(numbered);
        let name = names.find(|name| taken.insert(name.clone()));
        let file = format!("register-{}.edn", name.unwrap_or(plain));
        paths.insert(key.as_str(), dir.join(file));
    }
    paths
}

/// The operation that is exported for Knossos instead of the recorded one.
enum KnossosOperation {
    /// A successful swap becomes a compare-and-set from the value that it returned.
    Cas([Token; 3]),
    /// A swap without a result becomes a write.
    Write,
    /// A compare-and-set that did not match becomes a failed operation.
    Refused,
}

/// The registers of a history.
struct Registers {
    keys: BTreeSet<String>,
    /// The translated operations, keyed by the index of their invocation and of their completion.
    translated: HashMap<u64, KnossosOperation>,
}

impl Registers {
    fn read(history: &Path, format: Option<Format>) -> Result<Registers, Failure> {
        let mut registers = Registers {
            keys: BTreeSet::new(),
            translated: HashMap::new(),
        };
        let mut calls = Calls::new(Reader::open(history, format).map_err(input)?);
        while let Some(call) = calls.next_call().map_err(input)? {
            if call.function == Some(known::TXN) {
                continue;
            }
            registers
                .keys
                .insert(call.key.display(call.symbols).to_string());
            let translated = || match call.function {
                Some(known::SWAP) => match (call.outcome, call.output.pair()) {
                    (Outcome::Ok, Some([old, new])) => {
                        let open = Token::Open(Shape::Sequence, 2);
                        Some(KnossosOperation::Cas([open, old.token(), new.token()]))
                    }
                    _ => Some(KnossosOperation::Write),
                },
                Some(known::CAS) if call.swapped == Some(false) => Some(KnossosOperation::Refused),
                _ => None,
            };
            for index in [Some(call.invoked), call.completed].into_iter().flatten() {
                registers
                    .translated
                    .extend(translated().map(|translated| (index, translated)));
            }
        }
        Ok(registers)
    }

    /// Writes each register to the file that `path` returns for its key.
    fn write(
        &self,
        history: &Path,
        format: Option<Format>,
        path: impl Fn(&str) -> PathBuf,
    ) -> Result<(), Failure> {
        let mut files = HashMap::new();
        for key in &self.keys {
            let path = path(key);
            let file = File::create(&path)
                .with_context(|| format!("failed to write {}", path.display()))?;
            files.insert(key.as_str(), (BufWriter::new(file), path));
        }
        let mut reader = Reader::open(history, format).map_err(input)?;
        while let Some(entry) = reader.next_entry().map_err(input)? {
            if entry.client().is_none() || entry.function == Some(known::TXN) {
                continue;
            }
            let key = entry.key.display(entry.symbols).to_string();
            let Some((out, path)) = files.get_mut(key.as_str()) else {
                continue;
            };
            let alone = Entry {
                key: Value::NIL,
                ..entry
            };
            let written = self.write_one(out, &alone);
            written.with_context(|| format!("failed to write {}", path.display()))?;
        }
        for (out, path) in files.values_mut() {
            out.flush()
                .with_context(|| format!("failed to write {}", path.display()))?;
        }
        Ok(())
    }

    /// Writes all registers to one file. A single register is written without its key.
    fn write_all(&self, history: &Path, format: Option<Format>, to: &Path) -> Result<(), Failure> {
        if self.keys.len() < 2 {
            return self.write(history, format, |_| to.to_owned());
        }
        let failed = || format!("failed to write {}", to.display());
        let mut out = BufWriter::new(File::create(to).with_context(failed)?);
        let mut reader = Reader::open(history, format).map_err(input)?;
        while let Some(entry) = reader.next_entry().map_err(input)? {
            if entry.client().is_some() && entry.function != Some(known::TXN) {
                self.write_one(&mut out, &entry).with_context(failed)?;
            }
        }
        out.flush().with_context(failed)?;
        Ok(())
    }

    fn write_one(&self, out: &mut impl Write, entry: &Entry<'_>) -> std::io::Result<()> {
        let plain = Entry {
            swapped: None,
            ..*entry
        };
        // Handle the indeterminate completion of a swap separately. It is not paired with its invocation, so it is
        // missing from `translated`.
        let indeterminate =
            (entry.function == Some(known::SWAP)).then_some(&KnossosOperation::Write);
        match self.translated.get(&entry.place).or(indeterminate) {
            None => write_edn(out, &plain),
            Some(KnossosOperation::Write) => write_edn(
                out,
                &Entry {
                    function: Some(known::WRITE),
                    ..plain
                },
            ),
            Some(KnossosOperation::Cas(tokens)) => write_edn(
                out,
                &Entry {
                    function: Some(known::CAS),
                    value: Value::over(tokens),
                    ..plain
                },
            ),
            Some(KnossosOperation::Refused) => write_edn(
                out,
                &Entry {
                    kind: match entry.kind {
                        Kind::Ok => Kind::Fail,
                        kind => kind,
                    },
                    ..plain
                },
            ),
        }
    }
}
