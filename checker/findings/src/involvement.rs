//! The workload, nodes and period that a finding involves in one run.

use std::ops::RangeInclusive;

use keyquake_invariants::Anomaly;
use keyquake_judge::Judgement;

use crate::context::FindingContext;
use crate::defects::{Defect, causes};

/// What the earliest violation of a finding involves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Involvement {
    /// The position in the plan of the workload whose operations or values show the violation.
    pub workload: Option<usize>,
    /// The node at fault. An incorrect response has none, because any node may have caused it.
    pub node: Option<u16>,
    /// The period on the history's clock, unless the violation has no time before the final reads.
    pub period_ns: Option<RangeInclusive<u64>>,
}

impl Involvement {
    /// Returns `None` if the run has no finding with this current ID.
    pub fn of(judgement: &Judgement, context: &FindingContext, id: &str) -> Option<Involvement> {
        let causes = causes(judgement, context);
        let mut groups = causes
            .iter()
            .flat_map(|cause| cause.consequences.iter().chain([&cause.root]));
        let group = groups.find(|group| group.name(context).id == id)?;
        group
            .all()
            .filter(|one| one.violation.anomaly == group.first.violation.anomaly)
            .map(|one| Involvement::of_defect(one, context))
            .min_by_key(|one| {
                one.period_ns
                    .as_ref()
                    .map_or(u64::MAX, |period| *period.end())
            })
    }

    fn of_defect(defect: &Defect<'_>, context: &FindingContext) -> Involvement {
        let violation = defect.violation;
        let final_ns = context.timeline.final_ns.unwrap_or(u64::MAX);
        let mut times = Vec::from_iter(violation.time_ns);
        // The time at which a value was written does not show when a node stored it incorrectly.
        if violation.location.node.is_none() || defect.is_of_clients() {
            times.extend(
                context
                    .operations(violation)
                    .flat_map(|one| [one.invoked_ns, one.last_ns()]),
            );
        }
        times.extend(crate::defects::power_loss(violation, context).map(|fault| fault.start_ns()));
        times.retain(|time| *time < final_ns);
        // A read of a duplicate does not show when it was written.
        if violation.anomaly == Anomaly::DuplicateElements {
            times = vec![
                0,
                times.into_iter().max().unwrap_or(context.timeline.end_ns),
            ];
        }
        let workload = context.workload(violation);
        let node = defect.node().filter(|_| !defect.is_of_clients());
        Involvement {
            workload: context
                .workloads
                .iter()
                .position(|one| Some(one) == workload),
            node: node.and_then(|name| keyquake_nemesis::position(name).ok()),
            period_ns: times
                .iter()
                .min()
                .zip(times.iter().max())
                .map(|(first, last)| *first..=*last),
        }
    }
}
