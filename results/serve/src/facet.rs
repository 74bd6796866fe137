//! The properties that lists of runs are filtered by: verdict, broken invariant, release, fault, workload.

use std::collections::BTreeMap;

/// A property that many runs share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Facet {
    Verdict,
    Invariant,
    Release,
    Fault,
    Workload,
}

impl Facet {
    pub const ALL: [Facet; 5] = [
        Facet::Verdict,
        Facet::Invariant,
        Facet::Release,
        Facet::Fault,
        Facet::Workload,
    ];

    /// Its name in addresses.
    pub fn name(self) -> &'static str {
        match self {
            Facet::Verdict => "verdict",
            Facet::Invariant => "invariant",
            Facet::Release => "release",
            Facet::Fault => "fault",
            Facet::Workload => "workload",
        }
    }

    pub fn label(self) -> &'static str {
        match self {
            Facet::Verdict => "Verdict",
            Facet::Invariant => "Broken invariant",
            Facet::Release => "Release",
            Facet::Fault => "Fault or step",
            Facet::Workload => "Workload",
        }
    }
}

/// The values of each facet, with the number of runs that have them.
pub type FacetCounts = BTreeMap<Facet, BTreeMap<String, usize>>;
