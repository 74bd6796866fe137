//! Reads a history and checks each of its parts.

use rayon::prelude::*;
use rustc_hash::FxHashSet;

use super::by_values::{self, Decision, unexplained};
use super::describe::Describe;
use super::drains::Drained;
use super::exact;
use super::initial;
use super::minimal;
use super::model::Question;
use super::models::{
    CounterModel, FifoQueueModel, KvMapModel, MultiRegisterModel, MutexModel, PriorityQueueModel,
    RegisterModel, SetModel, UnorderedQueueModel,
};
use super::names::ModelName;
use super::operations::{self, CheckError, Operations};
use super::part::Part;
use super::report::{Method, Outcome, PartReport, Report};
use super::search::{Found, Searchable, search_with_states};
use super::vacuous::{self, InitialModel};
use super::values::{NIL, ValueId};
use super::{Op, OpKind};
use crate::Finding;
use crate::certificate::Proof;
use crate::history::stream::{Reader, Token, order};
use crate::sort::sort_by_number;

/// The model, initial value and search budget of a check.
#[derive(Clone, Debug)]
pub struct Options {
    /// The model of the object.
    pub model: ModelName,
    /// The initial value of each register, or `None` for `nil`.
    pub initial: Option<i64>,
    /// The maximum number of search steps per part.
    pub budget: u64,
}

impl Options {
    /// The default budget. Exhausting it takes a few seconds and a few hundred megabytes of memory.
    pub const BUDGET: u64 = 20_000_000;

    /// Creates options with the default budget.
    pub fn new(model: ModelName) -> Self {
        Options {
            model,
            initial: None,
            budget: Options::BUDGET,
        }
    }
}

/// The kind of counterexample that a search reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counterexample {
    /// Minimizes the counterexample of the first violated part, which makes certificates and diagrams easier to read.
    Minimal,
    /// Reports any counterexample that proves the violation. This gives the same verdicts and findings in about half
    /// the time.
    Any,
}

/// Checks whether a history is linearizable. Parts are checked in parallel on rayon's thread pool.
pub fn check(reader: Reader, options: &Options) -> Result<Report, CheckError> {
    check_with(reader, options, None, Counterexample::Minimal)
}

/// Like [`check`], but for registers with an arbitrary initial value, which overrides [`Options::initial`]. The value
/// is given in EDN or JSON, such as `:none`, `"red"` or `{:a 1}`. An unquoted word is treated as a string.
pub fn check_holding(
    reader: Reader,
    options: &Options,
    initial: &str,
) -> Result<Report, CheckError> {
    check_with(reader, options, Some(initial), Counterexample::Minimal)
}

/// Like [`check`], or [`check_holding`] if `initial` is given, but lets the caller choose the kind of counterexample.
pub fn check_with(
    reader: Reader,
    options: &Options,
    initial: Option<&str>,
    counterexample: Counterexample,
) -> Result<Report, CheckError> {
    order::check_in_order(reader, |reader| {
        check_as_given(reader, options, initial, counterexample)
    })
}

fn check_as_given(
    reader: Reader,
    options: &Options,
    initial: Option<&str>,
    counterexample: Counterexample,
) -> Result<Report, CheckError> {
    let reader = match options.model {
        ModelName::KvMap => reader.of_texts(),
        _ => reader,
    };
    let compares_as_text = reader.compares_as_text();
    let mut operations = operations::read(reader, options.model)?;
    let initial = match initial {
        Some(initial) => operations.initial(initial),
        None => options.initial.map_or(NIL, |initial| {
            operations.values.intern_token(Token::Int(initial))
        }),
    };
    let otherwise = operations.otherwise.take();
    let mut parts = decided(&mut operations, options, initial, counterexample);
    if let Some(otherwise) = otherwise {
        operations.parts = otherwise;
        let others = decided(&mut operations, options, initial, counterexample);
        if let Some(undecided) = vacuous::either(&parts, &others) {
            parts = vec![undecided];
        }
    }
    Ok(Report {
        model: options.model,
        parts,
        initial: operations.values.int(initial),
        initial_value: (initial != NIL && operations.values.int(initial).is_none()).then(|| {
            let value = operations.values.value(initial);
            value.display(&operations.symbols).to_string()
        }),
        compares_as_text,
        read: operations.read,
        entries: operations.entries,
        torn: operations.torn.clone(),
    })
}

