//! The typed model of a finished run.
//!
//! A [`RecordedRun`] provides the operations of both history formats, and a [`Timeline`] of faults, operator steps
//! and node exits. Checkers, findings and report pages read a run through these types and never parse its messages.
//!
//! The events in `history.kqh` are part of the `elle-rs` API, and their details are free text. A run therefore also
//! stores these details as [`Facts`] in a second file. For runs of released versions, [`upgrade`] recovers them from
//! the text.
//!
//! The history checkers and the disk audit both return an [`InvariantVerdict`]. It is defined here so that neither
//! depends on the other.

mod cpu_load;
mod evidence;
mod facts;
mod finding_facts;
mod log_level;
mod node;
mod node_log;
mod object_entry;
mod observations;
mod operations;
mod place;
mod probes;
mod revisions;
mod rotation;
mod run;
mod skips;
mod stable_hash;
mod starved;
mod store_keys;
mod store_progress;
mod subject;
mod timeline;
pub mod upgrade;
mod verdict;
mod violation;
mod watch_lag;
mod wording;
mod written_twice;

pub use elle_rs::history::FaultStep;

pub use cpu_load::CpuLoad;
pub use evidence::{
    CatchUp, Collection, EVIDENCE_FILE, EVIDENCE_FORMAT, EvidenceIndex, LeaderChange,
    MemberService, NodeCopy, NodeProcess, NodeResponse, NodeStart, REMOVED_FILES, ReplicaProgress,
    SidecarCopy, TimeApart,
};
pub use facts::{
    EventFacts, ExitFacts, Facts, FaultFacts, LinkFacts, MembershipFacts, OutcomeFacts,
    UnrecoveredNode, facts_line, facts_path,
};
pub use finding_facts::{FindingFacts, ReaderRole};
pub use log_level::LogLevel;
pub use node::node_position;
pub use node_log::{PROCESS_STARTED, last_error, node_output, read_node_log, reports_panic};
pub use object_entry::{EARLY_EXPIRY, ObjectEntry, object_entries};
pub use observations::{FailedProcess, Leadership, Observations};
pub use operations::{
    COMPACTED_CLASS, KEYS_PER_WORKLOAD, MALFORMED_RESPONSE_CLASS, REJECTION_CLASSES,
    RecordedOperation, UNSUPPORTED_CLASS, changes,
};
pub use place::Place;
pub use probes::{Downtime, ProbeGap, ProbeLog, ProbeOperation};
pub use revisions::{
    KeyChange, NumberedChange, REVISION_LOG, RequestKind, RevisionEntry, RevisionLine,
    RevisionResponse, WatchMessage,
};
pub use rotation::{KeyChangeCrash, KeyChangeFacts, KillPoint, RotationFacts, RotationKill};
pub use run::{EVENT_BYTES_MAX, ReadRunError, RecordedRun, size_of_event};
pub use skips::{Skip, Skips};
pub use stable_hash::stable_hash;
pub use starved::StarvedTime;
pub use store_keys::{ReportedVersion, StoreKeys, StoredListing};
pub use store_progress::StoreProgress;
pub use subject::{StepSubject, SubjectKind};
pub use timeline::{FaultInterval, StepOutcome, Timeline};
pub use verdict::{InvariantVerdict, Verdict};
pub use violation::{Location, OutageLength, REACTIVATED_KEY, Violation};
pub use watch_lag::{WatchLag, WatchStall};
pub use wording::{counted, fault_number, grouped};
pub use written_twice::WrittenTwice;
