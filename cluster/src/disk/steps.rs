//! Observes a node's file operations (steps). The node's process can be blocked at a step, so that it can be killed
//! at exactly that point.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use forgetful_disk::{Action, DiskResponse, Place, Watcher};
use procfs::FromRead;
use procfs::process::Status;
use tokio::sync::oneshot;

use super::failure::Failures;
use super::pattern::ends_with;

/// The maximum time that a process stays blocked at a file operation.
const HELD_MAX: Duration = Duration::from_secs(10);
/// How often to check whether a blocked process has a fatal signal pending.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileEvent {
    /// A file or directory was created.
    Created,
    /// A file or directory was renamed. The step contains the new path.
    Renamed,
    Removed,
    /// A write that spans several pages is about to be synced, so a power loss can tear it. This event does not change
    /// the disk. It is not recorded, and matches only a pattern that names it.
    Tearable,
    /// A file's data was synced.
    Synced,
    /// A directory was synced.
    DirSynced,
}

impl FileEvent {
    /// Every event, with its name in plans.
    pub const ALL: [(FileEvent, &'static str); 6] = [
        (Self::Created, "created"),
        (Self::Renamed, "renamed"),
        (Self::Removed, "removed"),
        (Self::Tearable, "tearable"),
        (Self::Synced, "synced"),
        (Self::DirSynced, "folder-synced"),
    ];

    fn of(action: Action) -> Option<Self> {
        Some(match action {
            Action::Make => Self::Created,
            Action::Rename => Self::Renamed,
            Action::Remove => Self::Removed,
            Action::Sync => Self::Synced,
            Action::SyncFolder => Self::DirSynced,
            Action::Read(_) | Action::Write(_) | Action::Resize | Action::Reserve => return None,
        })
    }
}

impl fmt::Display for FileEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = Self::ALL.iter().find(|(event, _)| event == self);
        f.write_str(name.map_or("", |(_, name)| name))
    }
}

impl FromStr for FileEvent {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.iter().find(|(_, known)| *known == text);
        found.map(|(event, _)| *event).ok_or_else(|| {
            let all = Self::ALL.map(|(_, text)| text).join(", ");
            format!("unknown file event `{text}`; expected one of {all}")
        })
    }
}

/// Selects the file operation (step) at which a process is blocked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepPattern {
    /// A suffix pattern for the path of the file. `*` matches any characters.
    pub file: String,
    /// The event to match, or `None` for any event.
    pub event: Option<FileEvent>,
    /// Whether to block the process just before the next directory sync instead of immediately after the step.
    pub before_folder_sync: bool,
    /// Which matching step to block at, counting from 1.
    pub number: u32,
}

impl StepPattern {
    /// Returns whether a step matches, ignoring `number`.
    pub fn fits(&self, step: &DiskStep) -> bool {
        self.event.is_none_or(|event| event == step.event)
            && ends_with(&step.file.to_string_lossy(), &self.file)
    }
}

impl fmt::Display for StepPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.number > 1 {
            write!(f, "step {} on ", self.number)?;
        }
        write!(f, "{}", self.file)?;
        match self.event {
            Some(event) => write!(f, " {event}")?,
            None => f.write_str(" changed")?,
        }
        f.write_str(if self.before_folder_sync {
            ", before its directory was synced"
        } else {
            ""
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskStep {
    pub event: FileEvent,
    /// The path of the file, relative to the root of the node's disk.
    pub file: PathBuf,
}

impl fmt::Display for DiskStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.file.display(), self.event)
    }
}

/// Observes the file operations on one disk and injects failures into them.
#[derive(Default)]
pub(super) struct DiskSteps {
    pub(super) failures: Failures,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The file operations that have been observed since the first [`StepPattern`] was set.
    done: Option<Vec<(Instant, DiskStep)>>,
    wanted: Option<AwaitedStep>,
    /// The number of steps that have been awaited. Each one replaces the one before it.
    generation: u64,
}

struct AwaitedStep {
    pattern: StepPattern,
    left: u32,
    reached: Option<oneshot::Sender<DiskStep>>,
    /// When the process reached the step. While this is set, all operations on the disk are blocked.
    held_since: Option<Instant>,
    /// Returns the ID of the process to block.
    pid: Box<dyn Fn() -> Option<u32> + Send>,
}

