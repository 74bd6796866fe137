//! Finds failures of a sequential workload that are too selective, or too late, to form an outage.
//!
//! A single client causes no conflicts, so a healthy store has no reason to reject its requests.
//!
//! - AVAIL reports `rejected` if three reads or three writes get an error, each between two successes on the same node
//!   with no fault or step in between. Timeouts, and errors that keyquake recognizes as an election, a conflict,
//!   overload or a configured size limit, do not count. With `large-values`, `register` repeats a rejected value on new
//!   keys.
//! - AVAIL is inconclusive if the last three writes failed, or if a node failed all of its three or more writes in a
//!   plan without faults.

use std::collections::BTreeMap;

use elle_rs::history::{Kind, words};
use keyquake_invariants::Anomaly;
use keyquake_record::{REJECTION_CLASSES, Violation, counted, grouped};
use rustc_hash::FxHashMap;

use super::errors::class;
use super::gaps::{FAILURES_MIN, RequestEvent, SHOWN, Service};
use super::requirements::{Activity, Requirements};
use crate::expectations::Expectations;

/// Checks one workload of the plan, one event at a time.
pub(crate) struct Rejections<'a> {
    required: &'a Requirements,
    name: &'static str,
    history: Option<String>,
    /// Whether every node must accept writes throughout the run.
    checks_each_node: bool,
    /// The index and `writes` of each process's current invocation.
    invocations: FxHashMap<u32, (u64, bool)>,
    /// By node and `writes`.
    streaks: BTreeMap<(Option<u16>, bool), Streak>,
    /// The writes to all nodes.
    writes: Streak,
    /// The rejections that came between two successes, by `writes`.
    rejected: BTreeMap<bool, Vec<Failure>>,
}

/// The failures since the last success.
#[derive(Default)]
struct Streak {
    succeeded_ns: Option<u64>,
    count: u64,
    first: Option<Failure>,
}

#[derive(Clone)]
struct Failure {
    op: u64,
    time_ns: u64,
    error: String,
}

impl Streak {
    fn add(&mut self, failure: &Failure) {
        self.count += 1;
        self.first.get_or_insert_with(|| failure.clone());
    }

    /// Records a success, and returns the streak that it ends.
    fn end(&mut self, time_ns: u64) -> Streak {
        let ended = std::mem::take(self);
        self.succeeded_ns = Some(time_ns);
        ended
    }
}

impl<'a> Rejections<'a> {
    /// Returns `None` unless the workload is sequential.
    pub fn new(
        required: &'a Requirements,
        name: &'static str,
        history: Option<String>,
        expectations: &Expectations,
    ) -> Option<Self> {
        let is_sequential = expectations.sequential_workloads.contains(&name);
        is_sequential.then(|| Rejections {
            required,
            name,
            history,
            checks_each_node: expectations.planned_faults == Some(0)
                && !expectations.promises.changes_at_leader_only,
            invocations: FxHashMap::default(),
            streaks: BTreeMap::new(),
            writes: Streak::default(),
            rejected: BTreeMap::new(),
        })
    }

    pub fn event(&mut self, event: &RequestEvent<'_>) {
        if event.kind == Kind::Invoke {
            self.invocations
                .insert(event.process, (event.index, event.writes));
            return;
        }
        let Some((op, writes)) = self.invocations.remove(&event.process) else {
            return;
        };
        let (time_ns, period) = (event.time_ns, self.required.at(event.time_ns));
        let is_due = period.activity == Activity::Idle && period.counts_requests_to(event.node);
        let streak = self.streaks.entry((event.node, writes)).or_default();
        if event.kind == Kind::Ok {
            if writes {
                self.writes.end(time_ns);
            }
            let ended = streak.end(time_ns);
            // An earlier success in the same period shows that the node had recovered from the last fault.
            if ended
                .succeeded_ns
                .is_some_and(|ns| period.time.contains(&ns))
                && let Some(first) = ended.first
                && class(&first.error).is_some_and(|class| REJECTION_CLASSES.contains(&class))
            {
                self.rejected.entry(writes).or_default().push(first);
            }
        } else if is_due && !self.required.is_optional(event.error) {
            let error = event.error.unwrap_or_default().to_owned();
            let failure = Failure { op, time_ns, error };
            streak.add(&failure);
            if writes {
                self.writes.add(&failure);
            }
        }
    }

    /// Adds the workload's results to `service`.
    pub fn finish(self, service: &mut Service) {
        for (&writes, failures) in &self.rejected {
            if failures.len() as u64 >= FAILURES_MIN {
                service.rejections.push(self.violation(writes, failures));
            }
        }
        let of_nodes = self.streaks.iter().filter_map(|(&(node, writes), streak)| {
            let never_served = self.checks_each_node && writes && streak.succeeded_ns.is_none();
            never_served.then_some((node, streak))
        });
        let mut streaks = [(None, &self.writes)].into_iter().chain(of_nodes);
        if let Some((node, streak)) = streaks.find(|(_, streak)| streak.count >= FAILURES_MIN)
            && let Some(first) = &streak.first
        {
            service.unrecovered.push(format!(
                "The last {} of the {} workload to {} failed, starting with \"{}\"",
                counted(streak.count, "write"),
                self.name,
                node.map_or("the cluster".to_owned(), |node| words::node(node)
                    .to_string()),
                first.error
            ));
        }
    }

    fn violation(&self, writes: bool, failures: &[Failure]) -> Violation {
        let requests = format!("{} {}", self.name, if writes { "writes" } else { "reads" });
        let explanation = format!(
            "the store rejected {requests} {} times while no fault was active, although the same node served others \
             before and after each. The first error was \"{}\"",
            grouped(failures.len() as u64),
            failures[0].error
        );
        Violation {
            ops: failures.iter().take(SHOWN).map(|one| one.op).collect(),
            history: self.history.clone(),
            about: Some(requests),
            time_ns: Some(failures[0].time_ns),
            ..Violation::of_node(Anomaly::Rejected, None, explanation)
        }
    }
}
