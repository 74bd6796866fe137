//! The exhaustive search for an order of transactions. It runs if the check of the dependency graph found neither an
//! anomaly nor an order that explains every read. Groups of transactions that share no keys are checked separately,
//! each by [`search`] and within a step budget.
//!
//! This split is sound if only data dependencies order the transactions. It is also sound with real-time order, by the
//! same argument as for linearizability (Herlihy and Wing 1990): the order of each part assigns times to the part's
//! events, and the parts are merged by these times. The argument does not hold for process order, so in that case all
//! transactions of a process are kept in one part.
//!
//! If a part has no valid order, it is shrunk to a few transactions that still have no valid order.

mod part;
mod search;

use crate::Finding;
use crate::graph::{CycleKind, Kinds};
use crate::history::pairs::Outcome;
use crate::history::words::counted;
use crate::levels::Level;
use crate::sort::sort_by_number;
use crate::txn::Proof;
use crate::txn::store::{Id, Store};
use part::Part;
use search::{Found, Rules, search};

/// The default budget of the search for an order of transactions. Exhausting it takes a few seconds and a few hundred
/// megabytes of memory.
pub(crate) const BUDGET: u64 = 20_000_000;

pub(crate) struct LevelCheck<'a> {
    pub store: &'a Store,
    /// A level that requires a total order of transactions, or of starts and commits.
    pub level: Level,
    /// Whether a greater value is always a later version.
    pub grows: bool,
    /// For each transaction, whether it took effect. This is true if it was acknowledged, or if it is indeterminate and
    /// one of its writes was read.
    pub took_effect: &'a [bool],
    /// Whether ambiguous writers make it unclear which indeterminate transactions took effect.
    pub is_ambiguous: bool,
}

pub(crate) enum SearchOutcome {
    Valid(Proof),
    Violated(Finding),
    /// The search was inconclusive, for the given reason.
    Undecided(String),
}

/// The step budget for testing whether more transactions can be removed from a counterexample.
const SHRINK_STEPS: u64 = 200_000;
/// The maximum number of transactions that a finding describes.
const SHOWN: usize = 8;