impl DiskSteps {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks the current file operation while the process is at the breakpoint, but returns early if the process is
    /// about to be stopped or killed. Returns `true` if the process is being killed, in which case it must not change
    /// the disk any more.
    fn wait(&self, mut state: MutexGuard<'_, State>) -> bool {
        loop {
            let Some(wanted) = &state.wanted else {
                return false;
            };
            let Some(since) = wanted.held_since else {
                return false;
            };
            let pid = (wanted.pid)();
            if is_terminating(pid) {
                return has_pending_signal(pid, &[libc::SIGKILL]);
            }
            if since.elapsed() > HELD_MAX {
                state.wanted = None;
                return false;
            }
            let waited = self.changed.wait_timeout(state, CHECK_INTERVAL);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl AwaitedStep {
    /// Counts a step if it matches, and blocks the process if it is the awaited one.
    fn observe(&mut self, step: DiskStep) {
        if self.left > 0 && self.pattern.fits(&step) {
            self.left -= 1;
            if self.left == 0 && !self.pattern.before_folder_sync {
                self.hold(step);
            }
        }
    }

    fn hold(&mut self, step: DiskStep) {
        self.held_since = Some(Instant::now());
        if let Some(reached) = self.reached.take() {
            let _ = reached.send(step);
        }
    }
}

impl Watcher for DiskSteps {
    fn before(&self, action: Action, location: &Place<'_>) -> DiskResponse {
        if matches!(action, Action::Read(_)) {
            return self.failures.respond(action, location);
        }
        let mut state = self.lock();
        if let Some(wanted) = &mut state.wanted
            && action == Action::SyncFolder
            && wanted.pattern.before_folder_sync
            && wanted.left == 0
            && wanted.held_since.is_none()
        {
            wanted.hold(DiskStep {
                event: FileEvent::DirSynced,
                file: location.path(),
            });
        }
        if let Some(wanted) = &mut state.wanted
            && action == Action::Sync
            && wanted.pattern.event == Some(FileEvent::Tearable)
            && location.prepare_tear()
        {
            wanted.observe(DiskStep {
                event: FileEvent::Tearable,
                file: location.path(),
            });
        }
        if !self.wait(state) {
            self.failures.respond(action, location)
        } else if action == Action::Sync {
            // A failed sync would drop the dirty pages, which a kill does not. The process never sees the result.
            DiskResponse::Lie
        } else {
            DiskResponse::Fail(libc::EIO)
        }
    }

    fn after(&self, action: Action, location: &Place<'_>) {
        let Some(event) = FileEvent::of(action) else {
            return;
        };
        let mut state = self.lock();
        if state.done.is_none() && state.wanted.is_none() {
            return;
        }
        let step = DiskStep {
            event,
            file: location.path(),
        };
        if let Some(done) = &mut state.done {
            done.push((Instant::now(), step.clone()));
        }
        if let Some(wanted) = &mut state.wanted {
            wanted.observe(step);
        }
        self.wait(state);
    }
}

/// A breakpoint on the file operation that a [`StepPattern`] selects. Once the process reaches it, the process stays
/// blocked until this value is dropped or the process is killed.
pub struct HeldStep {
    steps: Arc<DiskSteps>,
    reached: oneshot::Receiver<DiskStep>,
    generation: u64,
}

impl HeldStep {
    /// Sets a breakpoint on the operation that matches `pattern`. `pid` returns the ID of the process to block.
    pub(super) fn new(
        steps: Arc<DiskSteps>,
        pattern: StepPattern,
        pid: impl Fn() -> Option<u32> + Send + 'static,
    ) -> Self {
        let (reached, receiver) = oneshot::channel();
        let mut state = steps.lock();
        state.done.get_or_insert_default();
        state.wanted = Some(AwaitedStep {
            left: pattern.number.max(1),
            pattern,
            reached: Some(reached),
            held_since: None,
            pid: Box::new(pid),
        });
        state.generation += 1;
        let generation = state.generation;
        drop(state);
        Self {
            generation,
            steps,
            reached: receiver,
        }
    }

    /// Waits until the process is blocked. Returns `None` if another pattern has replaced this one.
    pub async fn reached(&mut self) -> Option<DiskStep> {
        (&mut self.reached).await.ok()
    }
}

impl Drop for HeldStep {
    fn drop(&mut self) {
        let mut state = self.steps.lock();
        if state.generation == self.generation {
            state.wanted = None;
        }
        self.steps.changed.notify_all();
    }
}

/// Returns the file operations on a disk since the first [`StepPattern`] was set.
pub(super) fn done(steps: &DiskSteps) -> Vec<(Instant, DiskStep)> {
    steps.lock().done.clone().unwrap_or_default()
}

/// Returns whether a process has SIGKILL or SIGSTOP pending, or has exited.
pub(super) fn is_terminating(pid: Option<u32>) -> bool {
    has_pending_signal(pid, &[libc::SIGKILL, libc::SIGSTOP])
}

/// Returns whether a process has one of these signals pending, or has exited.
fn has_pending_signal(pid: Option<u32>, signals: &[i32]) -> bool {
    let wanted = signals
        .iter()
        .fold(0, |all, signal| all | 1 << (signal - 1));
    let status = pid.and_then(|pid| Status::from_file(format!("/proc/{pid}/status")).ok());
    status.is_none_or(|status| {
        (status.sigpnd | status.shdpnd) & wanted != 0 || status.state.starts_with(['Z', 'X'])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_step_does_not_cancel_its_successor() {
        let steps = Arc::new(DiskSteps::default());
        let hold = || {
            HeldStep::new(
                steps.clone(),
                StepPattern {
                    file: "*".to_owned(),
                    event: None,
                    number: 1,
                    before_folder_sync: false,
                },
                || None,
            )
        };
        let (first, second) = (hold(), hold());
        drop(first);
        assert!(steps.lock().wanted.is_some());
        drop(second);
        assert!(steps.lock().wanted.is_none());
    }
}
