//! The end of a run: an outage must either end or exceed the recovery bound before the clients stop.

use std::collections::BTreeMap;

use elle_rs::history::words;
use keyquake_record::ProbeLog;

use super::gaps::{Gap, Source};
use super::requirements::Requirements;
use crate::run::seconds;

/// When the recovery bound starts for each node that must serve, and for the cluster (`None`) if it must.
pub type RecoveryStarts = BTreeMap<Option<u16>, u64>;

impl Requirements {
    pub fn starts_at(&self, time_ns: u64) -> RecoveryStarts {
        let period = self.at(time_ns);
        let members = period.members().into_iter().flat_map(BTreeMap::keys);
        members
            .map(|node| Some(*node))
            .chain([None])
            .filter_map(|node| Some((node, period.bound_start_ns(node)?)))
            .collect()
    }
}

/// Describes an outage whose end the probe did not observe. A node that is down is left to ROL-RESTART.
pub(super) fn open_outage(log: &ProbeLog, gaps: &[Gap], required: &Requirements) -> Option<String> {
    let period = required.at(log.until_ns.saturating_sub(1));
    let is_down = |node| {
        let mut downtimes = log.downtimes.iter();
        downtimes.any(|down| down.node == node && down.until_ns == log.until_ns)
    };
    let Gap { scope, time, .. } = gaps.iter().find(|gap| {
        gap.source == Source::Probe
            && gap.attempts.times.span().end == log.until_ns
            && period.bound_start_ns(gap.scope.node).is_some()
            && !gap.scope.node.is_some_and(is_down)
    })?;
    Some(format!(
        "The run ended during an outage: {} had served no {} for {}. Repeat the run",
        scope
            .node
            .map_or("the cluster".to_owned(), |node| words::node(node)
                .to_string()),
        if scope.writes { "writes" } else { "reads" },
        seconds(log.until_ns - time.start)
    ))
}
