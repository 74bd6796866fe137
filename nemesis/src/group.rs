//! Groups the entries of a schedule. A group is an entry with `at` and the triggered entries that follow it. They are
//! armed together and run concurrently.
//!
//! This module also detects entries that need the same nodes or links at the same time.

use std::time::Duration;

use keyquake_cluster::node_name;

use crate::planned::PlannedFault;
use crate::target::Target;
use crate::trigger::Trigger;

/// The groups of a schedule. They are computed in one pass, because a schedule that lasts weeks has about 100,000
/// entries.
pub(crate) struct Groups {
    entries: Vec<GroupedEntry>,
}

/// An entry's group and its planned timing.
#[derive(Clone, Copy)]
struct GroupedEntry {
    /// The entry with `at` that starts the group, or `None` for triggers before the first `at`.
    anchor: Option<usize>,
    /// When the group starts, if no earlier entry is delayed.
    start: Duration,
    /// The latest time at which the entry finishes, if nothing is delayed.
    ends: Duration,
    /// The index of the entry whose call the trigger refers to. This is the nearest earlier entry in the group that
    /// sends that call.
    call: Option<usize>,
}

impl Groups {
    pub(crate) fn of(schedule: &[PlannedFault]) -> Self {
        let (mut anchor, mut start) = (None, Duration::ZERO);
        // For each call, the last entry of the group that sends it.
        let mut calls: Vec<(&str, usize)> = Vec::new();
        let mut entries = Vec::with_capacity(schedule.len());
        for (number, planned) in schedule.iter().enumerate() {
            let mut waits = Duration::ZERO;
            let mut call = None;
            match &planned.when {
                None => {
                    (anchor, start) = (Some(number), planned.at);
                    calls.clear();
                }
                Some(when) => {
                    waits = when.waits_at_most() + planned.at;
                    let hit = when.trigger.call();
                    call = calls.iter().find(|(call, _)| Some(*call) == hit);
                }
            }
            entries.push(GroupedEntry {
                anchor,
                start,
                ends: start + waits + planned.hold,
                call: call.map(|(_, caller)| *caller),
            });
            if let Some(sent_call) = planned.call() {
                calls.retain(|(call, _)| *call != sent_call);
                calls.push((sent_call, number));
            }
        }
        Self { entries }
    }

    pub(crate) fn anchor(&self, number: usize) -> Option<usize> {
        self.entries[number].anchor
    }

    pub(crate) fn start(&self, number: usize) -> Duration {
        self.entries[number].start
    }

    pub(crate) fn ends(&self, number: usize) -> Duration {
        self.entries[number].ends
    }

    pub(crate) fn call_of(&self, number: usize) -> Option<usize> {
        self.entries[number].call
    }

    /// Returns the first entry of the first group that starts at or after this time.
    pub(crate) fn first_from(&self, time: Duration) -> usize {
        self.entries.partition_point(|entry| entry.start < time)
    }
}

/// Returns the entries of a group that wait for triggers.
pub(crate) fn triggered(
    schedule: &[PlannedFault],
    anchor: Option<usize>,
) -> impl Iterator<Item = usize> {
    let first = anchor.map_or(0, |anchor| anchor + 1);
    let waits = move |&number: &usize| schedule[number].when.is_some();
    (first..schedule.len()).take_while(waits)
}

/// Checks whether an entry is a call that a fault may interrupt, in which case its response may be lost.
pub fn may_be_hit(schedule: &[PlannedFault], number: usize) -> bool {
    let is_call = schedule[number].call().is_some();
    let waits = |other: usize| {
        schedule
            .get(other)
            .is_some_and(|other| other.when.is_some())
    };
    // The triggered entries of a group are adjacent in the schedule.
    is_call && (waits(number + 1) || (waits(number) && number > 0 && waits(number - 1)))
}

/// Tracks which entries are active while a schedule is validated from start to end.
pub(crate) struct ActiveEntries<'a> {
    schedule: &'a [PlannedFault],
    groups: &'a Groups,
    /// Entries that need exclusive use of the network, specific nodes, or all nodes. This list stays short, because
    /// such entries cannot overlap on the same resource.
    certain: Vec<ResourceHold>,
    /// Entries that target a role, such as the leader. Their node is not known in advance, so validation can only
    /// detect a conflict with an entry that targets all nodes.
    roles: Vec<ResourceHold>,
}

/// The nodes or links that an entry needs exclusively, and the period in which it needs them, according to the plan.
struct ResourceHold {
    number: usize,
    from: Duration,
    to: Duration,
    resources: Resources,
    all: bool,
}

impl<'a> ActiveEntries<'a> {
    pub(crate) fn at_schedule_start(schedule: &'a [PlannedFault], groups: &'a Groups) -> Self {
        Self {
            schedule,
            groups,
            certain: Vec::new(),
            roles: Vec::new(),
        }
    }

