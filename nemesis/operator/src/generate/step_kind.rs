//! The kinds of steps and their weights. The weights steer a cluster towards creating keys, enabling the encryption
//! phases and upgrading, while mixing in steps that must be rejected.

use keyquake_rollout::{Call, MemberChange, Model, Outcome, Send, Setup, Step, Tamper};

use super::predict::{PredictedResult, all_up, has_rotator};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A node that is down is restarted successfully.
    Repair,
    /// A node that is down is started, and must refuse to start or halt.
    RefusedStart,
    /// All members are upgraded.
    RollAll,
    /// All members are downgraded, and upgraded again after a key rotation.
    RollBack,
    /// One node is started on a later release.
    Upgrade,
    /// One node is started on an earlier release.
    Downgrade,
    /// One node is restarted with the same release and flags.
    Restart,
    /// One node is restarted successfully with different flags.
    Flags,
    /// One node is restarted with `rotate-on-startup`, in a cluster that has keys.
    RotateOnStartup,
    /// One node is restarted with flags that it must reject.
    RefusedFlags,
    /// One node is restarted with tampered files, and must refuse to start.
    TamperedFiles,
    /// One node is restarted with an older copy of its sidecar.
    OlderSidecar,
    /// One node is restarted with a different cutover index in its sidecar.
    OtherCutover,
    /// The disk of one node is saved.
    Save,
    /// Leadership is transferred.
    Transfer,
    /// Keys are created, or an encryption phase is enabled.
    Progress,
    /// Keys are created, and a member that cannot use them halts.
    Halt,
    /// A key is rotated.
    Rotation,
    /// A call that is accepted but changes no key, such as a repeated cutover.
    RepeatedCall,
    /// The most recent request for a call is resent.
    LateCall,
    /// A call or a joining node must be rejected.
    Refused,
    /// A spare is added.
    Join,
    /// A learner is promoted to a voter.
    Promote,
    /// A spare that was added earlier is removed.
    Leave,
    /// A member is replaced.
    Replace,
}

/// The relative weight of each kind when choosing among the kinds that are currently possible.
pub(super) const WEIGHTS: [(Kind, u64); 25] = [
    (Kind::Repair, 40),
    (Kind::RefusedStart, 5),
    (Kind::RollAll, 12),
    (Kind::RollBack, 12),
    (Kind::Upgrade, 6),
    (Kind::Downgrade, 2),
    (Kind::Restart, 2),
    (Kind::Flags, 3),
    (Kind::RotateOnStartup, 20),
    (Kind::RefusedFlags, 14),
    (Kind::TamperedFiles, 12),
    (Kind::OlderSidecar, 30),
    (Kind::OtherCutover, 40),
    (Kind::Save, 8),
    (Kind::Transfer, 3),
    (Kind::Progress, 30),
    (Kind::Halt, 60),
    (Kind::Rotation, 14),
    (Kind::RepeatedCall, 5),
    (Kind::LateCall, 10),
    (Kind::Refused, 10),
    (Kind::Join, 16),
    (Kind::Promote, 12),
    (Kind::Leave, 4),
    (Kind::Replace, 2),
];

impl Kind {
    pub(super) fn weight(self) -> u64 {
        let entry = WEIGHTS.iter().find(|(kind, _)| *kind == self);
        entry.map_or(0, |(_, weight)| *weight)
    }
}

/// The kinds that are allowed while a fault keeps a node down or isolated.
pub(super) const DURING_FAULT: [Kind; 8] = [
    Kind::Progress,
    Kind::Rotation,
    Kind::RepeatedCall,
    Kind::LateCall,
    Kind::Refused,
    Kind::Upgrade,
    Kind::Restart,
    Kind::Flags,
];

