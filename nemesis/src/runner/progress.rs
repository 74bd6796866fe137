//! Tracks the state of each schedule entry and the resources that it has reserved, so that entries can wait for each
//! other.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;

use crate::group::{self, Groups, Resources};
use crate::in_flight::InFlight;
use crate::planned::PlannedFault;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum EntryState {
    /// The entry or its group is not due yet.
    Waiting,
    /// For an entry with `at`, the entry is due and the triggers of its group are being armed. For an entry with
    /// `when`, its trigger is armed.
    Armed,
    Running,
    /// The fault or step has been applied, but not yet verified or healed.
    Applied,
    /// The entry has finished, or will never run.
    Over,
}

struct EntryStates {
    states: Vec<EntryState>,
    /// All entries before this index have finished, so nothing needs to wait for them.
    over: usize,
}

impl EntryStates {
    fn is_over(&self, number: usize) -> bool {
        self.states[number] == EntryState::Over
    }
}

/// The state of a running schedule.
pub(crate) struct ScheduleProgress<'a> {
    schedule: &'a [PlannedFault],
    groups: Groups,
    all: watch::Sender<EntryStates>,
    /// The in-flight state of each call that a fault may interrupt.
    flights: BTreeMap<usize, InFlight>,
    held: Mutex<Vec<Held>>,
}

/// An entry's exclusive claim on a part of the cluster.
struct Held {
    number: usize,
    resources: Resources,
    /// Whether the entry is currently starting its nodes. If so, a fault with a `file` trigger may target one of them
    /// despite this claim, to crash it during startup.
    starts_nodes: bool,
}

impl<'a> ScheduleProgress<'a> {
    pub(crate) fn of(schedule: &'a [PlannedFault]) -> Self {
        let struck = (0..schedule.len()).filter(|number| group::may_be_hit(schedule, *number));
        Self {
            schedule,
            groups: Groups::of(schedule),
            all: watch::Sender::new(EntryStates {
                states: vec![EntryState::Waiting; schedule.len()],
                over: 0,
            }),
            flights: struck.map(|call| (call, InFlight::default())).collect(),
            held: Mutex::default(),
        }
    }

