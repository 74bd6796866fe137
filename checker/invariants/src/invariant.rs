//! The ID and the meaning of each invariant.

use crate::names::named_enum;

named_enum! {
    /// A property that a run must satisfy. The variants are in the order of reports; their IDs never change.
    Invariant {
        Lin = "LIN",
        Sser = "SSER",
        Obj = "OBJ",
        GroupAtomic = "GROUP-ATOMIC",
        GroupOrder = "GROUP-ORDER",
        Dur = "DUR",
        Avail = "AVAIL",
        Err = "ERR",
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
        SelfHistory = "SELF-HISTORY",
        SelfNonempty = "SELF-NONEMPTY",
    }
}

impl Invariant {
    /// The invariants of registers and lists. One defect can violate any of them first.
    pub const OF_CLIENTS: [Self; 4] = [Self::Lin, Self::Sser, Self::Dur, Self::Err];
    /// The invariants that check the run itself and not the store.
    pub const OF_SUITE: [Self; 2] = [Self::SelfHistory, Self::SelfNonempty];

    /// Returns a one-line description of the property.
    pub const fn meaning(self) -> &'static str {
        match self {
            Self::Lin => {
                "every register behaves as if its operations ran one at a time, in real-time order"
            }
            Self::Sser => {
                "list-append transactions behave as if they ran one at a time, in real-time order"
            }
            Self::Obj => {
                "counters, collections, expiring strings, queues, accounts and groups of registers behave as if their \
                 operations ran one at a time, in real-time order"
            }
            Self::GroupAtomic => {
                "a transaction over several Raft groups takes effect in all or in none, and no other one sees a part \
                 of it"
            }
            Self::GroupOrder => "the transactions of all Raft groups have one order, in real time",
            Self::Dur => "every acknowledged write is still there after all faults are healed",
            Self::Avail => {
                "once a fault is healed, operations succeed again within the recovery bound, and as fast as before"
            }
            Self::Err => "an operation answered with a definite error took no effect",
            Self::RolRestart => {
                "nodes stay up unless a fault ends them, and a killed node serves again after its restart"
            }
            Self::RolGate => {
                "a change of keys on a node that lacks flag, KEK or sidecar path is refused by name, and nothing is \
                 changed"
            }
            Self::RolInert => "no flag makes a cluster of 6a nodes commit a change of keys",
            Self::RolHalt => {
                "a node that can't apply a change of keys halts at its index, and again on every start of the same \
                 release"
            }
            Self::RolRecover => {
                "a halted node, started on a release and with flags that can, catches up and serves"
            }
            Self::RolCapable => {
                "a cutover with a member that is not capable or can't be asked is refused by name, and nothing is \
                 changed"
            }
            Self::RolRefuse => {
                "a startup guard trips exactly on its trigger, with its name, and changes nothing that a later start \
                 reads"
            }
            Self::RolBarrier => {
                "during the raft cutover accepted writes are kept, refused ones leave nothing, and it always ends"
            }
            Self::RolIdempotent => {
                "a change of keys that is repeated leaves one set of keys and loses nothing"
            }
            Self::RolStartupRotate => {
                "rotate-on-startup rotates at most once for each leadership, and never keeps a node from starting"
            }
            Self::RolMember => {
                "a newcomer that is not capable or not registered is refused, and a capable one joins"
            }
            Self::RolDowngrade => "an unsafe downgrade is refused by the store or reported here",
            Self::Conv => {
                "all replicas have the same state at the end, as far as they have applied the log"
            }
            Self::EncPlain => {
                "no value written after a cutover stands in the clear where it reaches, in any byte of any file"
            }
            Self::EncNonce => {
                "no key and nonce seal two different things, on all nodes and at all times that were looked at"
            }
            Self::EncNonceForm => {
                "every nonce is of its writer's id, an epoch that was persisted, and a count"
            }
            Self::EncOpen => {
                "every envelope opens with the key that it names and the binding of its place"
            }
            Self::EncBoundary => {
                "entries of the log are envelopes above the cutover and only there, and all agree on it"
            }
            Self::EncAgree => "sidecars of the same applied index say the same, whenever that was",
            Self::EncSidecarDurable => {
                "an acknowledged change of keys is in a sidecar by then, and a sidecar is always whole"
            }
            Self::EncKeysSecret => "no bare key stands in any file, log or answer",
            Self::EncOrder => {
                "keys come before what is done with them, and a second bootstrap never replaces them"
            }
            Self::EncSidecarMono => "what a sidecar says never goes back",
            Self::EncEpoch => {
                "a process seals under an epoch above those of earlier ones, and registers it"
            }
            Self::EncRegistry => {
                "the registry has one writer per row, of every member that seals, and its epochs only grow"
            }
            Self::EncRotate => "what a node writes after a rotation is sealed under the new key",
            Self::EncRetire => "no key is dropped while something is sealed under it",
            Self::EncOneWay => "once on, no phase goes off again",
            Self::SelfHistory => "the suite's own record is whole and well-formed",
            Self::SelfNonempty => {
                "enough operations succeeded and the planned faults took effect, so a verdict means something"
            }
        }
    }
}

/// Returns the description of the invariant with this ID, if this version defines it.
pub fn meaning(id: &str) -> Option<&'static str> {
    Invariant::parse(id).map(Invariant::meaning)
}
