//! Stores described by store files, both built-in and user-defined.

use std::cell::RefCell;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Mutex, PoisonError};

use keyquake_cluster::find_on_path;
use keyquake_formats::text_file;
use sha2::{Digest, Sha256};

use super::check::{check, has_query_commands};
use super::executed;
use super::file::StoreFile;
use super::lint::lints;
use crate::binaries::Programs;
use crate::system::SystemError;
use crate::{executable, toml_text, user_path};

/// The built-in store files.
const BUILT_IN: &[&str] = &[
    include_str!("redis.toml"),
    include_str!("redis-sentinel.toml"),
    include_str!("nats.toml"),
    include_str!("etcd.toml"),
    include_str!("vault.toml"),
];

static STORES: LazyLock<Vec<Store>> = LazyLock::new(|| {
    let stores = BUILT_IN.iter().map(|text| {
        let store = Store::parse(text, None);
        store.unwrap_or_else(|error| unreachable!("a built-in store file is invalid: {error}"))
    });
    stores.collect()
});

/// The stores that this process has read from their own files. Generated plans embed them too.
static FROM_FILES: Mutex<Vec<Store>> = Mutex::new(Vec::new());

/// A handle to a store file. Each distinct file is interned for the lifetime of the process, so that handles are
/// small and `Copy`.
#[derive(Clone, Copy)]
pub struct Store(&'static StoreFile);

impl Store {
    pub fn built_in() -> &'static [Store] {
        &STORES
    }

    /// Reads a user's store file.
    pub fn read(path: &Path) -> Result<Store, SystemError> {
        let failed = |reason: String| SystemError::StoreFile {
            file: path.display().to_string(),
            reason,
        };
        let text = text_file::read(path).map_err(|error| failed(error.to_string()))?;
        let path = std::path::absolute(path).map_err(|error| failed(error.to_string()))?;
        let store = Store::parse(&text, path.parent()).map_err(failed)?;
        FROM_FILES
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(store);
        Ok(store)
    }

    pub(super) fn parse(text: &str, dir: Option<&Path>) -> Result<Store, String> {
        let mut file: StoreFile = toml_text::parse(text).map_err(|error| error.to_string())?;
        check(&file, Some(text))?;
        let errors: Vec<String> = lints(&file, Some(text))
            .into_iter()
            .filter_map(|lint| lint.is_error.then_some(lint.message))
            .collect();
        if !errors.is_empty() {
            return Err(errors.join("\n"));
        }
        let program = &mut file.start.program;
        if let Some(dir) = dir
            && program.contains('/')
        {
            *program = user_path::resolve(dir, &program).display().to_string();
        }
        if let Some(dir) = dir.filter(|_| {
            file.clients.command.is_some()
                || file.envelopes().is_some()
                || has_query_commands(&file)
        }) {
            file.folder = Some(dir.to_owned());
        }
        Ok(Store::keep(file))
    }

    /// Creates a store from a description that is embedded in a plan.
    pub(crate) fn embedded(file: StoreFile) -> Result<Store, String> {
        check(&file, None)?;
        Ok(Store::keep(file))
    }

    fn keep(file: StoreFile) -> Store {
        static KEPT: Mutex<Vec<&'static StoreFile>> = Mutex::new(Vec::new());
        let mut kept = KEPT.lock().unwrap_or_else(PoisonError::into_inner);
        let known = kept.iter().find(|known| ***known == file);
        Store(known.copied().unwrap_or_else(|| {
            let file: &'static StoreFile = Box::leak(Box::new(file));
            kept.push(file);
            file
        }))
    }

    /// Returns the store as it is configured under a variant, or `None` if there is no such variant.
    pub(crate) fn with_variant(self, name: &str) -> Option<Store> {
        let variant = self.0.variants.get(name)?;
        Some(Store::keep(self.0.with_variant(variant)))
    }

    /// Returns the store as it is configured for a snapshot interval, or `None` if its file cannot set one.
    pub(super) fn with_snapshot_every(self, entries: u64) -> Option<Store> {
        self.0.with_snapshot_every(entries).map(Store::keep)
    }

    /// Returns the binary for this release. Defaults to the one in `PATH`.
    pub(super) fn program(
        self,
        binaries: &Programs,
        release: &str,
    ) -> Result<PathBuf, SystemError> {
        if *binaries == Programs::NONE {
            self.on_path()
        } else {
            binaries.of(self.name(), release)
        }
    }

    pub(crate) fn file(self) -> &'static StoreFile {
        self.0
    }

    pub fn name(self) -> &'static str {
        &self.0.name
    }

    pub fn about(self) -> &'static str {
        &self.0.about
    }

    /// Returns the store's `program`, which is looked up in `PATH` unless it is a path.
    pub(crate) fn on_path(self) -> Result<PathBuf, SystemError> {
        let program = &self.0.start.program;
        let path = match find_on_path(program) {
            Some(path) => path,
            None if program.is_empty() => {
                return Err(SystemError::StoreFile {
                    file: self.name().to_owned(),
                    reason: "[start] has no `program`; add it, or pass --binary PATH".to_owned(),
                });
            }
            None if program.contains('/') => executable::check_mode(Path::new(program))?,
            None => {
                return Err(SystemError::NotOnPath {
                    system: self.name(),
                    program: program.clone(),
                });
            }
        };
        self.check_format(&path)?;
        Ok(path)
    }

    /// Fails if a binary is not a program for this host, unless another program runs it, as `java` runs a JAR file.
    pub(crate) fn check_format(self, path: &Path) -> Result<(), SystemError> {
        if self.0.start.command[0] == "{binary}" {
            executable::check_format(path)?;
        }
        Ok(())
    }

    /// Returns the probable mistakes in the store's file.
    pub(crate) fn warnings(self) -> Vec<String> {
        lints(self.0, None)
            .into_iter()
            .map(|lint| format!("store {}: {}", self.name(), lint.message))
            .collect()
    }

    pub(crate) fn has_query_commands(self) -> bool {
        has_query_commands(self.0)
    }

    /// Returns the commands of a store that is known only from a plan, with their settings, as one line each. Returns
    /// `None` if they are those of a built-in store.
    pub(crate) fn embedded_commands(self) -> Option<Vec<String>> {
        let from_files = FROM_FILES.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_built_in() || from_files.contains(&self) {
            return None;
        }
        let lines = executed::lines(self.0);
        let is_known = Store::built_in()
            .iter()
            .any(|store| executed::lines(store.0) == lines);
        (!is_known).then_some(lines)
    }

    /// Returns the SHA-256 digest of the description, as a plan embeds it.
    pub(crate) fn digest(self) -> String {
        // Unlike JSON, this format can represent every path.
        let digest = Sha256::digest(
            format!("{:?}", self.0.folder) + &executed::description(self.0).to_string(),
        );
        hex::encode(digest)
    }

    pub fn is_built_in(self) -> bool {
        Store::built_in().contains(&self)
    }
}

impl PartialEq for Store {
    fn eq(&self, other: &Store) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

impl Eq for Store {}

impl std::hash::Hash for Store {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.0.name.hash(state);
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

thread_local! {
    /// The directory of the file that is currently being read.
    static CURRENT_DIR: RefCell<PathBuf> = RefCell::default();
}

/// Runs `read` with store paths resolved relative to `dir`, the directory of the file being read.
pub fn in_directory<T>(dir: &Path, read: impl FnOnce() -> T) -> T {
    let before = CURRENT_DIR.replace(dir.to_owned());
    let read = read();
    CURRENT_DIR.replace(before);
    read
}

/// Resolves a store given in a plan or on the command line, either by the path of its file or by its name.
pub(crate) fn named(name_or_path: &str) -> Result<Option<Store>, SystemError> {
    let is_path = name_or_path.contains('/') || name_or_path.ends_with(".toml");
    if is_path {
        Store::read(&CURRENT_DIR.with_borrow(|dir| user_path::resolve(dir, name_or_path))).map(Some)
    } else {
        Ok(Store::built_in()
            .iter()
            .copied()
            .find(|store| store.name() == name_or_path))
    }
}
