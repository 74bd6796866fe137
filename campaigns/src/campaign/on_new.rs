//! The command of a campaign file that is run for each new finding, on a thread of its own: trials don't wait for it.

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
use keyquake_trials::progress::say;
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;

/// How long the command may take.
const LIMIT: Duration = Duration::from_secs(60);
/// How often it is looked at.
const LOOK: Duration = Duration::from_millis(50);
/// Its name in the heal journal.
const NAME: &str = "on-new";

/// A new finding as its command is told of it.
pub struct NewFinding {
    pub id: String,
    /// The broken invariant, the anomaly, and what was seen.
    pub sentence: String,
    /// The folder of the run that shows it.
    pub run: PathBuf,
    /// The bug report, as Markdown.
    pub report: String,
}

/// Runs the command for one finding after the other.
pub struct OnNew {
    findings: Sender<NewFinding>,
    worker: JoinHandle<()>,
}

struct Hook {
    command: String,
    /// The folder of the campaign file.
    folder: PathBuf,
    /// A folder for temporary files and the heal journal.
    work: PathBuf,
}

impl OnNew {
    /// `work` is the results folder of running trials.
    pub fn start(command: &str, folder: &Path, work: &Path) -> OnNew {
        let hook = Hook {
            command: command.to_owned(),
            folder: folder.to_owned(),
            work: work.to_owned(),
        };
        let (findings, inbox) = mpsc::channel::<NewFinding>();
        let worker = thread::spawn(move || {
            for finding in inbox {
                if let Err(error) = hook.run(&finding) {
                    let (id, error) = (&finding.id, with_causes(&error));
                    say(format_args!(
                        "warning: `{}` was to tell of {id}: {error}",
                        hook.command
                    ));
                }
            }
        });
        OnNew { findings, worker }
    }

    pub fn tell(&self, finding: NewFinding) {
        // The worker ends only with this channel.
        let _ = self.findings.send(finding);
    }

    /// Waits until all findings are told.
    pub fn end(self) {
        drop(self.findings);
        let _ = self.worker.join();
    }
}

impl Hook {
    /// Runs the command, and ends what it leaves behind.
    fn run(&self, finding: &NewFinding) -> anyhow::Result<()> {
        let journal = Journal::open(&journal_dir(&self.work), NAME)?;
        let undo = journal.record(Undo::Process {
            node: NAME.to_owned(),
        })?;
        let ended = self.run_marked(finding, &journal);
        let left = journal.kill(NAME).context("failed to look for processes")?;
        if !left.is_empty() {
            bail!("it left processes behind: {}", left.join(", "));
        }
        journal.done(undo)?;
        journal.finish()?;
        ended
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
            .current_dir(&self.folder)
            .env(RUN_VARIABLE, journal.marker())
            .env(NODE_VARIABLE, NAME)
            .env("KEYQUAKE_FINDING", &finding.id)
            .env("KEYQUAKE_SENTENCE", &finding.sentence)
            .env("KEYQUAKE_FOLDER", &finding.run)
            .stdin(File::open(&report).context("failed to read the bug report")?)
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0);
        // SAFETY: a system call, nothing that allocates or locks.
        unsafe { command.pre_exec(|| Ok(set_pdeathsig(Signal::SIGKILL)?)) };
        let mut child = command.spawn().context("failed to start a shell")?;
        let Some(status) = wait(&mut child)? else {
            journal.kill(NAME)?;
            child.wait()?;
            bail!("it was ended after {} s", LIMIT.as_secs());
        };
        if !status.success() {
            let said = fs::read(&output).unwrap_or_default();
            let said = String::from_utf8_lossy(&said);
            let last = said.lines().last().unwrap_or("it printed nothing");
            bail!("{status}: {last}");
        }
        Ok(())
    }
}

/// `None` if it takes too long.
fn wait(child: &mut Child) -> io::Result<Option<ExitStatus>> {
    let until = Instant::now() + LIMIT;
    while Instant::now() < until {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        thread::sleep(LOOK);
    }
    Ok(None)
}