/// Returns the kind of a step, given its predicted result, or `None` if schedules never include such a step. The
/// initial members (the first `born` nodes) are never removed, because clients connect to them.
pub(super) fn kind(model: &Model, step: &Step, end: PredictedResult, born: u16) -> Option<Kind> {
    Some(match step {
        Step::Start {
            node,
            setup,
            tampers,
            ..
        } => {
            let before = model.setup(*node)?;
            match (model.is_up(*node), end) {
                (false, PredictedResult::Done) => Kind::Repair,
                (false, PredictedResult::Refused) => Kind::RefusedStart,
                (true, PredictedResult::Refused) if tampers.is_empty() => Kind::RefusedFlags,
                (true, PredictedResult::Refused) if tampers.contains(&Tamper::SidecarOlder) => {
                    Kind::OlderSidecar
                }
                (true, PredictedResult::Refused) if tampers.contains(&Tamper::SidecarCutover) => {
                    Kind::OtherCutover
                }
                (true, PredictedResult::Refused) => Kind::TamperedFiles,
                (true, PredictedResult::Done) if !tampers.is_empty() => return None,
                (true, PredictedResult::Done) if setup.release > before.release => Kind::Upgrade,
                (true, PredictedResult::Done) if setup.release < before.release => Kind::Downgrade,
                (true, PredictedResult::Done) if *setup == before => Kind::Restart,
                (true, PredictedResult::Done) if adds_first_rotator(model, setup) => {
                    Kind::RotateOnStartup
                }
                (true, PredictedResult::Done) => Kind::Flags,
            }
        }
        Step::Save { .. } | Step::Copy { .. } => Kind::Save,
        Step::Transfer { .. } => Kind::Transfer,
        Step::Call { call, send, .. } => call_kind(model, step, (*call, *send), end)?,
        Step::Member { change, node, .. } => match (change, end) {
            _ if !all_up(model) => return None,
            (MemberChange::Remove, _) if *node < born => return None,
            (_, PredictedResult::Refused) => Kind::Refused,
            (MemberChange::AddLearner | MemberChange::AddVoter, _) => Kind::Join,
            (MemberChange::Promote, _) => Kind::Promote,
            (MemberChange::Remove, _) => Kind::Leave,
            (MemberChange::Replace, _) => Kind::Replace,
        },
        Step::Down { .. } => return None,
    })
}

/// Checks whether a start enables `rotate-on-startup` in a cluster that has keys, and no member with that flag.
fn adds_first_rotator(model: &Model, setup: &Setup) -> bool {
    setup.rotate_on_startup && model.is_bootstrapped() && !has_rotator(model)
}

fn call_kind(
    model: &Model,
    step: &Step,
    (call, send): (Call, Send),
    end: PredictedResult,
) -> Option<Kind> {
    let done = match call {
        Call::EnableStorageEnvelope => model.storage_cutover(),
        Call::EnableRaftEnvelope => model.raft_cutover(),
        Call::Bootstrap | Call::RotateStorage | Call::RotateRaft => false,
        Call::RegisterWriter | Call::Resync => true,
        // Generate these calls only if they must be rejected. They succeed only in a particular order, which the
        // `lifecycle` module produces.
        Call::RewrapDeks | Call::Rewrite | Call::RetireDek | Call::RetireRaftDek => {
            return (end == PredictedResult::Refused && send == Send::Once)
                .then_some(Kind::Refused);
        }
    };
    // Skip this call until the cluster has keys. Under the rollout rules it would bootstrap the cluster implicitly, but
    // the request does not contain the keys that a bootstrap needs.
    if call == Call::EnableStorageEnvelope
        && end == PredictedResult::Done
        && !model.is_bootstrapped()
    {
        return None;
    }
    let rotation = matches!(call, Call::RotateStorage | Call::RotateRaft);
    if call == Call::Bootstrap && end == PredictedResult::Done {
        let known = model.is_bootstrapped();
        return match (model.may_be_bootstrapped(), send) {
            // If the response to a bootstrap was lost, resend the same request. A request with new keys could bootstrap
            // the cluster twice.
            (true, Send::Late) if !known => Some(Kind::Progress),
            (false, Send::Once) if halts_members(model, step) => Some(Kind::Halt),
            (false, Send::Once | Send::Twice) => Some(Kind::Progress),
            _ => None,
        };
    }
    Some(match end {
        // A store that accepts a second bootstrap may halt permanently, so that case is left to `last_calls`.
        PredictedResult::Refused if call == Call::Bootstrap && model.may_be_bootstrapped() => {
            return None;
        }
        PredictedResult::Refused => Kind::Refused,
        // Resending an old key or epoch may halt a store permanently, so that case is left to `last_calls`.
        PredictedResult::Done
            if send.is_earlier() && (rotation || call == Call::RegisterWriter) =>
        {
            return None;
        }
        PredictedResult::Done if send.is_earlier() => Kind::LateCall,
        PredictedResult::Done if done => Kind::RepeatedCall,
        PredictedResult::Done if rotation => Kind::Rotation,
        PredictedResult::Done => Kind::Progress,
    })
}

/// Checks whether accepting the step makes members halt.
fn halts_members(model: &Model, step: &Step) -> bool {
    let expected = model.expect(step);
    !expected.consequences(&Outcome::Accepted).members.is_empty()
}
