//! The ID, short name and description of each invariant.

use crate::names::named_enum;

named_enum! {
    /// A property that a run must satisfy. The variants are declared in report order, and their IDs never change.
    Invariant {
        Lin = "LIN",
        Sser = "SSER",
        Obj = "OBJ",
        GroupAtomic = "GROUP-ATOMIC",
        GroupOrder = "GROUP-ORDER",
        Dur = "DUR",
        Avail = "AVAIL",
        Err = "ERR",
        Rev = "REV",
        Watch = "WATCH",
        RolRestart = "ROL-RESTART",
        RolGate = "ROL-GATE",
        RolInert = "ROL-6A-INERT",
        RolHalt = "ROL-HALT",
        RolRecover = "ROL-RECOVER",
        RolCapable = "ROL-CAPABLE",
        RolRefuse = "ROL-REFUSE",
        RolBarrier = "ROL-BARRIER",
        RolIdempotent = "ROL-IDEMPOTENT",
        RolStartupRotate = "ROL-STARTUP-ROTATE",
        RolMember = "ROL-MEMBER",
        RolDowngrade = "ROL-DOWNGRADE",
        Conv = "CONV",
        EncPlain = "ENC-PLAIN",
        EncNonce = "ENC-NONCE",
        EncNonceForm = "ENC-NONCE-FORM",
        EncOpen = "ENC-OPEN",
        EncBoundary = "ENC-BOUNDARY",
        EncAgree = "ENC-AGREE",
        EncSidecarDurable = "ENC-SIDECAR-DURABLE",
        EncKeysSecret = "ENC-KEYS-SECRET",
        EncOrder = "ENC-ORDER",
        EncSidecarMono = "ENC-SIDECAR-MONO",
        EncEpoch = "ENC-EPOCH",
        EncRegistry = "ENC-REGISTRY",
        EncRotate = "ENC-ROTATE",
        EncRetire = "ENC-RETIRE",
        EncOneWay = "ENC-ONEWAY",
        RetGone = "RET-GONE",
        RetRead = "RET-READ",
        RetRefuse = "RET-REFUSE",
        RetId = "RET-ID",
        RwrNew = "RWR-NEW",
        RwrSame = "RWR-SAME",
        RwrReplay = "RWR-REPLAY",
        RwtSame = "RWT-SAME",
        KmsStart = "KMS-START",
        KmsRun = "KMS-RUN",
        SelfHistory = "SELF-HISTORY",
        SelfNonempty = "SELF-NONEMPTY",
    }
}

impl Invariant {
    /// The invariants for client operations on registers and lists. The same bug may show up first as a violation of
    /// any of them.
    pub const OF_CLIENTS: [Self; 4] = [Self::Lin, Self::Sser, Self::Dur, Self::Err];
    /// The invariants that check the run itself and not the store.
    pub const OF_SUITE: [Self; 2] = [Self::SelfHistory, Self::SelfNonempty];