    pub(crate) fn planned(&self, number: usize) -> &'a PlannedFault {
        &self.schedule[number]
    }

    /// Returns the start time and the entries of the group that starts at index `first`, or `None` after the last
    /// group. A group is an entry with `at` and the triggered entries that follow it.
    pub(crate) fn group_from(&self, first: usize) -> Option<(Duration, Range<usize>)> {
        let first_fault = self.schedule.get(first)?;
        let at = if first_fault.when.is_none() {
            first_fault.at
        } else {
            Duration::ZERO
        };
        let triggered = group::triggered(self.schedule, self.groups.anchor(first));
        let end = triggered.last().map_or(first + 1, |last| last + 1);
        Some((at, first..end))
    }

    /// Returns a guard that marks the entry as finished when dropped.
    pub(crate) fn guard(&self, number: usize) -> EntryGuard<'_> {
        EntryGuard {
            progress: self,
            number,
        }
    }

    pub(crate) fn set_state(&self, number: usize, state: EntryState) {
        self.all.send_modify(|all| {
            all.states[number] = state;
            while all.over < all.states.len() && all.is_over(all.over) {
                all.over += 1;
            }
        });
    }

    async fn until(&self, holds: impl FnMut(&EntryStates) -> bool) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.all.subscribe().wait_for(holds).await;
    }

    /// Returns the entries that an entry with `at` still has to wait for.
    ///
    /// All earlier entries must have started, those that are planned to end by its start time must have finished, and
    /// no operator step may be running. Earlier faults must also have been applied, unless they are simultaneous or
    /// wait for a node to shut down. A triggered fault must have been applied only if this group would replace its trigger.
    fn blockers_in(&self, all: &EntryStates, number: usize) -> impl Iterator<Item = usize> {
        let entry = &self.schedule[number];
        (all.over..number).filter(move |&earlier| {
            let (planned, state) = (&self.schedule[earlier], all.states[earlier]);
            let is_earlier = planned.at < entry.at;
            let must_be_applied = if planned.kind.terminates_nodes {
                is_earlier && planned.kind.is_crash
            } else {
                is_earlier || entry.kind.step
            };
            let required = if must_be_applied {
                EntryState::Applied
            } else {
                EntryState::Running
            };
            let has_started = if planned.when.is_some() {
                state >= EntryState::Applied || !self.replaces_trigger(number, planned)
            } else {
                state >= required
            };
            let busy =
                planned.kind.step && matches!(state, EntryState::Running | EntryState::Applied);
            let over = state == EntryState::Over || self.groups.ends(earlier) > entry.at;
            !has_started || !over || busy
        })
    }

    /// Returns whether a group has a file trigger for the same node as an earlier entry. A node can have only one.
    fn replaces_trigger(&self, anchor: usize, earlier: &PlannedFault) -> bool {
        let watched = earlier.file_trigger_target();
        watched.is_some()
            && group::triggered(self.schedule, Some(anchor))
                .any(|entry| self.schedule[entry].file_trigger_target() == watched)
    }

    /// Waits until the earlier entries allow an entry with `at` to start.
    pub(crate) async fn wait_for_predecessors(&self, number: usize) {
        self.until(|all| self.blockers_in(all, number).next().is_none())
            .await;
    }

    /// Returns the planned gap between an entry with `at` and the entries that it is waiting for. Two steps have no gap,
    /// because the time between them is meant for the first one.
    pub(crate) fn gap_after_blockers(&self, number: usize) -> Duration {
        let entry = &self.schedule[number];
        let gap = |earlier: usize| {
            if entry.kind.step && self.schedule[earlier].kind.step {
                return Duration::ZERO;
            }
            let after_start = entry.at.saturating_sub(self.groups.start(earlier));
            let after_end = entry.at.checked_sub(self.groups.ends(earlier));
            after_end.unwrap_or(after_start)
        };
        let all = self.all.borrow();
        let gaps = self.blockers_in(&all, number).map(gap);
        gaps.min().unwrap_or_default()
    }

    /// Waits until the previous entry with `at` has started.
    pub(crate) async fn wait_for_previous_group(&self, number: usize) {
        let previous = number.checked_sub(1);
        if let Some(anchor) = previous.and_then(|entry| self.groups.anchor(entry)) {
            self.until(|all| all.states[anchor] >= EntryState::Running)
                .await;
        }
    }

    /// Returns the first entry that is planned to start during a fault with `at`, and has not started.
    pub(crate) fn pending_overlap(&self, number: usize) -> Option<usize> {
        let is_timed = |entry: usize| self.schedule[entry].when.is_none();
        let all = self.all.borrow();
        (number + 1..self.groups.first_from(self.groups.ends(number)))
            .filter(|&later| is_timed(number) && is_timed(later))
            .find(|&later| all.states[later] < EntryState::Running)
    }

    /// Waits until it is time to arm the triggers of an entry's group.
    pub(crate) async fn wait_for_group(&self, number: usize) {
        if let Some(anchor) = self.groups.anchor(number) {
            self.until(|all| all.states[anchor] >= EntryState::Armed)
                .await;
        }
    }

    /// Waits until all triggers of an entry's group are armed.
    pub(crate) async fn wait_for_armed_triggers(&self, number: usize) {
        let anchor = self.groups.anchor(number);
        self.until(|all| {
            group::triggered(self.schedule, anchor)
                .all(|entry| all.states[entry] >= EntryState::Armed)
        })
        .await;
    }

    /// Checks whether all steps that are planned during an entry's maximum duration have finished.
    pub(crate) fn planned_steps_are_over(&self, number: usize) -> bool {
        let from = self.groups.first_from(self.groups.start(number));
        let to = self.groups.first_from(self.groups.ends(number));
        let all = self.all.borrow();
        let is_step = |other: &usize| self.schedule[*other].kind.step;
        (from..to).filter(is_step).all(|other| all.is_over(other))
    }

    /// Returns the in-flight state of the call to which an entry's trigger refers.
    pub(crate) fn flight_of_call(&self, number: usize) -> InFlight {
        let call = self.groups.call_of(number);
        let flight = call.and_then(|call| self.flights.get(&call));
        flight.cloned().unwrap_or_default()
    }

    /// Returns the in-flight state of an entry's own call, if a fault may interrupt it.
    pub(crate) fn own_flight(&self, number: usize) -> Option<&InFlight> {
        self.flights.get(&number)
    }

    fn holds(&self) -> MutexGuard<'_, Vec<Held>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reserves the resources that an entry on these nodes needs, until the entry finishes. Fails if another entry
    /// holds them.
    pub(crate) fn hold(&self, number: usize, nodes: &[u16]) -> Result<(), String> {
        let planned = &self.schedule[number];
        let resources = Resources::of(planned, nodes);
        let mut holds = self.holds();
        let in_the_way = |held: &&Held| !(held.starts_nodes && planned.crashes_at_file());
        for held in holds.iter().filter(in_the_way) {
            if let Some(what) = resources.shares(&held.resources) {
                let (other, title) = (held.number + 1, self.schedule[held.number].title());
                return Err(format!(
                    "{what} by fault {other} ({title}), which is still active"
                ));
            }
        }
        holds.push(Held {
            number,
            resources,
            starts_nodes: planned.kind.step,
        });
        Ok(())
    }

    /// Records that an entry's fault is being healed, and is therefore restarting the nodes that it took down.
    pub(crate) fn starts_nodes(&self, number: usize) {
        for held in self.holds().iter_mut() {
            held.starts_nodes |= held.number == number;
        }
    }

    pub(crate) fn holds_node(&self, node: u16) -> bool {
        let node = Resources::Nodes(vec![node]);
        let holds = self.holds();
        holds
            .iter()
            .any(|held| node.shares(&held.resources).is_some())
    }
}

