//! Linearizability checks for locks that track their holder, semaphores and versioned registers.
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

/// The certificate kind for these checks.
pub const KIND: &str = "coordination";

/// The kind of object that a history is checked against.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Model {
    /// A lock that only its holder can release.
    OwnerMutex,
    /// A lock that its holder can acquire repeatedly. It is free again after the same number of releases.
    ReentrantMutex,
    /// An [`OwnerMutex`](Model::OwnerMutex) that returns a higher fencing token for each acquire.
    FencedMutex,
    /// A [`ReentrantMutex`](Model::ReentrantMutex) with fencing tokens. The token stays the same while the lock is
    /// held.
    ReentrantFencedMutex,
    /// A fixed number of permits. A client can release only the permits that it holds.
    Semaphore,
    /// A register that reports the version of its value. Each update increments the version by one.
    VersionedRegister,
}

impl Model {
    /// All models.
    pub const ALL: &[Model] = &[
        Model::OwnerMutex,
        Model::ReentrantMutex,
        Model::FencedMutex,
        Model::ReentrantFencedMutex,
        Model::Semaphore,
        Model::VersionedRegister,
    ];

    /// Returns the name used on the command line and in certificates.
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

/// The error returned when parsing an unknown [`Model`] name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a lock, semaphore or versioned-register model")]
pub struct UnknownModel(pub String);

impl FromStr for Model {
    type Err = UnknownModel;

    fn from_str(name: &str) -> Result<Self, UnknownModel> {
        let found = Model::ALL.iter().find(|model| model.name() == name);
        found.copied().ok_or_else(|| UnknownModel(name.to_owned()))
    }
}

/// The model, limits and search budget of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// The kind of lock or register.
    pub model: Model,
    /// The number of permits of a semaphore (required), or the maximum hold count of a reentrant lock (unlimited if
    /// `None`).
    pub permits: Option<u32>,
    /// The maximum number of search steps per key.
    pub budget: u64,
}

impl Options {
    /// Creates options with the default budget.
    pub fn new(model: Model) -> Options {
        Options {
            model,
            permits: None,
            budget: crate::linear::Options::BUDGET,
        }
    }
}

/// An error that prevents a history from being checked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CheckError {
    /// The history cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// An operation does not fit the model.
    #[error("line {line}: {}; the model is {model}", Plain(reason))]
    NotOfModel {
        /// The line of the invocation.
        line: u64,
        /// The model that was checked.
        model: Model,
        /// Why the operation does not fit.
        reason: String,
    },
    /// The model is a semaphore, but the number of permits was not given.
    #[error("the semaphore model requires the number of permits")]
    NoPermits,
}

/// The verdict for each key of a history.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// The options of the check.
    pub options: Options,
    /// The verdict for each object, ordered by the object's first operation.
    pub parts: Vec<PartReport>,
    /// The number of operations read, including failed ones.
    pub read: u64,
    /// The number of client invocations and completions.
    pub entries: u64,
    /// Set if the file is truncated.
    pub torn: Option<Torn>,
    compared_as_text: bool,
}

impl Report {
    /// Returns the certificate for the verdict, or `None` if the check was inconclusive.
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
                reason: format!("{reason}, so the initial state is unknown"),
            };
        }
        self
    }
}

/// Checks whether a history is linearizable with respect to the model in `options`.
pub fn check(reader: Reader, options: &Options) -> Result<Report, CheckError> {
    if options.model == Model::Semaphore && options.permits.is_none() {
        return Err(CheckError::NoPermits);
    }
    order::check_in_order(reader, |reader| match options.model {
        Model::VersionedRegister => register::check(reader, options),
        _ => lock::check(reader, options),
    })
}
