//! Decides which outcomes of operator steps exercise their invariant.
//!
//! The rollout model assigns every step to an invariant, so that an unexpected outcome can be reported. Most allowed
//! outcomes prove nothing about that invariant. For example, an accepted bootstrap does not show that a node without a
//! KEK would have rejected it.

use keyquake_invariants::Invariant;
use keyquake_record::StepOutcome;
use keyquake_rollout::Outcome;

/// Returns whether an allowed outcome is evidence for its invariant. `earlier` holds all previous outcomes of the run.
pub(crate) fn exercises(outcome: &StepOutcome, earlier: &[StepOutcome]) -> bool {
    use Invariant as I;
    let (Some(expected), Some(observed)) = (&outcome.expected, &outcome.observed) else {
        return false;
    };
    if expected.contains(&Outcome::Any) {
        return false;
    }
    let is_success = |one: &Outcome| matches!(one, Outcome::Accepted | Outcome::Serves);
    // Any node may reject a call because it is not the leader, without examining the request.
    let is_rejected = matches!(observed, Outcome::Refused(name)
        if !matches!(name.as_deref(), Some("not-leader" | "leader-not-verified")));
    let is_required_rejection = is_rejected
        && matches!(expected.first(), Some(Outcome::Refused(_)))
        && !expected.iter().any(is_success);
    match Invariant::parse(&outcome.event.invariant) {
        // Without its key, a node of a store file may also stay up and respond with errors.
        Some(I::RolRefuse) if *expected == [Outcome::Refused(None), Outcome::Halts(None)] => true,
        Some(
            I::RolGate
            | I::RolInert
            | I::RolCapable
            | I::RolRefuse
            | I::RolDowngrade
            | I::RetRefuse
            | I::KmsStart,
        ) => is_required_rejection,
        Some(I::RolHalt) => matches!(observed, Outcome::Halts(_)),
        Some(I::RolRecover) => is_success(observed) && is_halted(outcome.event.node, earlier),
        Some(I::RolIdempotent) => is_success(observed) || is_rejected,
        Some(I::RolMember) => is_success(observed) || is_required_rejection,
        // These outcomes are leadership transfers. Only the disk audit sees whether a key was rotated.
        Some(I::RolStartupRotate) => false,
        _ => is_success(observed),
    }
}

/// Returns whether a node has halted, by itself or with the whole cluster, and has not served since.
fn is_halted(node: Option<u16>, outcomes: &[StepOutcome]) -> bool {
    let last = outcomes
        .iter()
        .filter(|one| one.event.node.is_none() || one.event.node == node)
        .filter_map(|one| one.observed.as_ref())
        .rfind(|one| matches!(one, Outcome::Halts(_) | Outcome::Serves));
    matches!(last, Some(Outcome::Halts(_)))
}

/// Returns the reason for the verdict on an invariant that no outcome exercised.
pub(crate) fn missing_subject(id: &str) -> &'static str {
    use Invariant as I;
    match Invariant::parse(id) {
        Some(I::RolGate) => "No leader had to reject a key change",
        Some(I::RolInert) => "No key change reached a cluster on release 6a",
        Some(I::RolCapable) => {
            "No request had to be rejected because of an unreachable or incapable member"
        }
        Some(I::RolRefuse) => "No startup guard had to stop a node",
        Some(I::RolDowngrade) => "No downgrade had to be refused",
        Some(I::RetRefuse) => "No retirement had to be rejected",
        Some(I::KmsStart) => "No node had to start without the KMS",
        Some(I::RolHalt) => "No node halted",
        Some(I::RolRecover) => "No halted node rejoined the cluster",
        Some(I::RolBarrier) => "No step was seen to enable Raft log encryption",
        Some(I::RolIdempotent) => "No leader responded to a repeated key change",
        Some(I::RolMember) => "No membership change was accepted or had to be rejected",
        Some(I::RolStartupRotate) => "No key was seen to rotate on startup",
        _ => "No step had an outcome that tests this invariant",
    }
}
