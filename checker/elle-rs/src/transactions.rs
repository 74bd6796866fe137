//! Checks the transactions in a history file against a model and an isolation level.

use std::fmt;
use std::str::FromStr;

use rustc_hash::FxHashSet;

use crate::certificate::Certificate;
use crate::history::stream::{Reader, Torn, order};
use crate::history::words::counted;
use crate::levels::{Level, Ruled, nearest};
use crate::proof::Subject;
use crate::txn::{self, Decision, Outcome, Store, Transactions, TransactionsError};
use crate::{Finding, bank, list_append, long_fork, monotonic, rmw, rw_register};

/// The kind of transactional workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Model {
    /// Transactions append to lists and read entire lists.
    ListAppend,
    /// Transactions write and read registers. Each value is written at most once per key.
    RwRegister,
    /// Transactions write and read registers, and write only keys that they have read.
    Rmw,
    /// Transactions transfer money between the accounts of a bank, or read all accounts.
    Bank,
    /// Transactions write each register once, or read groups of registers.
    LongFork,
    /// Transactions write and read registers whose values only increase.
    Monotonic,
}

const NAMES: [(Model, &str); 6] = [
    (Model::ListAppend, "list-append"),
    (Model::RwRegister, "rw-register"),
    (Model::Rmw, "rmw"),
    (Model::Bank, "bank"),
    (Model::LongFork, "long-fork"),
    (Model::Monotonic, "monotonic"),
];

impl Model {
    /// Returns the names of all models.
    pub fn names() -> impl Iterator<Item = &'static str> {
        NAMES.iter().map(|&(_, name)| name)
    }
}

/// The error returned when parsing an unknown [`Model`] name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown transaction model \"{name}\"; did you mean {nearest}?")]
pub struct UnknownModel {
    /// The unknown name.
    pub name: String,
    /// The model with the most similar name.
    pub nearest: &'static str,
}

impl FromStr for Model {
    type Err = UnknownModel;

    fn from_str(name: &str) -> Result<Self, UnknownModel> {
        // Also accept Jepsen's names for these workloads.
        let name = match name {
            "append" => "list-append",
            "wr" => "rw-register",
            name => name,
        };
        let found = NAMES.iter().find(|(_, known)| *known == name);
        found.map(|&(model, _)| model).ok_or_else(|| UnknownModel {
            name: name.to_owned(),
            nearest: nearest(name, Model::names()),
        })
    }
}

impl fmt::Display for Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = NAMES.iter().find(|(model, _)| model == self);
        f.pad(name.map_or("", |&(_, name)| name))
    }
}

/// The model, isolation level and search budget of a check, and the options for banks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The kind of transactional workload.
    pub model: Model,
    /// The isolation level to check.
    pub level: Level,
    /// The maximum number of steps in the search for an order of transactions, if one is needed.
    pub budget: u64,
    /// The total of a bank's accounts. If `None`, it is taken from the first read.
    pub total: Option<i64>,
    /// Whether accounts of a bank may be overdrawn.
    pub allow_negative: bool,
}

impl Options {
    /// The default search budget, in steps.
    pub const BUDGET: u64 = crate::txn::schedule::complete::BUDGET;

    /// Creates options with the given model and level, and defaults for everything else.
    pub fn new(model: Model, level: Level) -> Options {
        Options {
            model,
            level,
            budget: Options::BUDGET,
            total: None,
            allow_negative: false,
        }
    }
}

/// The result of checking a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The model that was checked.
    pub model: Model,
    /// The verdict. It is never `valid` for a truncated history, or if no transaction was acknowledged.
    pub outcome: Outcome,
    /// Set if the file is truncated. For a bank, truncation is reported in the verdict's reason instead.
    pub torn: Option<Torn>,
    /// The certificate for the verdict, if there is one.
    pub certificate: Option<Certificate>,
    /// The reason why there is no certificate.
    pub uncertified: Option<String>,
    /// The key of each finding in EDN. A [`Finding`] itself can only hold integer keys.
    pub keys: Vec<Option<String>>,
    /// If set, `valid` is vacuous because no response in the history could have been wrong. The string gives the
    /// details.
    pub vacuous: Option<String>,
    /// Additional assumptions on which the verdict depends.
    pub notes: Vec<String>,
}