    /// Returns the short name that is shown next to the ID. Unlike the ID, it may change between versions.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Lin => "Linearizability",
            Self::Sser => "Strict serializability",
            Self::Obj => "Object linearizability",
            Self::GroupAtomic => "Cross-group atomicity",
            Self::GroupOrder => "Cross-group order",
            Self::Dur => "Durability",
            Self::Avail => "Availability",
            Self::Err => "Definite failures",
            Self::Rev => "Revision order",
            Self::Watch => "Watch delivery",
            Self::RolRestart => "Node restarts",
            Self::RolGate => "Encryption gate",
            Self::RolInert => "6a stays inert",
            Self::RolHalt => "Halt on apply",
            Self::RolRecover => "Recovery after halt",
            Self::RolCapable => "Capability check",
            Self::RolRefuse => "Startup guards",
            Self::RolBarrier => "Cutover barrier",
            Self::RolIdempotent => "Idempotent key changes",
            Self::RolStartupRotate => "Rotation on startup",
            Self::RolMember => "Member admission",
            Self::RolDowngrade => "Downgrade safety",
            Self::Conv => "Replica convergence",
            Self::EncPlain => "No plaintext",
            Self::EncNonce => "Nonce uniqueness",
            Self::EncNonceForm => "Nonce format",
            Self::EncOpen => "Envelope decryption",
            Self::EncBoundary => "Cutover boundary",
            Self::EncAgree => "Sidecar agreement",
            Self::EncSidecarDurable => "Sidecar durability",
            Self::EncKeysSecret => "Key secrecy",
            Self::EncOrder => "Key lifecycle order",
            Self::EncSidecarMono => "Sidecar monotonicity",
            Self::EncEpoch => "Fresh epochs",
            Self::EncRegistry => "Writer registry",
            Self::EncRotate => "Key rotation",
            Self::EncRetire => "Key retirement",
            Self::EncOneWay => "Irreversible phases",
            Self::RetGone => "Retired keys unused",
            Self::RetRead => "Readable after retirement",
            Self::RetRefuse => "Retirement checks",
            Self::RetId => "Permanent retirement",
            Self::RwrNew => "Complete rewrap",
            Self::RwrSame => "Rewrap keeps keys",
            Self::RwrReplay => "Restart without old KEK",
            Self::RwtSame => "Rewrite keeps data",
            Self::KmsStart => "Startup without KMS",
            Self::KmsRun => "KMS outage",
            Self::SelfHistory => "History integrity",
            Self::SelfNonempty => "Meaningful run",
        }
    }

    /// Returns a one-line description of the property.
    pub const fn meaning(self) -> &'static str {
        match self {
            Self::Lin => {
                "operations on each register appear to take effect atomically, in real-time order"
            }
            Self::Sser => {
                "list-append transactions appear to run one at a time, in real-time order"
            }
            Self::Obj => {
                "operations on counters, collections, expiring strings, queues, accounts and groups of registers \
                 appear to take effect atomically, in real-time order"
            }
            Self::GroupAtomic => {
                "a transaction that spans several Raft groups takes effect in all of them or in none, and no other \
                 transaction observes a partial result"
            }
            Self::GroupOrder => {
                "the transactions of all Raft groups have a single order that respects real time"
            }
            Self::Dur => "every acknowledged write is still present after all faults are healed",
            Self::Avail => {
                "while a majority of the nodes is healthy, no outage exceeds the recovery bound, and the store neither \
                 stalls repeatedly nor slows down"
            }
            Self::Err => "an operation that returned a definite error had no effect",
            Self::Rev => {
                "revisions and sequence numbers never decrease, each belongs to one write, and all nodes agree on them"
            }
            Self::Watch => {
                "a watch delivers every change from its start revision on, once and in order, and reports no progress \
                 beyond the events that it has delivered"
            }
            Self::RolRestart => {
                "nodes exit only because of an injected fault, and a killed node serves requests again after its \
                 restart"
            }
            Self::RolGate => {
                "a node without the encryption flag, a KEK or a sidecar path rejects key changes with the expected \
                 error and changes nothing"
            }
            Self::RolInert => {
                "a cluster that runs release 6a never commits a key change, regardless of its flags"
            }
            Self::RolHalt => {
                "a node that cannot apply a key change halts at that log index, and halts again on every restart \
                 with the same release"
            }
            Self::RolRecover => {
                "a halted node catches up and serves requests after it restarts with a release and flags that support \
                 the key change"
            }
            Self::RolCapable => {
                "a request to enable encryption is rejected with the expected error, and changes nothing, if any \
                 member is unreachable or not capable of encryption"
            }
            Self::RolRefuse => {
                "a node refuses to start if and only if a startup guard applies, reports the expected error, and \
                 changes no data that it reads on a later start"
            }
            Self::RolBarrier => {
                "enabling Raft log encryption preserves accepted writes, leaves no trace of rejected writes, and \
                 always finishes"
            }
            Self::RolIdempotent => {
                "repeating a key change leaves a single set of keys and loses nothing"
            }
            Self::RolStartupRotate => {
                "rotate-on-startup rotates the key at most once per period of leadership, and never prevents a \
                 node from starting"
            }
            Self::RolMember => {
                "a joining node is rejected if it is unregistered or not capable of encryption, and a capable node \
                 can join"
            }
            Self::RolDowngrade => {
                "once data is encrypted, a node refuses to start without the encryption flag (other unsafe downgrades \
                 are reported, but may have any outcome)"
            }
            Self::Conv => {
                "at the end of the run, all replicas have the same state up to the log index that they have applied"
            }
            Self::EncPlain => {
                "no value written after encryption was enabled appears in plaintext in any file that should be \
                 encrypted"
            }
            Self::EncNonce => {
                "no key and nonce pair encrypts two different messages, across all nodes and all inspected disk \
                 copies"
            }
            Self::EncNonceForm => {
                "every nonce consists of the writer's ID, a persisted epoch and a counter"
            }
            Self::EncOpen => {
                "every envelope decrypts with the key that it names and the associated data of its location"
            }
            Self::EncBoundary => {
                "log entries are encrypted if and only if they follow the index at which log encryption was enabled, \
                 and all nodes agree on that index"
            }
            Self::EncAgree => {
                "sidecars with the same applied index have the same contents, regardless of when they were copied"
            }
            Self::EncSidecarDurable => {
                "a key change is written to a sidecar before it is acknowledged, and a sidecar is never partially \
                 written"
            }
            Self::EncKeysSecret => "no plaintext key appears in any file, log or response",
            Self::EncOrder => {
                "keys are created before they are used, and a second bootstrap never replaces them"
            }
            Self::EncSidecarMono => "the state recorded in a sidecar never regresses",
            Self::EncEpoch => {
                "each process encrypts with a higher epoch than all earlier processes of its node, and registers \
                 that epoch"
            }
            Self::EncRegistry => {
                "every member that encrypts has a row in the writer registry, each row belongs to one writer, and \
                 registered epochs only increase"
            }
            Self::EncRotate => {
                "everything that a node writes after a key rotation is encrypted with the new key"
            }
            Self::EncRetire => "no key is dropped while data is still encrypted with it",
            Self::EncOneWay => "an encryption phase is never disabled after it was enabled",
            Self::RetGone => {
                "after a key is retired, no file of any member contains data that is encrypted with it"
            }
            Self::RetRead => {
                "after a key is retired, every stored row can still be decrypted with the remaining keys"
            }
            Self::RetRefuse => {
                "a request to retire a key is rejected if the key is active or unknown, or if a member is unreachable"
            }
            Self::RetId => "a retired key never reappears in a sidecar",
            Self::RwrNew => "a rewrap re-encrypts every key with the current version of the KEK",
            Self::RwrSame => "a rewrap loses no key and changes no key",
            Self::RwrReplay => {
                "every node can still restart after the old versions of the KEK are destroyed"
            }
            Self::RwtSame => "the rewrite job changes no value, version or expiry",
            Self::KmsStart => {
                "a node that cannot use the KMS at startup refuses to start with a KMS error, and changes nothing"
            }
            Self::KmsRun => "a running node survives a KMS outage",
            Self::SelfHistory => "the history that keyquake recorded is complete and well-formed",
            Self::SelfNonempty => {
                "enough operations succeeded and the planned faults took effect, so the verdict is meaningful"
            }
        }
    }
}

