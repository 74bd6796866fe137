//! The child process of a test: the real command line with a fake runner and a simulated clock.

mod clock;
mod runner;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::clock::SimulatedClock;
pub use self::clock::{read_time, write_time};
use self::runner::FakeRunner;

/// The environment variable that holds the [`Config`] as JSON.
pub const CONFIG: &str = "FAKE_RUNNER_CONFIG";

/// The instructions from a test to its child process.
#[derive(Serialize, Deserialize)]
pub struct Config {
    /// The directory shared by all processes of one test. It holds the simulated time and the unpacked recordings.
    pub state: PathBuf,
    /// The outcomes of the first trials, in the order in which they end. Later trials use [`Outcome::ByPlan`].
    pub script: Vec<Outcome>,
}

/// The outcome of a trial.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Outcome {
    /// Returns the recording that matches the plan's seeded bug, release and faults.
    ByPlan,
    /// Returns a valid run, even if the plan has a bug.
    Valid,
    /// Returns an inconclusive run.
    Inconclusive,
    /// Returns an error, and creates no run directory.
    Fail,
    /// Pauses the command instead of ending a trial. The next trial to start creates [`pause_file`], and waits until
    /// the file is deleted or the trial is stopped. No simulated time passes in the meantime.
    Pause,
}

impl Config {
    /// Reads the configuration from [`CONFIG`]. Returns `None` in the parent process, which runs the tests.
    pub fn from_env() -> Option<Config> {
        let json = std::env::var(CONFIG).ok()?;
        Some(serde_json::from_str(&json).expect("a valid configuration"))
    }
}

/// Returns the path of the file that exists while a trial is paused.
pub fn pause_file(state: &Path) -> PathBuf {
    state.join("paused")
}

/// Runs the command line.
pub fn main(config: Config) -> ExitCode {
    // A panic must not unwind, because that would join trial threads that are waiting for simulated time, and the test
    // would hang.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(101);
    }));
    // Without SHA extensions, hashing this large binary in every process would take half of the tests' time.
    let own = std::env::current_exe().expect("the test executable");
    keyquake_results::cache_digest(&own, &format!("sha256:{:064}", 0)).expect("a readable file");
    let clock = Arc::new(SimulatedClock::resume(&config.state));
    let runner = Arc::new(FakeRunner::new(config, clock.clone()));
    let code = keyquake::entry::main_with(runner, clock.clone());
    clock.save();
    code
}
