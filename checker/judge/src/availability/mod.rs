//! AVAIL: while a majority of the nodes is healthy, the store serves requests, and neither stalls nor slows down.
//!
//! 1. [`health`] derives the [`Requirements`]: which nodes had to serve at each point of the run.
//! 2. [`gaps`] finds the times in which the requests of the probe or of a workload kept failing.
//! 3. [`outages`] measures the gaps against the requirements, and [`explain`] turns the outages into violations.
//!
//! [`latency`], [`stalls`] and [`rejections`] read the same requirements. The verdict has the violations of all checks.

mod backoff;
mod cause;
mod ending;
mod errors;
mod explain;
mod gaps;
mod health;
mod latency;
mod outages;
mod rejections;
mod requirements;
mod slowdowns;
mod stalls;
mod starvation;
mod times;
mod unchecked;

use std::collections::BTreeMap;

use elle_rs::history::{Action, Event, Phase, Step};
use keyquake_invariants::Invariant;
use keyquake_record::{InvariantVerdict, Skip, Skips, Verdict, changes, counted};

pub use self::backoff::ReconnectBackoff;
pub use self::ending::RecoveryStarts;
pub use self::errors::majority_class;
pub use self::gaps::FAILURES_MIN;
pub(crate) use self::gaps::{GapFinder, RequestEvent, Service};
pub(crate) use self::health::requirements;
pub(crate) use self::rejections::Rejections;
pub(crate) use self::requirements::Requirements;
use self::slowdowns::Slowdowns;
use self::stalls::{STALLED, Stalls};
pub(crate) use self::starvation::too_busy;
pub(crate) use self::times::Times;
use crate::certified::Certified;
use crate::expectations::Expectations;
use crate::run::{Checker, Run, Workload, inconclusive, seconds, valid, violated, workload_of};

const ID: Invariant = Invariant::Avail;

pub(crate) struct Availability<'a> {
    required: &'a Requirements,
    service: Service,
    /// By the workload's position in the plan, so that one protocol cannot hide the failures of another.
    workloads: BTreeMap<(Workload, Option<u64>), GapFinder<'a>>,
    /// Also by position.
    rejections: BTreeMap<u64, Option<Rejections<'a>>>,
    expectations: Expectations,
    stalls: Stalls<'a>,
    slowdowns: Slowdowns,
    /// Whether the final reads have started. They are sent as fast as possible, so their latency is not comparable.
    is_final: bool,
}

impl<'a> Availability<'a> {
    /// Creates the check of `history.kqh` and the probe. `service` holds the results of the object histories.
    pub fn new(
        required: &'a Requirements,
        service: Service,
        run: &Run<'_>,
        expectations: &Expectations,
    ) -> Self {
        Availability {
            required,
            service,
            workloads: BTreeMap::new(),
            rejections: BTreeMap::new(),
            expectations: expectations.clone(),
            stalls: Stalls::new(required, expectations),
            slowdowns: Slowdowns::new(required, run, expectations),
            is_final: false,
        }
    }
}

