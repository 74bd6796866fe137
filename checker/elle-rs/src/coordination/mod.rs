//! Linearizability of locks that know their holder, of permits, and of registers that count their versions.
//!
//! ```
//! # use elle_rs::coordination::{Model, Options, check};
//! # use elle_rs::history::stream::{Format, Reader};
//! # use elle_rs::linear::Outcome;
//! # let history = "{:process 0, :type :ok, :f :acquire}\n{:process 1, :type :ok, :f :release}\n";
//! # let reader = Reader::from_read(std::io::Cursor::new(history), "h".as_ref(), Some(Format::Edn))?;
//! let report = check(reader, &Options::new(Model::OwnerMutex))?;
//! assert!(matches!(report.parts[0].outcome, Outcome::Violated { .. }));
//! # Ok::<(), Box<dyn std::error::Error>>(()) ```

mod decide;
mod lock;
mod read;
mod register;

use std::fmt;
use std::str::FromStr;

use crate::certificate::{Certificate, FORMAT};
use crate::history::stream::order::{self, Verdict};
use crate::history::stream::{Plain, ReadError, Reader, Torn};
use crate::linear::{Outcome, PartReport};

/// The kind of their certificates.
pub const KIND: &str = "coordination";

/// An object, by what its operations promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Model {
    /// A lock that only its holder releases.
    OwnerMutex,
    /// A lock that its holder may take again; it is free after as many releases.
    ReentrantMutex,
    /// An [`OwnerMutex`](Model::OwnerMutex) that answers each acquire with a higher fence.
    FencedMutex,
    /// A [`ReentrantMutex`](Model::ReentrantMutex) with fences: one for as long as it is held.
    ReentrantFencedMutex,
    /// A number of permits; a client gives back only what it has.
    Semaphore,
    /// A register that tells the version of its value, one higher after each update.
    VersionedRegister,
}

impl Model {
    /// The models.
    pub const ALL: &[Model] = &[
        Model::OwnerMutex,
        Model::ReentrantMutex,
        Model::FencedMutex,
        Model::ReentrantFencedMutex,
        Model::Semaphore,
        Model::VersionedRegister,
    ];

    /// Its name on the command line and in certificates.
    pub const fn name(self) -> &'static str {
        match self {
            Model::OwnerMutex => "owner-mutex",
            Model::ReentrantMutex => "reentrant-mutex",
            Model::FencedMutex => "fenced-mutex",
            Model::ReentrantFencedMutex => "reentrant-fenced-mutex",
            Model::Semaphore => "semaphore",
            Model::VersionedRegister => "versioned-register",
        }
    }
}

impl fmt::Display for Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The name of no model of coordination.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is no model of locks, permits or versioned registers")]
pub struct UnknownModel(pub String);

impl FromStr for Model {
    type Err = UnknownModel;

    fn from_str(name: &str) -> Result<Self, UnknownModel> {
        let found = Model::ALL.iter().find(|model| model.name() == name);
        found.copied().ok_or_else(|| UnknownModel(name.to_owned()))
    }
}

/// Model, limits and budget of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// The kind of lock or register.
    pub model: Model,
    /// The permits of a semaphore (required), or how often the holder may take a reentrant lock (unlimited
    /// if `None`).
    pub permits: Option<u32>,
    /// Steps that the search for an order may take on each key.
    pub budget: u64,
}

impl Options {
    /// The options with the default budget.
    pub fn new(model: Model) -> Options {
        Options {
            model,
            permits: None,
            budget: crate::linear::Options::BUDGET,
        }
    }
}

/// Why a history could not be checked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CheckError {
    /// The file can't be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The model has no such operation.
    #[error("line {line}: {}; the model is {model}", Plain(reason))]
    NotOfModel {
        /// The line of the invocation.
        line: u64,
        /// The model that was checked.
        model: Model,
        /// The unknown operation.
        reason: String,
    },
    /// The number of permits is missing.
    #[error("a semaphore needs its number of permits")]
    NoPermits,
}

/// The verdict on a history, key by key.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// The options of the check.
    pub options: Options,
    /// The verdict on each object, in the order of their first operations.
    pub parts: Vec<PartReport>,
    /// Operations read, including failed ones.
    pub read: u64,
    /// Invocations and completions of clients.
    pub entries: u64,
    /// Where the file was torn off, if it was.
    pub torn: Option<Torn>,
    compared_as_text: bool,
}

impl Report {
    /// The certificate of the verdict; `None` if nothing was decided.
    pub fn certificate(&self) -> Option<Certificate> {
        let violated = self.parts.iter().find(|part| is_violated(part));
        let parts = match violated {
            Some(part) => vec![part.certified()?],
            None if self.torn.is_some() => return None,
            None => self
                .parts
                .iter()
                .map(PartReport::certified)
                .collect::<Option<_>>()?,
        };
        let verdict = if violated.is_some() {
            "violated"
        } else {
            "valid"
        };
        Some(Certificate {
            format: FORMAT,
            kind: KIND.to_owned(),
            model: self.options.model.to_string(),
            entries: self.entries,
            verdict: verdict.to_owned(),
            parts,
            compared_as_text: self.compared_as_text,
            total: self.options.permits.map(i64::from),
            ..Certificate::default()
        })
    }
}

fn is_violated(part: &PartReport) -> bool {
    matches!(part.outcome, Outcome::Violated { .. })
}

impl Verdict for Report {
    fn is_violated(&self) -> bool {
        self.parts.iter().any(is_violated)
    }

    fn undecided_unless(mut self, other: &Self, reason: &str) -> Self {
        if self.is_violated() != other.is_violated() {
            for part in &mut self.parts {
                part.outcome = Outcome::Undecided {
                    reason: reason.to_owned(),
                };
            }
        }
        self
    }

    fn has_unwritten_read(&self) -> bool {
        self.options.model == Model::VersionedRegister && self.is_violated()
    }

    fn without_beginning(mut self, reason: &str) -> Self {
        for part in self.parts.iter_mut().filter(|part| is_violated(part)) {
            part.outcome = Outcome::Undecided {
                reason: format!("{reason}, and the state at that time is unknown"),
            };
        }
        self
    }
}

/// Checks a history.
pub fn check(reader: Reader, options: &Options) -> Result<Report, CheckError> {
    if options.model == Model::Semaphore && options.permits.is_none() {
        return Err(CheckError::NoPermits);
    }
    order::judge(reader, |reader| match options.model {
        Model::VersionedRegister => register::check(reader, options),
        _ => lock::check(reader, options),
    })
}