impl Report {
    fn new(model: Model, outcome: Outcome, certified: Result<Certificate, String>) -> Report {
        let (certificate, uncertified) = match certified {
            Ok(certificate) => (Some(certificate), None),
            Err(reason) => (None, Some(reason)),
        };
        Report {
            model,
            outcome,
            torn: None,
            certificate,
            uncertified,
            keys: Vec::new(),
            vacuous: None,
            notes: Vec::new(),
        }
    }
}

/// Checks a history from a reader.
pub fn check_with(reader: Reader, options: &Options) -> Result<Report, TransactionsError> {
    check_in_mode(reader, options, None, Mode::Plain)
}

/// Like [`check_with`], but with further analysis for a human reader:
///
/// - If the level forbids them, the first findings are a `lost-append` or `stale-read` for each affected key, with the
///   two or three transactions that prove it. At other levels, a note describes one that is part of an anomaly.
/// - A cycle of register transactions is named `G0` or `G1c` only if the weakest level that forbids it is violated.
/// - A valid report is vacuous if no write took effect.
///
/// In `rw-register`, `rmw` and `long-fork` histories, every register starts with the value `initial`, if it is given in
/// EDN or JSON. No transaction may write that value.
pub fn diagnose(
    reader: Reader,
    options: &Options,
    initial: Option<&str>,
) -> Result<Report, TransactionsError> {
    check_in_mode(reader, options, initial, Mode::Diagnose)
}

/// Whether to add the analysis of [`diagnose`]. It is optional because callers derive stable IDs from anomaly names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Plain,
    Diagnose,
}

fn check_in_mode(
    reader: Reader,
    options: &Options,
    initial: Option<&str>,
    mode: Mode,
) -> Result<Report, TransactionsError> {
    let mut report = order::check_in_order(reader, |reader| {
        check_as_given(reader.with_initial(initial), options, mode)
    })?;
    let Some(initial) = initial else {
        return Ok(report);
    };
    if let Some(certificate) = &mut report.certificate {
        certificate.initial_value = Some(initial.to_owned());
    }
    if matches!(report.outcome.decision, Decision::Violated { .. }) {
        report
            .notes
            .push(format!("findings show the initial value {initial} as nil"));
    }
    Ok(report)
}

fn check_as_given(
    reader: Reader,
    options: &Options,
    mode: Mode,
) -> Result<Report, TransactionsError> {
    let &Options { model, level, .. } = options;
    if model == Model::Bank {
        return check_bank(reader, options, mode);
    }
    let compared_as_text = reader.compares_as_text();
    let reader = reader.with_error_results(&model.to_string());
    let read = match model {
        Model::Monotonic => txn::read_counters(reader)?,
        _ => txn::read_from(reader, model == Model::ListAppend)?,
    };
    let store = &read.store;
    let mut outcome = decide(store, options);
    if mode == Mode::Diagnose && model != Model::ListAppend {
        rw_register::reclassify(&mut outcome, |level| {
            decide(store, &Options { level, ..*options })
        });
    }
    discount_unknown_writes(store, &mut outcome);
    if let Some(reason) = skipped_access(store, &outcome.decision) {
        outcome.decision = Decision::Undecided { reason };
    }
    if outcome.decision == Decision::Valid
        && let Some(reason) = doubt(&read, &outcome)
    {
        outcome.decision = Decision::Undecided { reason };
    }
    outcome.ruled = ruled(&outcome.decision, |other| {
        level.judges(other) && !(store.completions_only && is_in_real_time(other))
    });
    let subject = Subject {
        model: &model.to_string(),
        entries: read.entries,
        outcome: &outcome,
    };
    let certified = if store.seen_only {
        Err(
            "certificates are not available for counter histories that record only the values read"
                .to_owned(),
        )
    } else {
        subject.of_store(store).map(|certificate| Certificate {
            compared_as_text,
            ..with_names(store, certificate)
        })
    };
    // The certificate and the levels that are ruled out depend only on the findings so far.
    let note = match mode {
        Mode::Diagnose => add_missed_writes(store, &mut outcome),
        Mode::Plain => None,
    };
    let keys = name_keys(store, &mut outcome);
    let mut report = Report::new(model, outcome, certified);
    report.keys = keys;
    report.vacuous = vacuous(store, &report, mode);
    report.notes.extend(note);
    if store.contradicts() && !options.level.forbids("internal") {
        report.notes.push(format!(
            "a read contradicts an earlier step of its own transaction (`internal`), which {} allows",
            options.level
        ));
    }
    if read.others > 0 {
        report.notes.push(format!(
            "skipped {} outside of transactions",
            counted(read.others, "single-key operation")
        ));
    }
    report.torn = read.torn;
    Ok(report)
}

