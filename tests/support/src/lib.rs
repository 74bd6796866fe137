//! Helpers for tests that run the `keyquake` binary and inspect its output and results.

pub mod manual;
pub mod matrix;
pub mod mixed_results;
pub mod plans;
pub mod recorded;
mod retry;
mod subnet;

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output};
use std::sync::LazyLock;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

pub use self::retry::{ATTEMPTS, retry};
pub use self::subnet::LoopbackSubnet;

/// The exit code of an inconclusive verdict.
pub const INCONCLUSIVE: i32 = 3;

/// The temporary working directory of one test. Its results are stored in `runs`.
pub struct Scene {
    pub dir: TempDir,
}

/// The exit code and output of a finished command.
pub struct CommandOutput {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Default for Scene {
    fn default() -> Scene {
        Scene::new()
    }
}

impl Scene {
    pub fn new() -> Scene {
        Scene {
            dir: tempfile::tempdir().expect("a temporary directory"),
        }
    }

    /// Builds a `keyquake` command that runs in this test directory and stores its results there.
    pub fn keyquake(&self, args: &[&str]) -> Command {
        let mut command = Command::new(binary());
        command
            .args(args)
            .env("KEYQUAKE_RESULTS", self.dir.path().join("runs"))
            .env("XDG_STATE_HOME", self.dir.path().join(".state"))
            .current_dir(self.dir.path());
        command
    }

    /// Runs `keyquake` with these arguments, and waits for it to exit.
    pub fn run(&self, args: &[&str]) -> CommandOutput {
        CommandOutput::capture(self.keyquake(args))
    }

    /// Like [`Scene::run`], but repeats an inconclusive run after deleting its directory.
    pub fn conclusive(&self, args: &[&str]) -> CommandOutput {
        self.conclusive_with(|| self.keyquake(args))
    }

    /// Like [`Scene::conclusive`], but for a command that needs more setup than just arguments.
    pub fn conclusive_with(&self, command: impl Fn() -> Command) -> CommandOutput {
        let results = self.dir.path().join("runs");
        let earlier = run_dirs(&results);
        retry(ATTEMPTS, || {
            let output = CommandOutput::capture(command());
            if output.code != INCONCLUSIVE {
                return Ok(output);
            }
            let mut reasons = Vec::new();
            for run in run_dirs(&results) {
                if !earlier.contains(&run) {
                    reasons.extend(inconclusive_reasons(&run));
                    std::fs::remove_dir_all(run).expect("the run can be deleted");
                }
            }
            Err(format!("inconclusive ({})", reasons.join("; ")))
        })
    }

    /// Returns the directory of the only stored run.
    pub fn run_dir(&self) -> PathBuf {
        let mut runs = run_dirs(&self.dir.path().join("runs"));
        assert_eq!(runs.len(), 1, "expected exactly one run: {runs:?}");
        runs.remove(0)
    }

    /// Writes a file, and returns its path for use as an argument.
    pub fn file(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.dir.path().join(name);
        std::fs::write(&path, content).expect("a file in the scene");
        path.to_str().expect("paths of tests are UTF-8").to_owned()
    }

    /// Like [`Scene::file`], but makes the file executable.
    pub fn executable(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.file(name, content);
        std::fs::set_permissions(&path, Permissions::from_mode(0o755)).expect("a mode");
        path
    }
}

impl CommandOutput {
    /// Runs a command until it exits, and prints the command and its output for the test log.
    pub fn capture(mut command: Command) -> CommandOutput {
        let output = CommandOutput::of(command.output().expect("keyquake starts"));
        let args: Vec<_> = command
            .get_args()
            .map(|arg| arg.to_string_lossy())
            .collect();
        println!(
            "$ keyquake {}\n{}{}",
            args.join(" "),
            output.stdout,
            output.stderr
        );
        output
    }

