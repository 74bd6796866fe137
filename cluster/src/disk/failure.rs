//! Injects I/O errors, fake syncs, delays and bit flips into the files that match a pattern.

use std::fmt;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use forgetful_disk::{Action, DiskResponse, Place};

use super::pattern::ends_with;

/// How often a delayed sync checks whether its process is being killed or the failure has ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    ReadFails,
    WriteFails,
    /// Syncs fail with EIO, and the data is lost unless it is written again.
    SyncFails,
    /// Anything that needs new space fails with ENOSPC. Writes to allocated space succeed.
    NoSpace,
    /// Writes only half of the bytes and reports a short write.
    ShortWrite,
    /// Syncs report success but make nothing durable.
    SyncLies,
    /// Flips one bit in the data that is read. The value determines which bit.
    FlippedBit(u64),
    /// Delays each sync by this duration.
    SlowSync(Duration),
}

impl FailureKind {
    /// Returns how the disk handles an action, or `None` if this failure does not affect it.
    fn respond(self, action: Action, location: &Place<'_>) -> Option<DiskResponse> {
        let is_sync = matches!(action, Action::Sync | Action::SyncFolder);
        match (self, action) {
            (Self::ReadFails, Action::Read(_)) => Some(DiskResponse::Fail(libc::EIO)),
            (Self::WriteFails, Action::Write(_)) => Some(DiskResponse::Fail(libc::EIO)),
            (Self::SyncFails, _) if is_sync => Some(DiskResponse::Fail(libc::EIO)),
            (Self::NoSpace, Action::Make) => Some(DiskResponse::Fail(libc::ENOSPC)),
            (Self::NoSpace, Action::Write(_) | Action::Reserve) if location.needs_space() => {
                Some(DiskResponse::Fail(libc::ENOSPC))
            }
            // A one-byte write cannot be halved.
            (Self::ShortWrite, Action::Write(bytes @ 2..)) => {
                Some(DiskResponse::Shorten(bytes / 2))
            }
            (Self::SyncLies, _) if is_sync => Some(DiskResponse::Lie),
            (Self::FlippedBit(bit), Action::Read(1..)) => Some(DiskResponse::FlipBit(bit)),
            (Self::SlowSync(_), _) if is_sync => Some(DiskResponse::Do),
            _ => None,
        }
    }
}

impl fmt::Display for FailureKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ReadFails => f.write_str("reads that failed"),
            Self::WriteFails => f.write_str("writes that failed"),
            Self::SyncFails => f.write_str("syncs that failed"),
            Self::NoSpace => f.write_str("writes that failed with ENOSPC"),
            Self::ShortWrite => f.write_str("short writes"),
            Self::SyncLies => f.write_str("syncs that falsely reported success"),
            Self::FlippedBit(_) => f.write_str("reads with a flipped bit"),
            Self::SlowSync(delay) => write!(f, "syncs delayed by {} s", delay.as_secs_f64()),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskFailure {
    pub kind: FailureKind,
    /// A suffix pattern for the paths of the affected files. `*` matches any characters.
    pub file: String,
    /// The number of file operations to affect. With `None`, all matching operations are affected until the failure is
    /// cleared.
    pub times: Option<u32>,
}

#[derive(Default)]
pub(super) struct Failures {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    failure: Option<DiskFailure>,
    /// The number of actions that the failure has affected.
    shown: u32,
    is_terminating: Option<Box<dyn Fn() -> bool + Send>>,
}

impl Failures {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Activates a failure. `is_terminating` reports whether the process that uses the disk is being killed.
    pub(super) fn activate(
        &self,
        failure: DiskFailure,
        is_terminating: impl Fn() -> bool + Send + 'static,
    ) {
        *self.lock() = State {
            failure: Some(failure),
            shown: 0,
            is_terminating: Some(Box::new(is_terminating)),
        };
    }

    /// Clears the failure.
    pub(super) fn end(&self) {
        self.lock().failure = None;
        self.changed.notify_all();
    }

    /// Returns the number of actions that the failure has affected, or `None` if no failure is active.
    pub(super) fn shown(&self) -> Option<u32> {
        let state = self.lock();
        state.failure.as_ref().map(|_| state.shown)
    }

    /// Returns how the disk handles an action. Blocks for the delay of a slow sync.
    pub(super) fn respond(&self, action: Action, location: &Place<'_>) -> DiskResponse {
        let mut state = self.lock();
        let Some(failure) = &state.failure else {
            return DiskResponse::Do;
        };
        let Some(response) = failure.kind.respond(action, location) else {
            return DiskResponse::Do;
        };
        let is_over = failure.times.is_some_and(|times| state.shown >= times);
        if is_over || !ends_with(&location.path().to_string_lossy(), &failure.file) {
            return DiskResponse::Do;
        }
        let kind = failure.kind;
        state.shown = state.shown.saturating_add(1);
        if let FailureKind::SlowSync(delay) = kind {
            self.wait(state, delay);
        }
        response
    }

    /// Waits for `delay`, but returns early if the failure is cleared or the process is being killed.
    fn wait(&self, mut state: MutexGuard<'_, State>, delay: Duration) {
        let until = Instant::now() + delay;
        while state.failure.is_some()
            && !state
                .is_terminating
                .as_ref()
                .is_some_and(|is_terminating| is_terminating())
        {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            let waited = self.changed.wait_timeout(state, left.min(CHECK_INTERVAL));
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}
