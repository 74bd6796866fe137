//! One test per command. Each test runs twice: here with the fake runner, and in `tests/live/trials.rs` on real
//! clusters.

pub mod campaign;
pub mod gate;
mod merge;
pub mod repeat;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use keyquake_test_support::{CommandOutput, Scene, leftovers};

pub use self::campaign::a_bug_is_one_finding_until_it_is_accepted;
pub use self::gate::a_build_is_compared_with_the_last_release;
pub use self::merge::a_shard_uploads_its_results_and_another_host_merges_them;
pub use self::repeat::a_finding_is_replayed_shrunk_and_bisected;

/// The command line under test, which runs its trials either with the fake runner or on real clusters.
pub trait Cli {
    /// Returns the working directory.
    fn scene(&self) -> &Scene;

    /// Builds a command from arguments that are separated by spaces.
    fn command(&self, line: &str) -> Command;

    /// Runs a command until it exits.
    fn output(&self, command: Command) -> CommandOutput;

    /// Adds a violated run of [`repeat::PLAN`] to the results. Its recording has other workloads.
    fn store_run_that_drops_writes(&self);

    fn run(&self, line: &str) -> CommandOutput {
        self.output(self.command(line))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scene().dir.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    fn write(&self, name: &str, content: &str) {
        self.scene().file(name, content);
    }

    fn assert_no_leftovers(&self) {
        assert_eq!(leftovers(self.scene().dir.path()), [] as [String; 0]);
    }
}

#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

/// Returns the elements of a JSON array.
#[track_caller]
pub fn array(value: &serde_json::Value) -> &[serde_json::Value] {
    value.as_array().expect("an array")
}

/// Returns the content of a JSON string.
#[track_caller]
pub fn string(value: &serde_json::Value) -> &str {
    value.as_str().expect("a string")
}
