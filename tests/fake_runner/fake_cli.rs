//! Runs command lines with the fake runner and the simulated clock.

use std::cell::RefCell;
use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use jiff::Timestamp;
use keyquake_test_support::{CommandOutput, Scene, recorded};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::end_to_end::Cli;
use crate::fake::{self, Config, Outcome};

/// The working directory and the simulated time of one test.
pub struct FakeCli {
    scene: Scene,
    /// The commands and their output. The test harness does not capture output, so it is printed only on failure.
    transcript: RefCell<String>,
}

/// A command that is blocked at the start of a trial.
pub struct Paused<'a> {
    cli: &'a FakeCli,
    command: Command,
    child: Child,
}

impl FakeCli {
    pub fn new() -> FakeCli {
        let cli = FakeCli {
            scene: Scene::new(),
            transcript: RefCell::default(),
        };
        fs::create_dir(cli.state()).expect("a state directory");
        cli
    }

    /// Returns the simulated time.
    pub fn time(&self) -> Timestamp {
        fake::read_time(&self.state())
    }

    pub fn set_time(&self, time: &str) {
        fake::write_time(&self.state(), time.parse().expect("a timestamp"));
    }

    /// Runs a command line. Its first trials end as `script` specifies.
    pub fn run_scripted(&self, line: &str, script: &[Outcome]) -> CommandOutput {
        self.output(self.scripted(line, script))
    }

    /// Starts a command line, and returns when `finished` trials have ended and the next one has started.
    pub fn pause_after(&self, line: &str, finished: usize) -> Paused<'_> {
        let mut script = vec![Outcome::ByPlan; finished];
        script.push(Outcome::Pause);
        let mut command = self.scripted(line, &script);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = command.spawn().expect("the command starts");
        let mut paused = Paused {
            cli: self,
            command,
            child,
        };
        if !paused.wait_until(|| fake::pause_file(&self.state()).exists()) {
            paused.finish();
            panic!("`{line}` exited before the pause");
        }
        paused
    }

    /// Returns the contents of the campaign's page with this file extension. The results must contain only one
    /// campaign.
    pub fn campaign_page(&self, extension: &str) -> String {
        let files = fs::read_dir(self.path("runs/campaigns")).expect("a directory of pages");
        let mut paths = files.map(|file| file.expect("a directory entry").path());
        let path = paths.find(|path| path.to_string_lossy().ends_with(&format!("Z.{extension}")));
        fs::read_to_string(path.expect("a page")).expect("a text file")
    }

    fn state(&self) -> PathBuf {
        self.path("fake")
    }

    pub fn scripted(&self, line: &str, script: &[Outcome]) -> Command {
        let config = Config {
            state: self.state(),
            script: script.to_vec(),
        };
        let mut command = Command::new(std::env::current_exe().expect("the test executable"));
        // Clear the environment, because a CI system's variables would otherwise select a shard and a job.
        command
            .env_clear()
            .env(fake::CONFIG, serde_json::to_string(&config).expect("JSON"))
            .env("KEYQUAKE_RESULTS", self.path("runs"))
            .args(line.split_whitespace())
            .current_dir(self.scene.dir.path());
        command
    }

    fn record(&self, command: &Command, output: &CommandOutput) {
        let args: Vec<_> = command
            .get_args()
            .map(|arg| arg.to_string_lossy())
            .collect();
        let CommandOutput { stdout, stderr, .. } = output;
        let entry = format!("$ keyquake {}\n{stdout}{stderr}", args.join(" "));
        self.transcript.borrow_mut().push_str(&entry);
    }
}

impl Cli for FakeCli {
    fn scene(&self) -> &Scene {
        &self.scene
    }

    fn command(&self, line: &str) -> Command {
        self.scripted(line, &[])
    }

    fn output(&self, mut command: Command) -> CommandOutput {
        let output = CommandOutput::of(command.output().expect("the command starts"));
        self.record(&command, &output);
        output
    }

    fn store_run_that_drops_writes(&self) {
        recorded::unpack("drops-writes-from-6d", &self.path("runs"));
    }
}

impl Drop for FakeCli {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprint!("{}", self.transcript.borrow());
        }
    }
}

impl Paused<'_> {
    /// Polls `condition` until it holds. Returns false if the command exits first.
    pub fn wait_until(&mut self, condition: impl Fn() -> bool) -> bool {
        while !condition() {
            if self.child.try_wait().expect("the exit status").is_some() {
                return false;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        true
    }

    /// Lets the trial continue, and waits for the command to exit.
    pub fn resume(self) -> CommandOutput {
        fs::remove_file(fake::pause_file(&self.cli.state())).expect("the trial is paused");
        self.finish()
    }

    /// Sends a signal, and waits for the command to exit.
    pub fn signal(self, signal: Signal) -> CommandOutput {
        kill(Pid::from_raw(self.child.id() as i32), signal).expect("the command is running");
        let file = fake::pause_file(&self.cli.state());
        let output = self.finish();
        fs::remove_file(file).expect("the trial was paused");
        output
    }

    fn finish(self) -> CommandOutput {
        let output = CommandOutput::of(self.child.wait_with_output().expect("the command exits"));
        self.cli.record(&self.command, &output);
        output
    }
}