impl LevelCheck<'_> {
    /// Checks the isolation level by exhaustive search, in at most `budget` search steps.
    pub fn answer(&self, budget: u64) -> SearchOutcome {
        let rules = Rules {
            apart: self.level.is_snapshot(),
            order: crate::txn::orders(self.level),
        };
        let mut left = budget;
        let mut events: Vec<(u32, u32, bool)> = Vec::new();
        // The number of parts for which the search was inconclusive, and the size of the smallest such part.
        let mut open: Option<(usize, usize)> = None;
        for ids in self.parts(rules.order) {
            // Each part may use half of the remaining steps.
            let mut steps = left.div_ceil(2);
            let given = steps;
            let part = (ids.len() as u64 <= steps)
                .then(|| Part::new(self.store, &ids, self.grows))
                .flatten();
            let found = match &part {
                None => Found::TooLong,
                Some(part) => {
                    let all: Vec<usize> = (0..part.len()).collect();
                    let found = search(&part.question(&all), rules, &mut steps);
                    if matches!(found, Found::Nothing) {
                        return SearchOutcome::Violated(self.finding(part, rules));
                    }
                    found
                }
            };
            left -= given - steps;
            match found {
                Found::Order(order) if open.is_none() => {
                    events.extend(self.in_time(&ids, &order, rules.order));
                }
                Found::Order(_) => {}
                Found::Nothing | Found::TooLong => {
                    let (count, size) = open.unwrap_or((0, ids.len()));
                    open = Some((count + 1, size));
                }
            }
        }
        if let Some((count, size)) = open {
            return SearchOutcome::Undecided(format!(
                "found neither an anomaly nor an order that explains all reads: the search gave up after {budget} \
                 steps, leaving {} of transactions unresolved (the smallest has {}). A larger --budget may help",
                counted(count, "independent group"),
                counted(size, "transaction")
            ));
        }
        sort_by_number(&mut events, |&(time, ..)| time.into());
        let position = |id: Id| u64::from(self.store.invoke[id as usize]);
        let events = events.into_iter();
        SearchOutcome::Valid(if rules.apart {
            Proof::StartsAndCommits(events.map(|(_, id, ends)| (position(id), ends)).collect())
        } else {
            Proof::Order(events.map(|(_, id, _)| position(id)).collect())
        })
    }

    /// Returns the groups of transactions that can be checked separately, smallest first.
    fn parts(&self, order: Kinds) -> Vec<Vec<Id>> {
        let store = self.store;
        let mut groups = Groups((0..store.len() as u32).collect());
        let mut last_of_key: Vec<Option<Id>> = vec![None; store.keys.len()];
        let mut last_of_process: Vec<Option<Id>> = vec![None; store.processes.len()];
        let failed = |id: Id| store.outcome[id as usize] == Outcome::Fail;
        let counts =
            |id: &Id| self.took_effect[*id as usize] || (self.is_ambiguous && !failed(*id));
        for id in store.ids().filter(counts) {
            for step in store.steps_of(id) {
                if let Some(last) = last_of_key[step.key() as usize].replace(id) {
                    groups.join(last, id);
                }
            }
            // Keep the transactions of a process in one part, unless real-time order is enforced and already orders
            // them. Real time orders two such transactions only if the earlier one was acknowledged.
            let last = last_of_process[store.process[id as usize] as usize].replace(id);
            let joins = |last: &Id| {
                order.has(Kinds::PROCESS) && !(order.has(Kinds::REALTIME) && store.is_ok(*last))
            };
            if let Some(last) = last.filter(joins) {
                groups.join(last, id);
            }
        }
        let mut members: Vec<(u32, Id)> = store
            .ids()
            .filter(counts)
            .map(|id| (groups.first(id), id))
            .collect();
        members.sort_unstable();
        let mut parts: Vec<Vec<Id>> = members
            .chunk_by(|a, b| a.0 == b.0)
            .map(|part| part.iter().map(|&(_, id)| id).collect())
            .collect();
        sort_by_number(&mut parts, |part| part.len() as u64);
        parts
    }

    /// Assigns a time to each start and commit in the order found for a part, so that the orders of all parts can be
    /// merged by time.
    fn in_time(&self, ids: &[Id], order: &[(u32, bool)], kinds: Kinds) -> Vec<(u32, Id, bool)> {
        let mut has_ended = vec![false; ids.len()];
        for &(at, ends) in order {
            has_ended[at as usize] |= ends;
        }
        let mut time = 0;
        let events = order.iter().filter(|(at, _)| has_ended[*at as usize]);
        let in_time = events.map(|&(at, ends)| {
            let id = ids[at as usize];
            if kinds.has(Kinds::REALTIME) {
                time = self.store.begun[id as usize].max(time);
            }
            (time, id, ends)
        });
        in_time.collect()
    }

    /// Builds the finding for a part that has no order.
    fn finding(&self, part: &Part<'_>, rules: Rules) -> Finding {
        let (few, is_least) = fewest(part, rules);
        let (anomaly, rules) = self.name(part, &few, rules);
        let ids = part.ids(&few);
        let descriptions = ids.iter().enumerate().take(SHOWN).map(|(at, &id)| {
            let (what, when) = (self.store.describe(id), self.store.describe_time(id));
            format!("T{} = {what} ({when})", at + 1)
        });
        let mut descriptions: Vec<String> = descriptions.collect();
        if ids.len() > SHOWN {
            descriptions.push(format!("and {} more", ids.len() - SHOWN));
        }
        let of = if rules.apart {
            "the starts and commits of "
        } else {
            ""
        };
        let within = if rules.order.has(Kinds::REALTIME) {
            " that respects real time"
        } else if rules.order.has(Kinds::PROCESS) {
            " that respects process order"
        } else {
            ""
        };
        let least = if is_least {
            ", and a valid order exists if any one transaction is removed"
        } else {
            ""
        };
        let explanation = format!(
            "no order of {of}these {} transactions{within} explains their reads (all orders were tried{least}): {}",
            ids.len(),
            descriptions.join("; ")
        );
        self.store
            .finding(&anomaly, part.only_key(&few), &ids, explanation)
    }

    /// For a set of transactions with no valid order, returns the worst anomaly that they exhibit and the rules that
    /// they break.
    fn name(&self, part: &Part<'_>, few: &[usize], rules: Rules) -> (String, Rules) {
        let question = part.question(few);
        let kinds = [CycleKind::GNonadjacent, CycleKind::G2Item];
        let kinds = kinds
            .iter()
            .filter(|kind| self.level.cycles().contains(kind));
        let kinds: Vec<CycleKind> = kinds.copied().collect();
        let mut order = Kinds::NONE;
        for &more in self.level.orders() {
            order = order.with(more);
            for &kind in &kinds {
                let apart = kind == CycleKind::GNonadjacent;
                let rules = Rules { apart, order };
                let mut steps = SHRINK_STEPS;
                if matches!(search(&question, rules, &mut steps), Found::Nothing) {
                    return (named(kind, more), rules);
                }
            }
        }
        let worst = kinds.last().copied().unwrap_or(CycleKind::G2Item);
        let most = self.level.orders().last().copied().unwrap_or(Kinds::NONE);
        (named(worst, most), rules)
    }
}

fn named(kind: CycleKind, order: Kinds) -> String {
    let suffix = match order {
        Kinds::PROCESS => "-process",
        Kinds::REALTIME => "-realtime",
        _ => "",
    };
    format!("{}{suffix}", kind.name())
}

/// Removes transactions as long as the remainder still has no valid order. Also returns whether the result is minimal.
fn fewest(part: &Part<'_>, rules: Rules) -> (Vec<usize>, bool) {
    let mut few: Vec<usize> = (0..part.len()).collect();
    let mut count = few.len().div_ceil(2);
    let mut is_least = true;
    while count > 0 {
        let mut from = 0;
        while from < few.len() {
            let to = few.len().min(from + count);
            let without = [&few[..from], &few[to..]].concat();
            let mut steps = SHRINK_STEPS;
            match search(&part.question(&without), rules, &mut steps) {
                Found::Nothing => few = without,
                Found::Order(_) => from = to,
                Found::TooLong => {
                    is_least &= count > 1;
                    from = to;
                }
            }
        }
        count = if count == 1 { 0 } else { count.div_ceil(2) };
    }
    (few, is_least)
}

/// A union-find structure. Each member points to an earlier member of its set, and the first member points to itself.
struct Groups(Vec<u32>);

impl Groups {
    fn first(&mut self, mut id: u32) -> u32 {
        while self.0[id as usize] != id {
            let next = self.0[id as usize];
            self.0[id as usize] = self.0[next as usize];
            id = next;
        }
        id
    }

    fn join(&mut self, a: u32, b: u32) {
        let (a, b) = (self.first(a), self.first(b));
        self.0[a.max(b) as usize] = a.min(b);
    }
}