pub(crate) struct EntryGuard<'a> {
    progress: &'a ScheduleProgress<'a>,
    number: usize,
}

impl Drop for EntryGuard<'_> {
    fn drop(&mut self) {
        let (progress, number) = (self.progress, self.number);
        progress.holds().retain(|held| held.number != number);
        // This also wakes any triggers that are waiting for a call that was never sent.
        if let Some(flight) = progress.own_flight(number) {
            flight.over();
        }
        progress.set_state(number, EntryState::Over);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use keyquake_cluster::StepPattern;

    use super::*;
    use crate::{FULL_DISK, FaultKind, KILL, PAUSE, Target, Trigger, When};

    #[test]
    fn a_file_trigger_waits_for_the_previous_one_of_its_node() {
        let arming = |at| PlannedFault::held(at, 100, &PAUSE, Target::Leader);
        let crash = |target, node| {
            let step = StepPattern {
                file: "*".to_owned(),
                event: None,
                before_folder_sync: false,
                number: 1,
            };
            let trigger = Trigger::File { step, node };
            PlannedFault {
                when: Some(When {
                    trigger,
                    within: None,
                }),
                ..PlannedFault::held(0, 100, &KILL, Target::Nodes(vec![target]))
            }
        };
        for (target, watched, waits) in [(0, None, true), (1, Some(0), true), (1, None, false)] {
            let schedule = [
                arming(0),
                crash(0, None),
                arming(2_000),
                crash(target, watched),
            ];
            let progress = ScheduleProgress::of(&schedule);
            let is_waiting = || progress.wait_for_predecessors(2).now_or_never().is_none();
            progress.set_state(0, EntryState::Over);
            for state in [EntryState::Armed, EntryState::Running] {
                progress.set_state(1, state);
                assert_eq!(is_waiting(), waits);
            }
            progress.set_state(1, EntryState::Applied);
            assert!(!is_waiting());
        }
    }

    #[test]
    fn only_a_simultaneous_fault_starts_before_an_overlapping_one_is_applied() {
        static STEP: FaultKind = FaultKind::STEP;
        for (kind, at, waits) in [(&STEP, 0, true), (&KILL, 100, true), (&KILL, 0, false)] {
            let schedule = [
                PlannedFault::held(0, 2_000, &FULL_DISK, Target::Leader),
                PlannedFault::held(at, 0, kind, Target::Follower),
            ];
            let progress = ScheduleProgress::of(&schedule);
            let is_waiting = || progress.wait_for_predecessors(1).now_or_never().is_none();
            progress.set_state(0, EntryState::Running);
            assert_eq!(is_waiting(), waits);
            progress.set_state(0, EntryState::Applied);
            assert!(!is_waiting());
        }
    }
}
