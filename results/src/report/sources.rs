//! What a report needs to know about a run, besides its main history and its verdict.

use keyquake_audit::EvidenceIndex;
use keyquake_judge::ObjectHistory;
use keyquake_record::{Facts, FaultInterval};
use keyquake_rollout::Call;

/// The optional inputs of a report.
#[derive(Debug, Default)]
pub struct ReportSources {
    /// The workloads that have separate history files.
    pub objects: Vec<ObjectHistory>,
    pub evidence: EvidenceIndex,
    pub facts: Facts,
    /// The effect of each entry of the plan's schedule.
    pub effects: Vec<PlannedEffect>,
    /// The number of nodes that run only after a step has added them. They are the last nodes of the run.
    pub spares: u16,
    /// The lines of background for each of the verdict's causes.
    pub backgrounds: Vec<Vec<String>>,
}

/// What a fault or an operator step does to its nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlannedEffect {
    /// A fault that kills nodes.
    Kill,
    /// A fault that shuts nodes down gracefully.
    Shutdown,
    OtherFault,
    /// A call of the encryption admin API.
    Call(Call),
    /// A step that starts or restarts nodes, possibly with another release.
    Start {
        release: Option<String>,
    },
    /// A step that restarts nodes with their next key.
    NextKey,
    /// A step that rotates the key of running nodes.
    OnlineRotation,
    /// A step that removes a member and stops it.
    Remove,
    OtherStep,
}

impl ReportSources {
    pub(super) fn effect(&self, fault: &FaultInterval) -> &PlannedEffect {
        let effect = self.effects.get(fault.position as usize);
        effect.unwrap_or(&PlannedEffect::OtherFault)
    }
}