fn decided(
    operations: &mut Operations<'_>,
    options: &Options,
    initial: ValueId,
    counterexample: Counterexample,
) -> Vec<PartReport> {
    sort_by_number(&mut operations.parts, |part| part.begins().into());
    let set = (options.model == ModelName::Set).then(|| {
        let entries = operations.parts.iter().flat_map(|part| &part.entries);
        let ops: Vec<Op> = entries.map(|entry| entry.op).collect();
        SetModel::new(ops.into_iter(), &mut operations.values)
    });
    let mut reports = decide_parts(operations, options, initial, set.as_ref(), counterexample);
    for (report, part) in reports.iter_mut().zip(&operations.parts) {
        leave_open(report, part, operations);
        if initial == NIL
            && let Outcome::Violated { finding, .. } = &mut report.outcome
        {
            finding
                .explanation
                .extend(initial_hint(part, operations, options));
        }
    }
    let decides = InitialModel {
        model: options.model,
        initial,
    };
    vacuous::note_unread_writes(operations, &decides, &mut reports);
    match vacuous::nothing(operations, &decides, &reports) {
        Some(undecided) => vec![undecided],
        None => reports,
    }
}

/// Suggests `--initial` if some initial value makes a register linearizable.
fn initial_hint(part: &Part, operations: &Operations<'_>, options: &Options) -> Option<String> {
    // A hint does not justify a long search.
    let budget = options.budget.min(1_000 * part.entries.len() as u64);
    let options = &Options { budget, ..*options };
    initial::candidates(part).into_iter().find_map(|initial| {
        let decider = Decider {
            operations,
            options,
            initial,
            set: None,
            culprit: None,
        };
        let report = decider
            .exactly(part)
            .unwrap_or_else(|note| decider.searched(part, note));
        matches!(report.outcome, Outcome::Valid { .. }).then(|| {
let value = decider.describe(part).value(initial);
let option = initial::option(&value);
format!("; the register is linearizable if it started at {value}, in which case pass {option}")
})
    })
}

/// Detects a read that returned a map or list containing a written value, although the history writes only scalars. In
/// that case, returns the reason to report as an inconclusive verdict instead of the violation.
fn written_within(seen: ValueId, part: &Part, operations: &Operations<'_>) -> Option<String> {
    let values = &operations.values;
    let is_plain = |value_id: ValueId| values.value(value_id).parts().is_none();
    let written = || part.entries.iter().filter_map(|entry| entry.op.puts());
    if is_plain(seen) || !written().all(is_plain) {
        return None;
    }
    let inner = values
        .parts_of(seen)
        .into_iter()
        .filter_map(|value| values.find(&value))
        .find(|&inner| inner != NIL && written().any(|value| value == inner))?;
    let display = |value_id| values.display(value_id, &operations.symbols);
    Some(format!(
        "a read returned {}, which was never written but contains the written value {}; record only the value, in \
         the form in which it was written",
        display(seen),
        display(inner)
    ))
}

/// Downgrades a verdict to inconclusive if it could be caused by data that is missing from the history.
fn leave_open(report: &mut PartReport, part: &Part, operations: &Operations<'_>) {
    let wrapped = |proof: &Proof| {
        let position = proof.ops.first().copied().flatten()?;
        let seen = part.entries[part.id_at(position)? as usize].op;
        let is_unwritten = ["thin-air", "search"].contains(&proof.pattern.as_str());
        let inner = written_within(seen.a, part, operations);
        inner.filter(|_| is_unwritten && seen.verb == OpKind::Read)
    };
    let reason = match &report.outcome {
        Outcome::Valid { .. } => part.doubt.clone(),
        Outcome::Violated { finding, .. } if part.unknown_writes > 0 => Some(format!(
            "the written values appear only in responses, and {} of the writes received no response; if no read \
             observed those writes, this is a violation: {}",
            part.unknown_writes, finding.explanation
        )),
        Outcome::Violated { proof, .. } => wrapped(proof),
        Outcome::Undecided { .. } => None,
    };
    let skipped = match report.outcome {
        Outcome::Valid { .. } => operations.skipped.doubt(&report.object, true),
        Outcome::Violated { .. } => operations.skipped.doubt(&report.object, false),
        Outcome::Undecided { .. } => None,
    };
    if let Some(reason) = skipped.or(reason) {
        report.outcome = Outcome::Undecided { reason };
    }
}

