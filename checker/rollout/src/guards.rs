//! The startup guards. A store may check them in any order, so if several trigger, it may report any of them.

use crate::nodes::full;
use crate::release::Release;
use crate::setup::{KekFile, Setup, SidecarPath};
use crate::world::{Change, Epoch, Sidecar, World};

pub(crate) const SIDECAR_WITHOUT_FLAG: &str = "ErrSidecarPresentWithoutFlag";
pub(crate) const KEK_REQUIRED: &str = "ErrKEKRequiredWithFlag";
pub(crate) const KEK_MISMATCH: &str = "ErrKEKMismatch";
pub(crate) const BEHIND_LOG: &str = "ErrSidecarBehindRaftLog";
pub(crate) const UNSUPPORTED_FILESYSTEM: &str = "ErrUnsupportedFilesystem";
pub(crate) const EXHAUSTED: &str = "ErrLocalEpochExhausted";
pub(crate) const ROLLBACK: &str = "ErrLocalEpochRollback";
pub(crate) const COLLISION: &str = "ErrNodeIDCollision";
pub(crate) const TOO_OLD: &str = "ErrReleaseTooOld";
pub(crate) const DIVERGENCE: &str = "ErrEnvelopeCutoverDivergence";

/// A reason for a node to refuse to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StartRefusal {
    /// The name of the error, or `None` if the rules don't specify one.
    pub name: Option<&'static str>,
    /// Whether the node must refuse to start, with either this error or the error of another guard.
    pub certain: bool,
    pub text: &'static str,
}

/// The reasons that apply or may apply to a start.
#[derive(Debug, Default)]
pub(crate) struct StartRefusals(pub Vec<StartRefusal>);

impl StartRefusals {
    fn must(&mut self, name: &'static str, text: &'static str) {
        self.add(Some(name), true, text);
    }

    fn may(&mut self, name: &'static str, text: &'static str) {
        self.add(Some(name), false, text);
    }

    fn add(&mut self, name: Option<&'static str>, certain: bool, text: &'static str) {
        self.0.push(StartRefusal {
            name,
            certain,
            text,
        });
    }

    /// Returns the first reason that definitely applies.
    pub fn certain(&self) -> Option<&StartRefusal> {
        self.0.iter().find(|refusal| refusal.certain)
    }
}

/// Returns the reasons for which a node with this setup and its current files must or may refuse to start.
pub(crate) fn start_refusals(world: &World, node: u16, setup: &Setup) -> StartRefusals {
    let mut found = StartRefusals::default();
    if setup.release < Release::R6B {
        if setup.enabled || setup.kek != KekFile::Absent || setup.rotate_on_startup {
            found.add(
                None,
                false,
                "the release may not support the encryption flags",
            );
        }
        return found;
    }
    let guarded = setup.release >= Release::R6C;
    kek_file(&mut found, setup, guarded);
    if guarded {
        flags(&mut found, world, node, setup);
        files(&mut found, world, node, setup);
        if is_missing_phase(world, setup.release) {
            found.may(
                TOO_OLD,
                "the release does not support an encryption phase that is already enabled",
            );
        }
    }
    found
}

/// Returns whether an enabled phase requires a release newer than `release`.
pub(crate) fn is_missing_phase(world: &World, release: Release) -> bool {
    (world.storage_phase() && release < Release::R6D)
        || (world.raft_phase() && release < Release::R6E)
}

fn kek_file(found: &mut StartRefusals, setup: &Setup, guarded: bool) {
    match setup.kek {
        KekFile::Missing | KekFile::Wrong | KekFile::GroupReadable => {
            found.add(
                None,
                setup.enabled,
                "--kekFile does not point to a usable KEK",
            );
        }
        KekFile::Foreign if !guarded => {
            found.add(None, false, "the KEK belongs to another cluster");
        }
        KekFile::Own | KekFile::Absent | KekFile::Foreign => {}
    }
}

fn flags(found: &mut StartRefusals, world: &World, node: u16, setup: &Setup) {
    let files = world.files(node);
    if setup.enabled && setup.kek == KekFile::Absent {
        found.must(
            KEK_REQUIRED,
            "--encryption-enabled is set without --kekFile",
        );
    }
    if setup.sidecar == SidecarPath::On && files.sidecar.is_some() && !setup.enabled {
        found.must(
            SIDECAR_WITHOUT_FLAG,
            "a sidecar exists, but --encryption-enabled is not set",
        );
    }
    if setup.sidecar == SidecarPath::Undurable {
        let text = "the sidecar's directory can't be synced";
        found.add(Some(UNSUPPORTED_FILESYSTEM), setup.enabled, text);
    }
    let keys = files.applied > 0;
    if keys && !setup.enabled && world.any_phase() && setup.sidecar != SidecarPath::On {
        let text = "an encryption phase is enabled, but --encryption-enabled is not set";
        found.must(SIDECAR_WITHOUT_FLAG, text);
    }
    if keys && !full(setup) && (setup.sidecar != SidecarPath::On || !setup.enabled) {
        found.may(
            BEHIND_LOG,
            "keys are in use, but the node is not configured to load its sidecar",
        );
        found.may(
            SIDECAR_WITHOUT_FLAG,
            "keys are in use, but --encryption-enabled is not set",
        );
    }
    if setup.enabled && setup.sidecar == SidecarPath::Off {
        found.add(
            None,
            false,
            "--encryption-enabled is set without a sidecar path",
        );
    }
}

