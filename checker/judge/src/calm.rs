//! The times of a run without any fault or outage by design, in which operations must succeed.

use std::collections::{BTreeSet, VecDeque};

use elle_rs::history::{Event, FaultStep, Kind, Phase};
use keyquake_record::StarvedTime;

use crate::expectations::Expectations;
use crate::outages::NodeOutages;
use crate::run::Workload;

/// A time without any fault.
pub(crate) struct Calm {
    /// Index of the event it begins with.
    pub from: u64,
    pub since_ns: u64,
    pub what: String,
    /// The fault that was healed then.
    pub fault: Option<u32>,
    /// When the next fault is armed.
    pub until_ns: Option<u64>,
    /// When an operation of each workload had succeeded last before it.
    pub last_ns: [Option<u64>; Workload::ALL.len()],
    /// Whether most of the nodes were hit since the calm before: they elect a leader and load anew.
    after_majority: bool,
    /// How much longer than the recovery bound nodes may take to connect to each other again.
    reconnect_ns: u64,
    /// When an operation succeeded first in it.
    served_ns: Option<u64>,
}

impl Calm {
    /// How long operations may take to succeed again.
    pub fn recovers_within_ns(&self, recovery_bound_ns: u64) -> u64 {
        recovery_bound_ns.saturating_add(self.reconnect_ns)
    }

    /// How much of it service is missed for, until this moment. Behind a fault of most nodes, that begins
    /// with the first success, or when the cluster had as long as it may take to recover.
    pub fn service_due_ns(&self, now_ns: u64, recovery_bound_ns: u64) -> u64 {
        let until_ns = self.until_ns.map_or(now_ns, |until| until.min(now_ns));
        let recovered_ns = self.since_ns.saturating_add(recovery_bound_ns);
        let from_ns = match self.served_ns {
            _ if !self.after_majority => self.since_ns,
            Some(served_ns) => served_ns.min(recovered_ns),
            None => recovered_ns,
        };
        let from_ns = from_ns.max(self.since_ns.saturating_add(self.reconnect_ns));
        until_ns.saturating_sub(from_ns)
    }
}

/// Why operations may fail.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Disturbance {
    Fault(u32),
    Outage,
    /// The machine had no time for the store's processes.
    Starved,
}

/// Finds the calms of a history, event by event.
#[derive(Default)]
pub(crate) struct Calms {
    pub found: Vec<Calm>,
    active: BTreeSet<Disturbance>,
    last_ns: [Option<u64>; Workload::ALL.len()],
    nodes: BTreeSet<u16>,
    /// Nodes that faults had hit since the last calm.
    hit: BTreeSet<u16>,
    outages: NodeOutages,
    /// What is to come of the times in which the machine had no time for the store's processes.
    starved: VecDeque<StarvedTime>,
}

impl Calms {
    /// None yet. Times in which the machine was `starved` are none.
    pub fn new(expectations: &Expectations, starved: &[StarvedTime]) -> Calms {
        Calms {
            outages: NodeOutages::new(expectations.max_backoff_ns),
            starved: starved.iter().copied().collect(),
            ..Calms::default()
        }
    }

    pub fn event(&mut self, event: &Event) {
        self.starve(event);
        match event {
            Event::Op(op) => {
                if self.found.is_empty() && self.active.is_empty() {
                    self.begin(event, "the first operation".to_owned(), None);
                }
                self.nodes.extend(op.node);
                if op.kind == Kind::Ok {
                    self.last_ns[Workload::of(&op.action) as usize] = Some(op.time_ns);
                    if let Some(calm) = self.found.last_mut().filter(|_| self.active.is_empty()) {
                        calm.served_ns.get_or_insert(op.time_ns);
                    }
                }
            }
            Event::Outage(outage) if outage.begins => {
                self.end(event.time_ns(), Disturbance::Outage);
            }
            Event::Outage(_) => {
                if self.active.remove(&Disturbance::Outage) && self.active.is_empty() {
                    self.begin(event, "the outage by design was over".to_owned(), None);
                }
            }
            Event::Fault(fault) => match fault.step {
                FaultStep::Armed | FaultStep::Effective | FaultStep::HealFailed => {
                    self.hit.extend(&fault.nodes);
                    self.end(event.time_ns(), Disturbance::Fault(fault.fault));
                    match fault.step {
                        FaultStep::Armed => self.outages.begin(&fault.nodes, event.time_ns()),
                        _ => self.outages.extend(&fault.nodes, event.time_ns()),
                    }
                }
                FaultStep::Ineffective => {}
                FaultStep::Healed => {
                    self.outages.extend(&fault.nodes, event.time_ns());
                    if self.active.remove(&Disturbance::Fault(fault.fault))
                        && self.active.is_empty()
                    {
                        let what = format!("fault {} ({}) was healed", fault.fault, fault.name);
                        self.begin(event, what, Some(fault.fault));
                    }
                }
            },
            // The operations of a workload may all stand in another history.
            Event::Phase(phase) if phase.phase == Phase::Main => {
                if self.found.is_empty() && self.active.is_empty() {
                    self.begin(event, "the workloads began".to_owned(), None);
                }
            }
            Event::Phase(_) | Event::Exit(_) | Event::Outcome(_) => {}
        }
    }

    /// Ends and begins calms by the times in which the machine was starved, up to this event.
    fn starve(&mut self, event: &Event) {
        let now_ns = event.time_ns();
        while let Some(next) = self.starved.front().filter(|next| next.from_ns <= now_ns) {
            let (from_ns, is_over) = (next.from_ns, next.until_ns <= now_ns);
            self.end(from_ns, Disturbance::Starved);
            if !is_over {
                return;
            }
            self.starved.pop_front();
            if self.active.remove(&Disturbance::Starved) && self.active.is_empty() {
                // Any of them may have lost its leader.
                self.hit.extend(&self.nodes);
                let what = "the machine had time for the store again".to_owned();
                self.begin(event, what, None);
            }
        }
    }

    fn begin(&mut self, event: &Event, what: String, fault: Option<u32>) {
        self.nodes.extend(&self.hit);
        let after_majority = 2 * self.hit.len() > self.nodes.len();
        self.hit.clear();
        self.found.push(Calm {
            from: event.index(),
            since_ns: event.time_ns(),
            what,
            fault,
            until_ns: None,
            last_ns: self.last_ns,
            after_majority,
            reconnect_ns: self
                .outages
                .reconnected_ns()
                .saturating_sub(event.time_ns()),
            served_ns: None,
        });
    }

    fn end(&mut self, time_ns: u64, disturbance: Disturbance) {
        if self.active.insert(disturbance)
            && self.active.len() == 1
            && let Some(calm) = self.found.last_mut()
        {
            calm.until_ns.get_or_insert(time_ns);
        }
    }
}
