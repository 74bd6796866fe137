//! Reports resident watchers that received nothing for longer than the recovery bound, although their node had a change
//! for them.

use elle_rs::history::words;
use keyquake_invariants::Anomaly;
use keyquake_record::{RevisionLine, WatchLag, WatchStall};

use super::violations::{Origin, Violations};
use crate::availability::{Times, too_busy};
use crate::context::CheckContext;
use crate::run::seconds;

pub(super) struct StoppedWatches<'a> {
    context: &'a CheckContext<'a>,
    lag: WatchLag,
    /// The past stalls that exceeded the recovery bound, each with the number of the line at which the watch resumed.
    long: Vec<(WatchStall, u64)>,
    lines: u64,
}

/// The stalls that prove nothing about the store.
#[derive(Default)]
pub(super) struct Unproven {
    /// The reason for an inconclusive verdict.
    pub starved: Option<String>,
    pub unchecked: Vec<String>,
}

impl<'a> StoppedWatches<'a> {
    pub fn new(context: &'a CheckContext<'a>) -> Self {
        StoppedWatches {
            context,
            lag: WatchLag::default(),
            long: Vec::new(),
            lines: 0,
        }
    }

    pub fn line(&mut self, line: &RevisionLine, number: u64) {
        self.lines = number;
        if let Some(stall) = self.lag.line(line)
            && stall.time.end - stall.time.start > self.context.requirements.bound_ns
        {
            self.long.push((stall, number));
        }
    }

    pub fn report(&self, found: &mut Violations) -> Unproven {
        let (required, mut unproven) = (&self.context.requirements, Unproven::default());
        let open = self.lag.stalls().map(|stall| (stall, self.lines));
        for (stall, line) in self.long.iter().cloned().chain(open) {
            let counted = Times::from_iter(
                required
                    .counted(Some(stall.node))
                    .within(stall.time.clone()),
            );
            if counted.total_ns() <= required.bound_ns {
                continue;
            }
            let (node, time_ns) = (stall.node, stall.time.start);
            let name = words::node(node);
            let text = format!(
                "watch on {name} delivered nothing between {} and {} (limit {}), although {name} had applied a change to \
                 its keys at revision {}",
                seconds(time_ns),
                seconds(stall.time.end),
                seconds(required.bound_ns),
                stall.revision
            );
            if self.had_impaired_link(&stall) {
                unproven.unchecked.push(format!(
                    "the progress of a watch on {name} after {} (a fault impaired its connection)",
                    seconds(time_ns)
                ));
            } else if counted.without(&required.starved).total_ns() > required.bound_ns {
                found.add(
                    Anomaly::WatchStopped,
                    Origin {
                        line,
                        node,
                        time_ns,
                    },
                    format!("a {text}"),
                );
            } else {
                unproven.starved = Some(too_busy(&format!("A {text}"), &required.starved));
            }
        }
        unproven
    }

    /// Returns whether a fault may have broken the watcher's connection without the client noticing.
    fn had_impaired_link(&self, stall: &WatchStall) -> bool {
        self.context.timeline.faults.values().any(|fault| {
            let mut links = fault.facts.impaired.iter();
            links.any(|links| links.with_clients.contains(&stall.node))
                && fault.start_ns()
                    <= stall
                        .time
                        .start
                        .saturating_add(self.context.requirements.bound_ns)
                && fault
                    .end_ns()
                    .is_none_or(|end_ns| stall.advanced_ns <= end_ns)
        })
    }
}