pub(super) fn decide_parts(
    operations: &Operations<'_>,
    options: &Options,
    initial: ValueId,
    set: Option<&SetModel>,
    counterexample: Counterexample,
) -> Vec<PartReport> {
    let decider = Decider {
        operations,
        options,
        initial,
        set,
        culprit: None,
    };
    // With only a few thousand operations, running an exact algorithm on this thread is faster than waking the pool.
    const FEW: u64 = 10_000;
    let parts = &operations.parts;
    let exact: Vec<Result<PartReport, Option<String>>> = if operations.read < FEW {
        parts.iter().map(|part| decider.exactly(part)).collect()
    } else {
        parts.par_iter().map(|part| decider.exactly(part)).collect()
    };
    let complete = |(report, part): (Result<PartReport, Option<String>>, &Part)| {
        report.unwrap_or_else(|note| decider.searched(part, note))
    };
    // Each search is single-threaded, so the pool helps only if there are several searches.
    let searches = exact.iter().filter(|report| report.is_err()).count();
    let mut reports: Vec<PartReport> = if searches > 1 {
        exact.into_par_iter().zip(parts).map(complete).collect()
    } else {
        exact.into_iter().zip(parts).map(complete).collect()
    };
    if counterexample == Counterexample::Minimal {
        decider.minimise_first(&mut reports);
    }
    reports
}

struct Decider<'a> {
    operations: &'a Operations<'a>,
    options: &'a Options,
    initial: ValueId,
    set: Option<&'a SetModel>,
    /// The operation with an impossible result, if a search has already found it. If set, the counterexample for this
    /// operation is minimized.
    culprit: Option<u32>,
}