    /// Advances to the next entry. Rejects the entry if an earlier one is certain to be using the same nodes or links
    /// at that time.
    pub(crate) fn next(&mut self, number: usize) -> Result<(), String> {
        let Some(ours) = self.held(number) else {
            return Ok(());
        };
        // Forget the entries that end before this entry's group starts. They cannot overlap this entry or any later
        // one.
        let start = self.groups.start(number);
        self.certain.retain(|held| held.to > start);
        let mut roles = &[][..];
        if ours.all {
            self.roles.retain(|held| held.to > start);
            roles = &self.roles;
        }
        let in_the_way = self
            .certain
            .iter()
            .chain(roles)
            .filter_map(|other| Some((other, ours.collides(other)?)));
        if let Some((other, what)) = in_the_way.min_by_key(|(other, _)| other.number) {
            return Err(format!(
                "{what} until {} by fault {} (`{}`); concurrent faults must affect different resources",
                humantime::format_duration(other.to),
                other.number + 1,
                self.schedule[other.number].title(),
            ));
        }
        match &ours.resources {
            Resources::Nothing => {}
            Resources::Nodes(nodes) if nodes.is_empty() && !ours.all => self.roles.push(ours),
            _ => self.certain.push(ours),
        }
        Ok(())
    }

    fn held(&self, number: usize) -> Option<ResourceHold> {
        let planned = &self.schedule[number];
        let from = match &planned.when {
            None => planned.at,
            Some(when)
                if matches!(
                    when.trigger,
                    Trigger::During(_) | Trigger::Sent(_) | Trigger::Applying(_)
                ) =>
            {
                self.groups.start(number) + planned.at
            }
            Some(_) => return None,
        };
        Some(ResourceHold {
            number,
            from,
            to: from + planned.hold,
            resources: Resources::of(planned, &planned.target.named()),
            all: planned.target == Target::All,
        })
    }
}

impl ResourceHold {
    /// Describes the nodes or links that both entries need at the same time, if there are any.
    fn collides(&self, earlier: &ResourceHold) -> Option<String> {
        let after = earlier.to <= self.from;
        let before = earlier.from >= self.to && earlier.from > self.from;
        if after || before {
            return None;
        }
        match (&self.resources, &earlier.resources) {
            // The target `all` conflicts with a role such as the leader, whichever node has that role.
            (Resources::Nodes(_), Resources::Nodes(_)) if self.all || earlier.all => {
                Some("one of its nodes is in use".to_owned())
            }
            (ours, other) => ours.shares(other),
        }
    }
}

/// The part of the cluster that an entry uses exclusively while it is active.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Resources {
    Nothing,
    /// The whole network, because only one partition can be verified at a time.
    Links,
    /// These nodes, and in particular their processes.
    Nodes(Vec<u16>),
    /// The clocks of these nodes. Other faults may still target their processes.
    Clocks(Vec<u16>),
}

impl Resources {
    /// Returns the resources of an entry that targets these nodes.
    pub(crate) fn of(planned: &PlannedFault, nodes: &[u16]) -> Self {
        match planned.kind {
            kind if kind.needs_links => Resources::Links,
            kind if kind.needs_clocks => Resources::Clocks(nodes.to_vec()),
            kind if kind.holds_nodes => Resources::Nodes(nodes.to_vec()),
            _ => Resources::Nothing,
        }
    }

    /// Describes the resource that both sets contain, if there is one.
    pub(crate) fn shares(&self, other: &Resources) -> Option<String> {
        match (self, other) {
            (Resources::Links, Resources::Links) => Some("the network is in use".to_owned()),
            (Resources::Nodes(ours), Resources::Nodes(other_nodes)) => {
                let both = ours.iter().find(|node| other_nodes.contains(node))?;
                Some(format!("{} is in use", node_name(*both)))
            }
            (Resources::Clocks(ours), Resources::Clocks(other_nodes)) => {
                let both = ours.iter().find(|node| other_nodes.contains(node))?;
                Some(format!("the clock of {} is in use", node_name(*both)))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::tests::parse;

    /// Returns a schedule with one overlapping fault per second, targeting n1, n2 and the leader in turn.
    fn long(entries: usize) -> Vec<PlannedFault> {
        let entry = |at: usize| {
            let (target, hold) = [("n1", 2), ("n2", 2), ("leader", 90)][at % 3];
            format!(
                "[[faults]]\nat = \"{at}s\"\nfor = \"{hold}s\"\nfault = \"pause\"\ntarget = \"{target}\"\n"
            )
        };
        parse(&(0..entries).map(entry).collect::<String>()).unwrap()
    }

    #[test]
    fn tracks_only_active_entries() {
        let schedule = long(3_000);
        let groups = Groups::of(&schedule);
        let mut active = ActiveEntries::at_schedule_start(&schedule, &groups);
        for number in 0..schedule.len() {
            active.next(number).unwrap();
            assert!(active.certain.len() <= 3, "at {number}");
        }
    }

    #[test]
    fn reports_earliest_conflicting_entry() {
        let mut schedule = long(9);
        schedule[8].target = Target::All;
        let groups = Groups::of(&schedule);
        let mut active = ActiveEntries::at_schedule_start(&schedule, &groups);
        let refused = (0..9)
            .map(|number| active.next(number))
            .find_map(Result::err);
        let refused = refused.unwrap();
        assert!(
            refused.contains("until 1m 32s by fault 3 (`pause`)"),
            "{refused}"
        );
    }
}