/// Returns the description of the invariant with this ID, if this version defines it.
pub fn meaning(id: &str) -> Option<&'static str> {
    Invariant::parse(id).map(Invariant::meaning)
}

/// Returns the short name of the invariant with this ID, if this version defines it.
pub fn name(id: &str) -> Option<&'static str> {
    Invariant::parse(id).map(Invariant::name)
}

/// Returns an ID followed by its short name: "LIN (Linearizability)". An unknown ID is returned unchanged.
pub fn label(id: &str) -> String {
    name(id).map_or_else(|| id.to_owned(), |name| format!("{id} ({name})"))
}

/// Adds the short name to a text that starts with an invariant ID: "LIN (Linearizability) stale-read". Any other text
/// is returned unchanged.
pub fn label_leading(text: &str) -> String {
    let (id, rest) = text.split_at(text.find([' ', ':']).unwrap_or(text.len()));
    label(id) + rest
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{Invariant, label, label_leading, name};

    #[test]
    fn names_are_short_and_unique() {
        let mut seen = BTreeSet::new();
        for invariant in Invariant::ALL {
            let words = invariant.name().split_whitespace().count();
            assert!((1..=4).contains(&words), "{invariant}");
            assert!(seen.insert(invariant.name()), "{invariant}");
        }
    }

    #[test]
    fn looks_up_names_by_id() {
        assert_eq!(name("ROL-GATE"), Some("Encryption gate"));
        assert_eq!(name("set-full"), None);
        assert_eq!(label("LIN"), "LIN (Linearizability)");
        assert_eq!(label("set-full"), "set-full");
        assert_eq!(label_leading("DUR: lost"), "DUR (Durability): lost");
        assert_eq!(label_leading("no leader"), "no leader");
    }
}