impl Decider<'_> {
    fn describe<'b>(&'b self, part: &'b Part) -> Describe<'b> {
        Describe {
            operations: self.operations,
            part,
        }
    }

    fn report(
        &self,
        part: &Part,
        method: Method,
        note: Option<String>,
        outcome: Outcome,
    ) -> PartReport {
        let spelled = |value_id: ValueId| {
            (value_id != NIL).then(|| {
                let value = self.operations.values.value(value_id);
                value.display(&self.operations.symbols).to_string()
            })
        };
        let [operations, pending] = part.counts();
        PartReport {
            key: spelled(part.name),
            object: spelled(part.key),
            operations,
            pending,
            method,
            note,
            outcome,
        }
    }

    /// Minimizes the counterexample of the first violated part, which is the one that gets certified. Minimizing
    /// takes more searches than finding the violation, so the other parts are left as they are.
    fn minimise_first(&self, reports: &mut [PartReport]) {
        let mut reports = reports.iter_mut().zip(&self.operations.parts);
        let first = reports.find_map(|(report, part)| match &mut report.outcome {
            Outcome::Violated { proof, .. } => Some((report.method, proof, part)),
            _ => None,
        });
        let Some((Method::Search, proof, part)) = first else {
            return;
        };
        let culprit = match proof.ops[..] {
            // All dequeues of a drain share the drain's position, so a position cannot identify an individual dequeue.
            [Some(position), ..] if part.drains.is_empty() => part.id_at(position),
            _ => None,
        };
        // The culprit found by the first search can be reused, because omitting operations does not change which one
        // has the impossible result.
        let decider = Decider { culprit, ..*self };
        if culprit.is_some()
            && let Outcome::Violated { proof: smaller, .. } = decider.searched(part, None).outcome
        {
            *proof = smaller;
        }
    }

    /// Returns the verdict of an exact algorithm, or the reason why none applies.
    fn exactly(&self, part: &Part) -> Result<PartReport, Option<String>> {
        if !part.drains.is_empty() {
            return self.drained(part);
        }
        let describe = &self.describe(part);
        let values = &self.operations.values;
        let outcome = match self.options.model {
            ModelName::Register | ModelName::CasRegister | ModelName::KvMap => {
                match by_values::decide(part, self.initial, values, describe) {
                    Decision::Order(order) => valid(part, &order),
                    Decision::Broken(finding, proof) => Outcome::Violated { finding, proof },
                    Decision::Nothing(note) => return Err(Some(note)),
                }
            }
            model => match exact::decide(model, part, values, self.set, describe) {
                Some(exact::Decision::Order(order)) => valid(part, &order),
                Some(exact::Decision::Broken(broken)) => violated(part, describe, broken),
                Some(exact::Decision::Nothing(note)) => return Err(Some(note)),
                None => return Err(None),
            },
        };
        Ok(self.report(part, Method::Exact, None, outcome))
    }

    /// Checks a queue with drains. A violation is real only if it persists when the dequeues of each drain may occur in
    /// any order. A witness, however, must keep those dequeues in their recorded order.
    fn drained(&self, part: &Part) -> Result<PartReport, Option<String>> {
        let decide = |part: &Part| {
            let (model, values) = (self.options.model, &self.operations.values);
            exact::decide(model, part, values, None, &self.describe(part))
        };
        let report = |outcome| Ok(self.report(part, Method::Exact, None, outcome));
        let apart = part.with_drains_split(true);
        if let Some(exact::Decision::Order(order)) = decide(&apart)
            && apart
                .chain
                .is_kept(order.iter().map(|&id| apart.entries[id as usize].op))
        {
            return report(valid(&apart, &order));
        }
        let apart = part.with_drains_split(false);
        match decide(&apart) {
            Some(exact::Decision::Broken(broken)) => {
                report(violated(&apart, &self.describe(&apart), broken))
            }
            Some(exact::Decision::Nothing(note)) => Err(Some(note)),
            _ => Err(Some(
                "a linearization was found, but it does not preserve the order in which drains returned their values"
                    .to_owned(),
            )),
        }
    }

    fn searched_drained(&self, part: &Part, note: Option<String>) -> PartReport {
        let apart = part.with_drains_split(false);
        let (describe, chain) = (&self.describe(&apart), &apart.chain);
        let values = &self.operations.values;
        let outcome = match self.options.model {
            ModelName::FifoQueue => {
                let model = FifoQueueModel;
                self.search(&apart, &Drained { model, chain }, describe)
            }
            ModelName::PriorityQueue => {
                let model = PriorityQueueModel { values };
                self.search(&apart, &Drained { model, chain }, describe)
            }
            _ => {
                let model = UnorderedQueueModel;
                self.search(&apart, &Drained { model, chain }, describe)
            }
        };
        self.report(part, Method::Search, note, outcome)
    }

    fn searched(&self, part: &Part, note: Option<String>) -> PartReport {
        if !part.drains.is_empty() {
            return self.searched_drained(part, note);
        }
        let describe = &self.describe(part);
        let (values, initial) = (&self.operations.values, self.initial);
        let ops = || part.entries.iter().map(|entry| entry.op);
        let symbols = &self.operations.symbols;
        let kv_map = || KvMapModel::new(ops(), values, symbols).holding(initial, values, symbols);
        let outcome = match self.options.model {
            ModelName::KvMap => self.search(part, &kv_map(), describe),
            ModelName::Register | ModelName::CasRegister => {
                let model = RegisterModel { initial };
                let question = part.question();
                let (found, held) = match self.culprit {
                    Some(culprit) => (Found::Impossible { culprit }, Vec::new()),
                    None => search_with_states(&model, &question, self.options.budget),
                };
                let explain = |culprit| unexplained(describe, culprit, &held);
                self.outcome(part, (&model, &question), found, describe, &explain)
            }
            ModelName::MultiRegister => {
                let acts = &self.operations.ops;
                self.search(part, &MultiRegisterModel { initial, acts }, describe)
            }
            ModelName::Mutex => self.search(part, &MutexModel, describe),
            ModelName::Counter => self.search(part, &CounterModel { values }, describe),
            ModelName::FifoQueue => self.search(part, &FifoQueueModel, describe),
            ModelName::UnorderedQueue => self.search(part, &UnorderedQueueModel, describe),
            ModelName::PriorityQueue => self.search(part, &PriorityQueueModel { values }, describe),
            ModelName::Set => match self.set {
                Some(model) => self.search(part, model, describe),
                None => self.search(part, &SetModel::default(), describe),
            },
        };
        self.report(part, Method::Search, note, outcome)
    }

    fn search(&self, part: &Part, model: &dyn Searchable, describe: &Describe<'_>) -> Outcome {
        let question = part.question();
        let found = match self.culprit {
            Some(culprit) => Found::Impossible { culprit },
            None => model.search(&question, self.options.budget),
        };
        let explain = |culprit| {
            let explanation = format!(
                "{} is not linearizable: no order of the earlier and concurrent operations allows this result",
                describe.operation(culprit)
            );
            describe.finding("nonlinearizable", &[culprit], explanation)
        };
        self.outcome(part, (model, &question), found, describe, &explain)
    }

    /// Converts the result of a search to an outcome. `explain` receives the operation with the impossible result.
    fn outcome(
        &self,
        part: &Part,
        (model, question): (&dyn Searchable, &Question<Op>),
        found: Found,
        describe: &Describe<'_>,
        explain: &dyn Fn(u32) -> Finding,
    ) -> Outcome {
        match found {
            Found::Order(order) => valid(part, &order),
            Found::Impossible { culprit } => {
                let conflict = match self.culprit {
                    Some(culprit) => {
                        let apart = matches!(
                            self.options.model,
                            ModelName::Register
                                | ModelName::CasRegister
                                | ModelName::FifoQueue
                                | ModelName::UnorderedQueue
                                | ModelName::PriorityQueue
                        );
                        minimal::conflict(model, question, culprit, apart)
                    }
                    None => minimal::until(model, question, culprit),
                };
                Outcome::Violated {
                    finding: explain(culprit),
                    proof: Proof {
                        pattern: "search".to_owned(),
                        ops: positions(part, &conflict).into_iter().map(Some).collect(),
                    },
                }
            }
            Found::Exhausted { from, to, open } => Outcome::Undecided {
                reason: format!(
                    "the search for a linearization{} gave up {}, at a point with {open} concurrent operations",
                    describe.of_key(),
                    describe.gave_up(from, to, self.options.budget),
                ),
            },
        }
    }
}

/// Returns the positions of the invocations. The dequeues of a drain share one position, which is listed once. Drains
/// that may have had an effect are always included, because the values taken by an unfinished drain may matter.
fn positions(part: &Part, ids: &[u32]) -> Vec<u64> {
    let mut positions: Vec<u64> = ids.iter().map(|&id| part.place(id)).collect();
    if !part.chain.is_empty() {
        positions.extend(part.chain.effective());
        let mut seen = FxHashSet::default();
        positions.retain(|&position| seen.insert(position));
    }
    positions
}

fn valid(part: &Part, order: &[u32]) -> Outcome {
    Outcome::Valid {
        witness: order.iter().map(|&id| part.place(id)).collect(),
    }
}

fn violated(part: &Part, describe: &Describe<'_>, broken: exact::Broken) -> Outcome {
    let ids: Vec<u32> = broken.ids.iter().copied().flatten().collect();
    Outcome::Violated {
        finding: describe.finding(broken.anomaly, &ids, broken.explanation),
        proof: Proof {
            pattern: broken.pattern.to_owned(),
            ops: broken
                .ids
                .iter()
                .map(|id| id.map(|id| part.place(id)))
                .collect(),
        },
    }
}
