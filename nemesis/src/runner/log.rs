//! Records the state of one fault in the history and in the list of active faults.

use std::time::{Duration, Instant};

use keyquake_record::{FaultFacts, FaultStep};

use crate::active::ActiveFault;
use crate::kind::FaultKind;
use crate::record::{FaultOutcome, FaultRecord, FaultSink};

pub(super) struct FaultLog<'a> {
    pub(super) sink: &'a dyn FaultSink,
    pub(super) fault: u32,
    pub(super) kind: &'static FaultKind,
    pub(super) title: String,
    pub(super) has_options: bool,
    pub(super) nodes: Vec<u16>,
    /// The first target node.
    pub(super) first: Option<u16>,
}

impl FaultLog<'_> {
    pub(super) fn record(&self, state: FaultStep, evidence: String) {
        self.record_with(state, None, FaultFacts::default(), evidence);
    }

    pub(super) fn record_with(
        &self,
        state: FaultStep,
        after_trigger: Option<Duration>,
        facts: FaultFacts,
        evidence: String,
    ) {
        let facts = FaultFacts {
            kind: self.kind.name.to_owned(),
            has_options: self.has_options,
            ..facts
        };
        let (fault, name, nodes) = (self.fault, self.title.clone(), self.nodes.clone());
        self.sink.record(FaultRecord {
            fault,
            name,
            nodes,
            state,
            facts,
            after_trigger,
            evidence,
        });
    }

    pub(super) fn as_active(&self, nodes: Vec<u16>, cuts: Vec<(u16, u16)>) -> ActiveFault {
        ActiveFault {
            fault: self.fault,
            kind: self.kind,
            title: self.title.clone(),
            nodes,
            cuts,
            since: Instant::now(),
        }
    }

    pub(super) fn outcome(&self, effective: bool, healed: bool) -> FaultOutcome {
        FaultOutcome {
            fault: self.fault,
            kind: self.kind,
            effective,
            healed,
        }
    }
}