    pub fn of(output: Output) -> CommandOutput {
        CommandOutput {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// Parses the standard output as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).expect("standard output is one JSON document")
    }
}

/// Sends a signal to a child process. `name` is an option of `kill`, such as `-TERM`.
pub fn signal(child: &Child, name: &str) {
    // Use the shell's builtin, which is available even if the `kill` binary is not installed.
    let status = Command::new("sh")
        .args(["-c", &format!("kill {name} {}", child.id())])
        .status();
    assert!(status.expect("sh runs").success());
}

/// Polls `probe` while `child` runs, and returns its first value, or `None` if the child exits first.
///
/// A deadline would fail on a busy host. The child has its own time limit, and nextest ends a test that hangs.
pub fn poll_while_running<T>(child: &mut Child, mut probe: impl FnMut() -> Option<T>) -> Option<T> {
    while child.try_wait().expect("the child's status").is_none() {
        if let Some(value) = probe() {
            return Some(value);
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    None
}

/// Returns the path of the binary under test.
pub fn binary() -> &'static Path {
    // Cargo puts test executables into `build/PACKAGE/HASH/out`, next to the binaries.
    static BINARY: LazyLock<PathBuf> = LazyLock::new(|| {
        let test = std::env::current_exe().expect("the path of the test executable");
        let profile = test.ancestors().nth(5).expect("the build directory");
        profile.join("keyquake")
    });
    &BINARY
}

/// Returns the root of the repository.
pub fn root() -> &'static Path {
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR"));
    manifest.ancestors().nth(2).expect("the workspace root")
}

/// Returns the path of a file in `docs`, for use as an argument.
pub fn docs(relative: &str) -> String {
    root().join("docs").join(relative).display().to_string()
}

/// Returns the path of an executable in `PATH`.
///
/// # Panics
/// Panics if the executable is missing. `./test` skips the tests that need it, so that they never count as passed.
pub fn require_binary(name: &str) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .map(|dir| dir.join(name))
        .find(|candidate| candidate.is_file())
        .unwrap_or_else(|| panic!("this test needs `{name}` in PATH; run it with ./test --live"))
}

/// Returns the ID and reason of each inconclusive invariant of a stored run.
fn inconclusive_reasons(run: &Path) -> Vec<String> {
    let verdict = std::fs::read(run.join("verdict.json")).unwrap_or_default();
    let verdict: Value = serde_json::from_slice(&verdict).unwrap_or_default();
    let invariants = verdict["invariants"].as_array().into_iter().flatten();
    invariants
        .filter(|invariant| invariant["verdict"] == "inconclusive")
        .map(|invariant| format!("{}: {}", invariant["id"], invariant["reason"]))
        .collect()
}

/// Returns the run directories in a results directory.
pub fn run_dirs(root: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(root) else {
        return Vec::new();
    };
    let dirs = entries.map(|entry| entry.expect("a readable directory").path());
    dirs.filter(|path| path.join("run.json").exists()).collect()
}

/// Returns the verdict of one invariant from the JSON output of a check.
pub fn verdict_of<'a>(result: &'a Value, id: &str) -> &'a str {
    let invariants = result["invariants"]
        .as_array()
        .expect("a list of invariants");
    let found = invariants.iter().find(|invariant| invariant["id"] == id);
    found
        .and_then(|invariant| invariant["verdict"].as_str())
        .unwrap_or_else(|| panic!("{id} was not checked: {result}"))
}

/// Returns the anomaly name of each finding of an invariant.
pub fn anomalies_of(result: &Value, id: &str) -> Vec<String> {
    let invariants = result["invariants"]
        .as_array()
        .expect("a list of invariants");
    let found = invariants
        .iter()
        .find(|invariant| invariant["id"] == id)
        .expect("the invariant was checked");
    let findings = found["findings"]
        .as_array()
        .expect("an invariant has findings");
    findings
        .iter()
        .map(|finding| finding["anomaly"].as_str().expect("a name").to_owned())
        .collect()
}

/// Returns the processes that are still running with `root` in their command line.
pub fn leftovers(root: &Path) -> Vec<String> {
    let needle = root.to_string_lossy().into_owned().into_bytes();
    let contains = |bytes: &[u8]| bytes.windows(needle.len()).any(|window| window == needle);
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").expect("/proc").flatten() {
        let pid = entry.file_name().to_string_lossy().into_owned();
        let is_process = pid
            .parse::<u32>()
            .is_ok_and(|pid| pid != std::process::id());
        let command = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        if is_process && contains(&command) {
            found.push(format!(
                "{pid}: {}",
                String::from_utf8_lossy(&command).replace('\0', " ")
            ));
        }
    }
    found
}
