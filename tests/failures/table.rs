//! The table of failures: the stores that each applies to, the plan that it needs, and the invariants that it violates.

use std::time::Duration;

use clap::ValueEnum;
use keyquake_nemesis::{CRASH_LOOP, KILL, POWER_LOSS, PlannedFault, RESTART, Target};
use keyquake_plan::Plan;
use serde::{Deserialize, Serialize};

use crate::store::Store;

/// The time from the first write to an early failure.
const EARLY: Duration = Duration::from_secs(2);
/// The time from a late failure to the planned end of the run.
const LATE: Duration = Duration::from_secs(3);
/// The minimum duration of a generated plan's long fault.
const LONG_FAULT: Duration = Duration::from_secs(9);

/// An invariant's ID and the name of one of its anomalies.
pub type Anomaly = (&'static str, &'static str);

#[derive(Clone, Copy, PartialEq, ValueEnum, Serialize, Deserialize)]
pub enum Failure {
    /// Every node rejects all writes for the rest of the run, but still serves reads.
    RejectsWritesEarly,
    RejectsWritesLate,
    /// Every node leaves all writes without a response for the rest of the run, but still serves reads.
    HangsWritesEarly,
    HangsWritesLate,
    /// A node's data directory is empty after each restart.
    LosesData,
    /// Some writes are acknowledged, but not applied.
    DropsWrites,
    /// One node serves old data whenever it is a follower. On Redis, whose replicas do that anyway, it is the primary.
    FrozenNode,
    /// Nodes serve no requests until an unreachable leader is back.
    NeverFailsOver,
    /// Every second start of a node crashes.
    CrashesOnStart,
    /// Values are stored in plaintext, although encryption is on.
    StoresPlaintext,
    /// Watches stay open, but deliver nothing from late in the run on.
    StopsWatches,
}

impl Failure {
    /// Returns the reason why a store cannot have this failure.
    pub fn not_applicable(self, store: Store) -> Option<&'static str> {
        match (self, store) {
            (Self::NeverFailsOver, Store::Redis) => Some("n1 is always the primary"),
            (Self::StoresPlaintext, Store::Etcd | Store::Redis) => {
                Some("the store has no encryption at rest")
            }
            (Self::StopsWatches, _) if store != Store::Etcd => Some("the client has no watches"),
            _ => None,
        }
    }

    /// Returns whether only `./test --slow` runs a cell. The live tier has one failure, on the stores that need no build.
    pub fn is_slow(self, store: Store) -> bool {
        self != Self::RejectsWritesLate || matches!(store, Store::Elastickv | Store::Nats)
    }

    /// Returns the anomalies of which at least one must be a new finding. The invariant alone would also match a
    /// store's own bugs, such as elastickv's duplicate writes.
    pub fn expected(self, store: Store) -> &'static [Anomaly] {
        match self {
            Self::RejectsWritesEarly
            | Self::RejectsWritesLate
            | Self::HangsWritesEarly
            | Self::HangsWritesLate => &[
                ("AVAIL", "unavailable"),
                ("AVAIL", "majority-unserved"),
                ("AVAIL", "member-unserved"),
            ],
            // Without its streams or its keyring, the store returns errors instead of wrong values.
            Self::LosesData if matches!(store, Store::Nats | Store::Vault) => {
                &[("DUR", "unreadable"), ("DUR", "lost-write")]
            }
            Self::LosesData | Self::DropsWrites => &[
                ("DUR", "lost-write"),
                ("DUR", "lost-append"),
                ("OBJ", "lost-element"),
                ("OBJ", "lost"),
                ("LIN", "lost-update"),
            ],
            Self::StopsWatches => &[("WATCH", "watch-stopped")],
            Self::FrozenNode => &[("LIN", "stale-read")],
            Self::NeverFailsOver => &[("AVAIL", "majority-unserved")],
            Self::CrashesOnStart => &[("ROL-RESTART", "exit"), ("ROL-RESTART", "failed-restart")],
            Self::StoresPlaintext => &[("ENC-PLAIN", "canary-in-the-clear")],
        }
    }

    pub fn severity(self) -> &'static str {
        match self {
            Self::LosesData | Self::DropsWrites => "data-loss",
            Self::StoresPlaintext => "exposure",
            Self::FrozenNode | Self::StopsWatches => "consistency",
            _ => "availability",
        }
    }

    /// Returns whether a short outage or a single leak has the same ID. The milder form of lost data is a stale read.
    pub fn has_milder_form(self) -> bool {
        let is_outage = self.severity() == "availability"
            && !matches!(self, Self::NeverFailsOver | Self::CrashesOnStart);
        is_outage || self == Self::StoresPlaintext
    }

    /// Returns the value of `--encryption`, if the failure needs it. Vault is always encrypted.
    pub fn encryption(self, store: Store) -> Option<&'static str> {
        match (self, store) {
            (Self::StoresPlaintext, Store::Reference | Store::Elastickv) => Some("raft"),
            (Self::StoresPlaintext, Store::Nats) => Some("storage"),
            _ => None,
        }
    }

    /// Returns whether a plan has the faults that this failure needs.
    pub fn can_occur_in(self, plan: &Plan) -> bool {
        let mut faults = plan.faults.iter();
        match self {
            Self::RejectsWritesLate | Self::HangsWritesLate => {
                faults.all(|fault| fault.at + fault.hold < self.onset(plan))
            }
            // Replication may legitimately restore the data of a single node.
            Self::LosesData => faults
                .find(|fault| restarts(fault))
                .is_some_and(|fault| fault.target == Target::All),
            Self::StopsWatches => plan.workloads.iter().any(|one| one.name.name == "watch"),
            Self::CrashesOnStart => faults.any(restarts),
            Self::NeverFailsOver => faults.any(|fault| {
                fault.kind.isolates.is_some()
                    && fault.target == Target::Leader
                    && fault.hold >= LONG_FAULT
            }),
            _ => true,
        }
    }

    /// Returns the time from the first write until the proxies start to fail.
    pub fn onset(self, plan: &Plan) -> Duration {
        match self {
            Self::RejectsWritesLate | Self::HangsWritesLate | Self::StopsWatches => {
                plan.time - LATE
            }
            Self::RejectsWritesEarly | Self::HangsWritesEarly | Self::FrozenNode => EARLY,
            _ => Duration::ZERO,
        }
    }
}

/// Returns findings that the unbroken store has in some runs. They never count as new, and a control may have them.
pub fn known_findings(store: Store) -> &'static [&'static str] {
    match store {
        // NATS 2.15.3 fails to start after a key rotation; see docs/track-record.md.
        Store::Nats => &["F-t9kw"],
        // Replicas serve stale reads, during faults and without them.
        Store::Redis => &["F-p0k8", "F-pbrr"],
        _ => &[],
    }
}

pub fn restarts(fault: &PlannedFault) -> bool {
    [&KILL, &RESTART, &CRASH_LOOP, &POWER_LOSS].contains(&fault.kind)
}

/// Returns the kebab-case name of a store or failure.
pub fn name(value: impl ValueEnum) -> String {
    let value = value.to_possible_value().expect("no variant is skipped");
    value.get_name().to_owned()
}
