//! Finds the periods of a run with no active fault and no expected outage. Operations must succeed in these periods.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use elle_rs::history::{Event, FaultStep, Kind, Phase};
use keyquake_record::{StarvedTime, fault_number};

use crate::expectations::Expectations;
use crate::outages::NodeOutages;
use crate::run::Workload;

/// A period in which no fault is active.
pub(crate) struct FaultFreePeriod {
    /// The index of the event that starts the period.
    pub from: u64,
    pub since_ns: u64,
    /// Describes the event that starts the period, as a phrase that can follow "after".
    pub start_event: String,
    /// The fault that was healed at the start of the period.
    pub fault: Option<u32>,
    /// The end of the period, which is when injection of the next fault began.
    pub until_ns: Option<u64>,
    /// The time of each workload's last successful operation before the period.
    pub last_ns: [Option<u64>; Workload::ALL.len()],
    /// Whether faults affected a majority of the nodes since the previous fault-free period. The nodes then need time
    /// to elect a leader and reload their state.
    after_majority: bool,
    /// The time that nodes may need to reconnect to each other, in addition to the recovery bound.
    reconnect_ns: u64,
    /// The time of the first successful operation in the period.
    served_ns: Option<u64>,
}

impl FaultFreePeriod {
    /// Returns how long the store may take to serve operations again.
    pub fn recovers_within_ns(&self, recovery_bound_ns: u64) -> u64 {
        recovery_bound_ns.saturating_add(self.reconnect_ns)
    }

    /// Returns how long the store has been required to be available in this period, as of `now_ns`. After a fault that
    /// affected a majority of the nodes, this is measured from the first successful operation or from the expiry of the
    /// recovery bound, whichever comes first.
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

/// A reason why operations may fail.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Disturbance {
    Fault(u32),
    Outage,
    /// The store's processes were starved of CPU.
    Starved,
}

/// Finds the fault-free periods of a history, one event at a time.
#[derive(Default)]
pub(crate) struct FaultFreePeriods {
    pub found: Vec<FaultFreePeriod>,
    active: BTreeSet<Disturbance>,
    last_ns: [Option<u64>; Workload::ALL.len()],
    nodes: BTreeSet<u16>,
    /// The nodes that faults have affected since the last fault-free period.
    hit: BTreeSet<u16>,
    /// See [`Expectations::damaged_nodes`].
    damaged_nodes: BTreeMap<u16, u64>,
    outages: NodeOutages,
    /// The periods of CPU starvation that have not been processed yet.
    starved: VecDeque<StarvedTime>,
}

impl FaultFreePeriods {
    /// Creates an empty list. The `starved` periods are excluded from the fault-free periods.
    pub fn new(expectations: &Expectations, starved: &[StarvedTime]) -> FaultFreePeriods {
        FaultFreePeriods {
            outages: NodeOutages::new(expectations.max_backoff_ns),
            damaged_nodes: expectations.damaged_nodes.clone(),
            starved: starved.iter().copied().collect(),
            ..FaultFreePeriods::default()
        }
    }

    pub fn event(&mut self, event: &Event) {
        self.starve(event);
        match event {
            Event::Op(op) => {
                if self.found.is_empty() && self.active.is_empty() {
                    self.start_disruption(event, "the first operation".to_owned(), None);
                }
                self.nodes.extend(op.node);
                if op.kind == Kind::Ok {
                    self.last_ns[Workload::of(&op.action) as usize] = Some(op.time_ns);
                    if let Some(period) = self.found.last_mut().filter(|_| self.active.is_empty()) {
                        period.served_ns.get_or_insert(op.time_ns);
                    }
                }
            }
            Event::Outage(outage) if outage.begins => {
                self.end(event.time_ns(), Disturbance::Outage);
            }
            Event::Outage(_) => {
                if self.active.remove(&Disturbance::Outage) && self.active.is_empty() {
                    self.start_disruption(event, "the expected outage ended".to_owned(), None);
                }
            }
            Event::Fault(fault) => match fault.step {
                FaultStep::Armed | FaultStep::Effective | FaultStep::HealFailed => {
                    self.hit.extend(&fault.nodes);
                    self.end(event.time_ns(), Disturbance::Fault(fault.fault));
                    match fault.step {
                        FaultStep::Armed => self.outages.start_fault(&fault.nodes, event.time_ns()),
                        _ => self.outages.extend(&fault.nodes, event.time_ns()),
                    }
                }
                FaultStep::Ineffective => {}
                FaultStep::Healed => {
                    self.outages.extend(&fault.nodes, event.time_ns());
                    if self.active.remove(&Disturbance::Fault(fault.fault))
                        && self.active.is_empty()
                    {
                        let start_event = format!(
                            "fault {} ({}) was healed",
                            fault_number(fault.fault),
                            fault.name
                        );
                        self.start_disruption(event, start_event, Some(fault.fault));
                    }
                }
            },
            // `history.kqh` has no operations if every workload records its own history file.
            Event::Phase(phase) if phase.phase == Phase::Main => {
                if self.found.is_empty() && self.active.is_empty() {
                    self.start_disruption(event, "the workloads started".to_owned(), None);
                }
            }
            Event::Phase(_) | Event::Exit(_) | Event::Outcome(_) => {}
        }
    }

    /// Processes the periods of CPU starvation up to this event. Each one interrupts the current fault-free period.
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
                // Treat all nodes as affected, because CPU starvation may have caused a leader election.
                self.hit.extend(&self.nodes);
                let start_event = "the CPU starvation ended".to_owned();
                self.start_disruption(event, start_event, None);
            }
        }
    }

    fn start_disruption(&mut self, event: &Event, start_event: String, fault: Option<u32>) {
        // A damaged node may be down, so it takes fewer faulty nodes for the cluster to lose its majority.
        for (&node, &since_ns) in &self.damaged_nodes {
            if since_ns <= event.time_ns() {
                self.hit.insert(node);
            }
        }
        self.nodes.extend(&self.hit);
        let after_majority = 2 * self.hit.len() > self.nodes.len();
        self.hit.clear();
        self.found.push(FaultFreePeriod {
            from: event.index(),
            since_ns: event.time_ns(),
            start_event,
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
            && let Some(period) = self.found.last_mut()
        {
            period.until_ns.get_or_insert(time_ns);
        }
    }
}
