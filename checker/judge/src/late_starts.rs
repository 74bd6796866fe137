//! The start times of delayed workloads. The availability checks ignore a workload until it has started.

use elle_rs::history::{Event, Phase};

use crate::run::Workload;

/// Converts the planned delays of the workloads into start times within the run. A workload without a delay starts at
/// time 0.
pub(crate) struct LateStarts {
    /// For each kind of workload in `history.kqh`, the shortest start delay in the plan.
    delays_ns: [u64; Workload::ALL.len()],
    /// The longest start delay of any workload, including workloads that record their own history files.
    longest_ns: u64,
    /// The start of the main phase.
    main_ns: u64,
}

impl LateStarts {
    /// Creates the start times from the name and delay of each workload in the plan.
    pub fn new(planned: &[(&'static str, u64)]) -> Self {
        let shortest = |workload: Workload| {
            let named = planned.iter().filter(|(name, _)| *name == workload.name());
            named.map(|(_, delay_ns)| *delay_ns).min().unwrap_or(0)
        };
        let delays = planned.iter().map(|(_, delay_ns)| *delay_ns);
        LateStarts {
            delays_ns: Workload::ALL.map(shortest),
            longest_ns: delays.max().unwrap_or(0),
            main_ns: 0,
        }
    }

    pub fn event(&mut self, event: &Event) {
        if let Event::Phase(phase) = event
            && phase.phase == Phase::Main
        {
            self.main_ns = phase.time_ns;
        }
    }

    /// Returns the time at which the first workload of this kind starts.
    pub fn start_ns(&self, workload: Workload) -> u64 {
        self.after(self.delays_ns[workload as usize])
    }

    /// Returns the time at which the last workload starts.
    pub fn last_ns(&self) -> u64 {
        self.after(self.longest_ns)
    }

    fn after(&self, delay_ns: u64) -> u64 {
        match delay_ns {
            0 => 0,
            _ => self.main_ns.saturating_add(delay_ns),
        }
    }
}