/// Adds the refusals for a sidecar that contradicts the disk, the registry or the flags.
///
/// A process that is started with a different sidecar path is treated as having no sidecar. Such a process, or one
/// without the encryption flag, must already refuse to start because of its flags. It may report either that error or
/// one of those added here.
fn files(found: &mut StartRefusals, world: &World, node: u16, setup: &Setup) {
    let files = world.files(node);
    let shown = files.sidecar.as_ref();
    let mut seen = StartRefusals::default();
    match shown.filter(|_| setup.sidecar == SidecarPath::On) {
        None if files.applied > 0 => lost(&mut seen, world, node, files.applied),
        None => {}
        Some(sidecar) => {
            contents(&mut seen, setup, sidecar);
            check_sidecar_lag(&mut seen, world, sidecar, files.applied);
            rollback(&mut seen, world, node, setup, sidecar);
        }
    }
    let alone = setup.sidecar == SidecarPath::On && setup.enabled;
    seen.0
        .iter_mut()
        .for_each(|refusal| refusal.certain &= alone);
    found.0.append(&mut seen.0);
    if !alone {
        return;
    }
    // The guard compares all pairs of members, so it also stops the nodes whose own IDs are unique.
    let is_member = |node| world.members.contains_key(node);
    if world.colliding.iter().any(is_member) && world.bootstrapped() {
        found.may(COLLISION, "two members have the same 16-bit node ID");
    }
}

fn contents(found: &mut StartRefusals, setup: &Setup, sidecar: &Sidecar) {
    if sidecar.corrupt {
        found.add(None, true, "the sidecar can't be read");
    }
    if setup.kek == KekFile::Foreign {
        found.must(
            KEK_MISMATCH,
            "the sidecar's keys can't be decrypted with this KEK",
        );
    }
    if sidecar.epoch == Epoch::Last {
        found.must(EXHAUSTED, "the active key's local epoch is 0xFFFF");
    }
    if sidecar.epoch == Epoch::Carried {
        found.may(
            EXHAUSTED,
            "the previous key's local epoch was 0xFFFF, and the store may carry it over to the new key",
        );
    }
    if sidecar.cutover_off {
        found.must(
            DIVERGENCE,
            "the sidecar and the snapshot disagree on the index at which log encryption was enabled",
        );
    }
}

/// Adds the refusals for a node that has applied encryption entries but has no sidecar.
fn lost(found: &mut StartRefusals, world: &World, node: u16, applied: usize) {
    let gap = world.log.get(..applied).unwrap_or(&world.log);
    found.must(
        BEHIND_LOG,
        "the node has applied key changes, but its sidecar is missing",
    );
    if gap.iter().any(|entry| entry.change == Change::RaftCutover) {
        found.may(
            DIVERGENCE,
            "the sidecar is missing, so the index at which log encryption was enabled is unknown",
        );
    }
    if world.registered(node).possible > 0 {
        found.may(
            ROLLBACK,
            "the sidecar is missing, so the local epoch is unknown",
        );
    }
}

fn check_sidecar_lag(found: &mut StartRefusals, world: &World, sidecar: &Sidecar, applied: usize) {
    let from = sidecar.covers.saturating_sub(usize::from(sidecar.lags));
    let gap = world.log.get(from..applied).unwrap_or_default();
    let sure = world.log.get(sidecar.covers..applied).unwrap_or_default();
    if gap.is_empty() {
        return;
    }
    let certain = sure.iter().any(|entry| entry.certain);
    let text = "the sidecar does not reflect all of the key changes in the Raft log";
    found.add(Some(BEHIND_LOG), certain, text);
    if gap.iter().any(|entry| entry.change == Change::RaftCutover) {
        found.may(
            DIVERGENCE,
            "the sidecar was written before Raft log encryption was enabled",
        );
    }
}

fn rollback(found: &mut StartRefusals, world: &World, node: u16, setup: &Setup, sidecar: &Sidecar) {
    let row = world.registered(node);
    if sidecar.loads < row.possible {
        let certain = sidecar.loads < row.certain && setup.release >= Release::R6D;
        let text = "the sidecar's epoch is lower than the registered epoch";
        found.add(Some(ROLLBACK), certain, text);
    }
}