fn check_bank(reader: Reader, options: &Options, mode: Mode) -> Result<Report, TransactionsError> {
    let compared_as_text = reader.compares_as_text();
    let result =
        bank::check_with_evidence(reader, options.total, options.allow_negative, options.level)?;
    let subject = Subject {
        model: &options.model.to_string(),
        entries: result.entries,
        outcome: &result.outcome,
    };
    let certified = subject
        .of_bank(result.total, options.allow_negative, result.shows)
        .map(|certificate| Certificate {
            totals: result.totals,
            compared_as_text,
            ..certificate
        });
    let mut report = Report::new(options.model, result.outcome, certified);
    report.notes.extend(result.notes);
    if !options.level.forbids("wrong-total") {
        report.vacuous = Some(format!(
            "{} allows reads of the accounts to return any total; check snapshot-isolation or a stronger level",
            options.level
        ));
    } else if mode == Mode::Diagnose
        && result.is_unchanged
        && report.outcome.decision == Decision::Valid
    {
        report.vacuous = Some("no transfer is known to have taken effect".to_owned());
    }
    Ok(report)
}

fn decide(store: &Store, options: &Options) -> Outcome {
    let &Options {
        model,
        level,
        budget,
        ..
    } = options;
    match model {
        Model::ListAppend => list_append::check_within(store, level, budget),
        Model::Rmw => rmw::check_within(store, level, budget),
        Model::LongFork => long_fork::check_within(store, level, budget),
        Model::Monotonic => monotonic::check_within(store, level, budget),
        Model::Bank | Model::RwRegister => rw_register::check_within(store, level, budget, false),
    }
}

/// Inserts lost appends and stale reads before the other findings if the level forbids them. Returns a note on writes
/// that reads missed, if the findings need one.
fn add_missed_writes(store: &Store, outcome: &mut Outcome) -> Option<String> {
    let counts = outcome.counts;
    let unread = (counts.reads > 1 && counts.appends > 0 && counts.unread == counts.appends)
        .then(|| "no read observed any write".to_owned());
    let Decision::Violated { findings } = &mut outcome.decision else {
        return unread;
    };
    let mut missed = txn::missed_writes(store);
    // A value that was read back corrupted is not also reported as missing.
    let corrupt: FxHashSet<_> = (findings
        .iter()
        .filter(|finding| finding.anomaly == "thin-air"))
    .map(|finding| finding.key)
    .collect();
    missed.retain(|finding| {
        !corrupt.contains(&finding.key) && skipped_write(store, finding).is_none()
    });
    if outcome.level.forbids("G-single-realtime") {
        findings.splice(..0, missed);
        return unread;
    }
    let involved: FxHashSet<u64> = findings
        .iter()
        .flat_map(|finding| finding.ops.iter().copied())
        .collect();
    let related = missed
        .iter()
        .find(|finding| match finding.anomaly.as_str() {
            "lost-append" => finding.ops.iter().any(|op| involved.contains(op)),
            // Stale reads are normal at this level, so sharing one transaction with an anomaly means little.
            _ => finding.ops.iter().all(|op| involved.contains(op)),
        });
    unread.or(related.map(|finding| format!("possible cause: {}", finding.explanation)))
}

/// Returns the reason why the skipped single-key operations could change a decision.
fn skipped_access(store: &Store, decision: &Decision) -> Option<String> {
    match decision {
        Decision::Valid => {
            let keys =
                (0..store.keys.len() as u32).map(|key| store.names.restored(store.key_text(key)));
            store.skipped.doubt(keys, true)
        }
        Decision::Violated { findings } => findings
            .iter()
            .find_map(|finding| skipped_write(store, finding)),
        Decision::Undecided { .. } => None,
    }
}

fn skipped_write(store: &Store, finding: &Finding) -> Option<String> {
    let ids = finding
        .ops
        .iter()
        .filter_map(|&op| store.invoke.binary_search(&(op as u32)).ok());
    let steps = ids.flat_map(|id| store.steps_of(id as u32));
    let keys = steps.map(|step| store.names.restored(store.key_text(step.key())));
    store.skipped.doubt(keys, false)
}

