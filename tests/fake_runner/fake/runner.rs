//! A runner that returns recorded runs instead of starting clusters.
//!
//! Each run combines the requested plan with the history, disks and verdict of a recording. The run is not checked
//! again, because the recording's history belongs to a different plan.

use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::anyhow;
use jiff::Timestamp;
use keyquake::entry::Clock;
use keyquake::{JudgedRun, Plan, RunBackend, RunError, RunErrorKind, RunOptions};
use keyquake_results::{Runs, repeat_command};
use keyquake_test_support::{recorded, run_dirs};

use super::clock::SimulatedClock;
use super::{Config, Outcome, pause_file};

/// The simulated time that a trial takes in addition to the duration of its plan.
const OVERHEAD: Duration = Duration::from_secs(3);

pub struct FakeRunner {
    state: PathBuf,
    script: Mutex<VecDeque<Outcome>>,
    clock: Arc<SimulatedClock>,
}

impl FakeRunner {
    pub fn new(config: Config, clock: Arc<SimulatedClock>) -> FakeRunner {
        FakeRunner {
            state: config.state,
            script: Mutex::new(config.script.into()),
            clock,
        }
    }

    /// Creates a run directory from a recording.
    fn store(
        &self,
        recording: &str,
        plan: &Plan,
        started: Timestamp,
        options: &RunOptions,
    ) -> anyhow::Result<JudgedRun> {
        // Derive the run ID from the end time, which is unique, whereas concurrent trials can have the same start time
        // and seed.
        let finished = self.clock.timestamp();
        let dir =
            Runs::at(&options.results).create(plan.seed, finished, options.mark.as_deref())?;
        link_files(&self.unpacked(recording), dir.path())?;
        dir.write_plan(&plan.to_toml()?)?;

        let mut info = dir.read_run()?;
        info.id = dir.id().to_owned();
        info.seed = plan.seed;
        info.started = started;
        info.command = repeat_command(&dir.plan(), "");
        let recorded: serde_json::Value =
            serde_json::from_slice(&fs::read(dir.path().join("run.json"))?)?;
        let recorded_command = recorded["command"].as_str().expect("a command");
        dir.write_run(&info)?;

        let page = dir.report_html();
        let html = fs::read_to_string(&page)?.replace(recorded_command, &info.command);
        // Remove the file first, because it is a hard link and writing to it would modify the recording.
        fs::remove_file(&page)?;
        fs::write(&page, html)?;
        Ok(JudgedRun {
            judgement: dir.read_verdict()?,
            folder: dir,
            info,
            occurrences: None,
            summary: None,
            page: Some(page),
            is_stored: true,
            unwritten: Vec::new(),
            uncertified: Vec::new(),
        })
    }

    /// Returns the run directory of a recording, which is unpacked once per test. The clock ends one trial at a time,
    /// so calls do not overlap.
    fn unpacked(&self, recording: &str) -> PathBuf {
        let directory = self.state.join(recording);
        let existing = run_dirs(&directory).pop();
        existing.unwrap_or_else(|| recorded::unpack(recording, &directory))
    }

    fn pause(&self, plan: &Plan, options: &RunOptions) {
        // Store the run first, so that killing the process during the pause leaves a complete run in its work
        // directory.
        let run = self.store(recording_for(plan), plan, self.clock.timestamp(), options);
        let directory = run
            .expect("the recording can be stored")
            .folder
            .path()
            .to_owned();
        self.clock.save();
        let file = pause_file(&self.state);
        fs::write(&file, "").expect("the state directory is writable");
        while file.exists() && !options.stop.is_stopped() {
            std::thread::sleep(Duration::from_millis(10));
        }
        fs::remove_dir_all(directory).expect("the run can be deleted");
    }
}

impl RunBackend for FakeRunner {
    fn run(&self, plan: &Plan, options: &RunOptions) -> Result<JudgedRun, RunError> {
        let is_pause = |next: &mut Outcome| matches!(next, Outcome::Pause);
        let pause = self.script.lock().expect("no panic").pop_front_if(is_pause);
        if pause.is_some() {
            self.pause(plan, options);
        }
        let started = self.clock.timestamp();
        // Include the binaries in the sort key, because trials of the same plan on different builds can have different
        // outcomes.
        let key = format!(
            "{}{:?}",
            plan.to_toml().expect("a serializable plan"),
            options.programs
        );
        if !self
            .clock
            .wait_for_end(plan.time + OVERHEAD, &key, &options.stop)
        {
            return Err(error(RunErrorKind::Stopped, "the trial was stopped"));
        }
        let outcome = self.script.lock().expect("no panic").pop_front();
        let of_binary = recording_of_binary(options);
        let recording = match outcome.unwrap_or(Outcome::ByPlan) {
            Outcome::ByPlan => of_binary.as_deref().unwrap_or(recording_for(plan)),
            Outcome::Pause => panic!("a pause must precede the start of a trial"),
            Outcome::Valid => valid_recording(plan),
            Outcome::Inconclusive => "inconclusive",
            Outcome::Fail => return Err(error(RunErrorKind::HostCapabilities, "scripted failure")),
        };
        let run = self.store(recording, plan, started, options);
        Ok(run.expect("the recording can be stored"))
    }
}

/// A fake binary is a text file with a line that names its recording.
fn recording_of_binary(options: &RunOptions) -> Option<String> {
    let text = fs::read_to_string(options.programs.files(false).other?).ok()?;
    text.lines()
        .find_map(|line| line.strip_prefix("recording "))
        .map(str::to_owned)
}

/// Returns the recording of the plan's seeded bug if the plan triggers that bug, and the recording of a valid run
/// otherwise.
fn recording_for(plan: &Plan) -> &str {
    let is_triggered = |bug: &&str| match *bug {
        "drops-writes-from-6d" => plan.cluster.release.as_str() >= "6d",
        "stale-read" | "late-local-read" => plan.needs_links(),
        _ => true,
    };
    let bug = plan
        .cluster
        .bugs
        .iter()
        .map(String::as_str)
        .find(is_triggered);
    bug.unwrap_or(valid_recording(plan))
}

fn valid_recording(plan: &Plan) -> &'static str {
    if plan.needs_keys() {
        "valid-encrypted"
    } else {
        "valid"
    }
}

fn error(kind: RunErrorKind, message: &'static str) -> RunError {
    RunError {
        kind,
        cause: anyhow!(message),
        folder: None,
    }
}

/// Copies a directory tree with hard links. This is safe because keyquake replaces a run's files by renaming.
fn link_files(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            link_files(&entry.path(), &target)?;
        } else {
            fs::hard_link(entry.path(), target)?;
        }
    }
    Ok(())
}
