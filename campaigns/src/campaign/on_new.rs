//! Runs the campaign file's `on-new` command on a separate thread, so that it does not delay trials.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::sync::mpsc::{self, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use keyquake_cluster::journal::{Journal, NODE_VARIABLE, RUN_VARIABLE, Undo};
use keyquake_runner::{journal_dir, with_causes};
use keyquake_trials::progress::print_timestamped;
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;

/// The timeout for the command.
const LIMIT: Duration = Duration::from_secs(60);
/// How often to check whether the command has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The name under which the command is recorded in the heal journal, which lists the resources to clean up if keyquake
/// is killed.
const NAME: &str = "on-new";

/// The information about a new finding that is passed to the command.
pub struct NewFinding {
    pub id: String,
    /// The violated invariant, the anomaly and the explanation.
    pub sentence: String,
    /// The directory of the run that shows the finding.
    pub run: PathBuf,
    /// The bug report, as Markdown.
    pub report: String,
}

/// Runs the command for one finding at a time.
pub struct OnNew {
    findings: Sender<NewFinding>,
    worker: JoinHandle<()>,
}

struct Hook {
    command: String,
    /// The directory of the campaign file.
    dir: PathBuf,
    /// The directory for temporary files and for the journal that records the command's processes for cleanup.
    work: PathBuf,
}

impl OnNew {
    /// Starts the worker thread. `dir` contains the campaign file, and `work` is the directory of the running trials.
    pub fn start(command: &str, dir: &Path, work: &Path) -> OnNew {
        let hook = Hook {
            command: command.to_owned(),
            dir: dir.to_owned(),
            work: work.to_owned(),
        };
        let (findings, inbox) = mpsc::channel::<NewFinding>();
        let worker = thread::spawn(move || {
            for finding in inbox {
                if let Err(error) = hook.run(&finding) {
                    let (id, error) = (&finding.id, with_causes(&error));
                    print_timestamped(format_args!(
                        "warning: the `on-new` command `{}` failed for finding {id}: {error}",
                        hook.command
                    ));
                }
            }
        });
        OnNew { findings, worker }
    }

    pub fn notify(&self, finding: NewFinding) {
        // Sending cannot fail, because the worker exits only when this channel is closed.
        let _ = self.findings.send(finding);
    }

    /// Waits until the command has run for all findings.
    pub fn end(self) {
        drop(self.findings);
        let _ = self.worker.join();
    }
}

impl Hook {
    /// Runs the command, and then kills any processes that it left running.
    fn run(&self, finding: &NewFinding) -> anyhow::Result<()> {
        let journal = Journal::open(&journal_dir(&self.work), NAME)?;
        let undo = journal.record(Undo::Process {
            node: NAME.to_owned(),
        })?;
        let result = self.run_marked(finding, &journal);
        let left = journal
            .kill(NAME)
            .context("failed to list the command's processes")?;
        if !left.is_empty() {
            bail!("the command left processes running: {}", left.join(", "));
        }
        journal.done(undo)?;
        journal.finish()?;
        result
    }

    fn run_marked(&self, finding: &NewFinding, journal: &Journal) -> anyhow::Result<()> {
        let (report, output) = (self.work.join("on-new.md"), self.work.join("on-new.log"));
        fs::write(&report, &finding.report)
            .with_context(|| format!("failed to write {}", report.display()))?;
        let log = File::create(&output)
            .with_context(|| format!("failed to write {}", output.display()))?;
        let mut command = Command::new("sh");
        command
            .args(["-c", &self.command])
            .current_dir(&self.dir)
            .env(RUN_VARIABLE, journal.marker())
            .env(NODE_VARIABLE, NAME)
            .env("KEYQUAKE_FINDING", &finding.id)
            .env("KEYQUAKE_SENTENCE", &finding.sentence)
            .env("KEYQUAKE_FOLDER", &finding.run)
            .stdin(File::open(&report).context("failed to read the bug report")?)
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0);
        // SAFETY: the closure only makes a system call. It does not allocate or take locks.
        unsafe { command.pre_exec(|| Ok(set_pdeathsig(Signal::SIGKILL)?)) };
        let mut child = command.spawn().context("failed to start a shell")?;
        let Some(status) = wait(&mut child)? else {
            journal.kill(NAME)?;
            child.wait()?;
            bail!("timed out after {} s", LIMIT.as_secs());
        };
        if !status.success() {
            let captured = fs::read(&output).unwrap_or_default();
            let captured = String::from_utf8_lossy(&captured);
            let last = captured.lines().last().unwrap_or("no output");
            bail!("{status}: {last}");
        }
        Ok(())
    }
}

/// Waits for the child to exit. Returns `None` on timeout.
fn wait(child: &mut Child) -> io::Result<Option<ExitStatus>> {
    let until = Instant::now() + LIMIT;
    while Instant::now() < until {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(None)
}