/// Makes `thin-air` findings inconclusive if transactions with unknown steps may have written the value.
fn discount_unknown_writes(store: &Store, outcome: &mut Outcome) {
    let Decision::Violated { findings } = &mut outcome.decision else {
        return;
    };
    if store.unsaid == 0 {
        return;
    }
    findings.retain(|finding| finding.anomaly != "thin-air");
    if findings.is_empty() {
        outcome.decision = Decision::Undecided {
            reason: format!(
                "a read returned a value that no known transaction wrote, but the value may come from {} with unknown \
                 steps; record the steps of each transaction in its invocation",
                counted(store.unsaid, "indeterminate transaction")
            ),
        };
    }
}

/// Returns the reason why a history without anomalies still cannot be called valid.
fn doubt(read: &Transactions, outcome: &Outcome) -> Option<String> {
    let (store, level) = (&read.store, outcome.level);
    if let Some(torn) = &read.torn {
        return Some(torn.to_string());
    }
    if store.is_empty() {
        let reason =
            "the history has no operations from clients, so it proves nothing about the store";
        return Some(reason.to_owned());
    }
    if outcome.counts.committed == 0 {
        return Some("no transaction was acknowledged".to_owned());
    }
    if outcome.counts.keys == 0 {
        return Some("no transaction has any steps".to_owned());
    }
    if store.completions_only && (is_in_real_time(level.name()) || store.clients_unknown()) {
        let without = level.without_time();
        if without != level {
            return Some(format!(
                "the history has only completions, so the order of transactions in time is unknown; check \
                 {without}, which does not depend on it"
            ));
        }
    }
    None
}

fn is_in_real_time(level: &str) -> bool {
    let sessions = level.starts_with("strong-session-");
    level == "strict-serializable" || (level.starts_with("strong-") && !sessions)
}

/// Returns the isolation levels that the findings rule out, and those that may still hold. A level is listed among the
/// latter only if it was checked.
fn ruled(decision: &Decision, is_checked: impl Fn(&str) -> bool) -> Ruled {
    match decision {
        Decision::Violated { findings } => {
            let anomalies = findings.iter().map(|finding| finding.anomaly.as_str());
            Ruled::among(anomalies, is_checked)
        }
        Decision::Valid => Ruled::among([], is_checked),
        Decision::Undecided { .. } => Ruled::default(),
    }
}

/// Adds the names of keys and values to a certificate.
fn with_names(store: &Store, mut certificate: Certificate) -> Certificate {
    let hops = certificate
        .cycle
        .iter()
        .flatten()
        .flat_map(|hop| [hop.key, hop.value, hop.next])
        .flatten();
    let shown = certificate
        .shows
        .iter()
        .flat_map(|shows| shows.key.iter().chain(&shows.values).copied());
    let name = |number: i64| Some((number, store.names.written(number)?.to_owned()));
    certificate.names = hops.chain(shown).filter_map(name).collect();
    certificate
}

/// Restores the names of keys and values in the findings, and returns the key of each finding.
fn name_keys(store: &Store, outcome: &mut Outcome) -> Vec<Option<String>> {
    match &mut outcome.decision {
        Decision::Valid => Vec::new(),
        Decision::Undecided { reason } => {
            *reason = store.names.restored(std::mem::take(reason));
            Vec::new()
        }
        Decision::Violated { findings } => {
            let keys = findings.iter_mut().map(|finding| {
                let key = finding.key? as i64;
                let name = store.names.written(key);
                finding.key = u64::try_from(key).ok();
                Some(name.map_or_else(|| key.to_string(), str::to_owned))
            });
            keys.collect()
        }
    }
}

fn vacuous(store: &Store, report: &Report, mode: Mode) -> Option<String> {
    if report.outcome.decision != Decision::Valid {
        return None;
    }
    let level = report.outcome.level;
    if store.seen_only && !level.forbids("non-monotonic") {
        return Some(format!(
            "{level} allows readers to observe increments in different orders; check snapshot-isolation or a \
             stronger level"
        ));
    }
    if report.outcome.counts.reads == 0 {
        return Some("no transaction read a value that another could have written".to_owned());
    }
    if mode == Mode::Diagnose && report.outcome.counts.appends == 0 && !store.seen_only {
        return Some("no write is known to have taken effect".to_owned());
    }
    (report.model == Model::LongFork && !long_fork::has_groups(store)).then(|| {
        "no transaction read a group of keys, so no long fork could have been observed; use the rw-register model"
            .to_owned()
    })
}