impl Checker for Availability<'_> {
    fn event(&mut self, event: &Event) {
        self.is_final |= matches!(event, Event::Phase(event) if event.phase != Phase::Main);
        let Event::Op(op) = event else { return };
        let workload = Workload::of(&op.action);
        let position = position(&op.action);
        let new = || GapFinder::new(self.required, workload.name(), None, position);
        let request = RequestEvent {
            index: op.index,
            time_ns: op.time_ns,
            process: op.process,
            kind: op.kind,
            node: op.node,
            writes: changes(&op.action),
            command: None,
            error: op.error.as_deref(),
        };
        self.workloads
            .entry((workload, position))
            .or_insert_with(new)
            .event(&request);
        if !self.is_final {
            self.stalls.operation(op);
            self.slowdowns.operation(op);
            let new = || Rejections::new(self.required, workload.name(), None, &self.expectations);
            if let Some(position) = position
                && let Some(rejections) = self.rejections.entry(position).or_insert_with(new)
            {
                rejections.event(&request);
            }
        }
    }

    fn verdict(
        self: Box<Self>,
        run: &Run<'_>,
        expectations: &Expectations,
        _: &mut Vec<Certified>,
    ) -> Option<InvariantVerdict> {
        let (required, mut service) = (self.required, self.service);
        // Without the plan, it is unknown which of the probed nodes are members.
        let probe = expectations.members.and(run.observed.probes.as_ref());
        if self.workloads.is_empty() && !expectations.has_objects && probe.is_none() {
            return None;
        }
        let has_others = expectations.has_objects
            || self
                .workloads
                .keys()
                .any(|(workload, _)| *workload != Workload::Register);
        self.workloads
            .into_values()
            .for_each(|finder| finder.finish(&mut service));
        for rejections in self.rejections.into_values().flatten() {
            rejections.finish(&mut service);
        }
        let apart = Times::from_iter(
            run.observed
                .leaders_apart
                .iter()
                .map(|time| time.from_ns..time.until_ns),
        );
        if let Some(log) = probe {
            // The probe records only the first error of a gap, so only the workloads can show whether the store
            // rejected requests because its Raft groups had different leaders.
            service.add_probe(log, required, &apart);
        }
        if expectations.promises.changes_at_leader_only {
            service
                .gaps
                .retain(|gap| !(gap.scope.writes && gap.scope.node.is_some()));
        }
        let healthy = probe.map_or_else(Times::default, |log| {
            let failing = log.gaps.iter().map(|gap| gap.from_ns..gap.until_ns);
            Times::from_iter(std::iter::once(log.from_ns..log.until_ns)).without(&failing.collect())
        });
        let measured = Vec::from_iter(
            service
                .gaps
                .iter()
                .filter_map(|gap| outages::measure(gap, required, &healthy)),
        );
        let (certain, starved): (Vec<_>, Vec<_>) = outages::outages(&measured, required.bound_ns)
            .into_iter()
            .partition(|outage| outage.first.verdict == Verdict::Violated);
        let (stalls, possible_stalls) = self.stalls.finish(&run.observed.busy);
        let (slower, possibly_slower) = self.slowdowns.finish(&run.observed.leaders);

        let (bound, mut reasons) = (seconds(required.bound_ns), Vec::new());
        if !certain.is_empty() {
            reasons.push(format!(
                "{} longer than {bound}",
                counted(certain.len(), "outage")
            ));
        }
        if !service.rejections.is_empty() {
            reasons.push("The store repeatedly rejected valid requests".to_owned());
        }
        reasons.extend(stalls.first().map(|_| STALLED.to_owned()));
        reasons.extend(
            slower
                .first()
                .map(|_| "The store became slower during the run".to_owned()),
        );
        if let Some(first) = starved.first() {
            let found = format!(
                "{} ({})",
                counted(starved.len(), "possible outage"),
                explain::headline(first)
            );
            reasons.push(too_busy(&found, &required.starved));
        }
        reasons.extend(possible_stalls);
        reasons.extend(possibly_slower);
        if reasons.is_empty() && measured.iter().any(|one| one.is_unresolved(required)) {
            reasons.push(format!(
                "Requests were still failing at the end of the run, but too few were sent to prove an outage of {bound}"
            ));
        }
        if reasons.is_empty() {
            reasons.append(&mut service.unrecovered);
        }
        if reasons.is_empty() {
            reasons.extend(probe.and_then(|log| ending::open_outage(log, &service.gaps, required)));
        }
        if reasons.is_empty() && !service.has_succeeded {
            reasons.push("No fault-free period was long enough to check recovery".to_owned());
        }
        let outages = explain::findings(run, &certain, &apart, required.bound_ns);
        let findings = [outages, service.rejections, stalls, slower].concat();
        let verdict = if !findings.is_empty() {
            violated(ID, reasons.join(". "), findings)
        } else if !reasons.is_empty() {
            inconclusive(ID, reasons.join(". "))
        } else {
            let longest_ns = measured.iter().map(|one| one.counted_ns).max();
            let longest = longest_ns.map_or("No outage".to_owned(), |ns| {
                format!("Longest outage {}", seconds(ns))
            });
            valid(ID, format!("{longest}, limit {bound}"))
        };
        let verdict = InvariantVerdict {
            exercised: Some(service.requests),
            unchecked: unchecked::of(run, required, &service.gaps, has_others, expectations),
            ..verdict
        };
        Some(verdict.skipping(&Skips::of(Skip::UnsupportedCommand, service.unsupported)))
    }
}

/// Returns the position in the plan of the workload that sent a request.
fn position(action: &Action) -> Option<u64> {
    let key = match action {
        Action::Txn { steps } => steps
            .first()
            .map(|(Step::Append { key, .. } | Step::Read { key, .. })| *key),
        single => single.key(),
    };
    key.map(workload_of)
}
