//! The only way for a live test to repeat a run.
//!
//! A run may be repeated if it was inconclusive, or if it missed a bug that reproduces only intermittently. A run that
//! reports a false violation is never repeated, because that is a bug in keyquake.

use std::fs::OpenOptions;
use std::io::Write;

/// The maximum number of runs, including the first.
pub const ATTEMPTS: usize = 3;

/// The environment variable that names the file in which `./test` collects retries for its summary.
const RETRY_LOG: &str = "KEYQUAKE_TEST_RETRIES";

/// Calls `attempt` until it returns `Ok`, and reports each retry with the reason in `Err`.
///
/// `attempt` must panic on any outcome that may not be retried.
///
/// # Panics
/// If all `attempts` return `Err`.
pub fn retry<T>(attempts: usize, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    for number in 1..attempts {
        match attempt() {
            Ok(value) => return value,
            Err(reason) => report(&format!("attempt {number} of {attempts}: {reason}")),
        }
    }
    attempt().unwrap_or_else(|reason| panic!("gave up after {attempts} attempts: {reason}"))
}

fn report(reason: &str) {
    let test = std::env::var("NEXTEST_TEST_NAME")
        .unwrap_or_else(|_| std::thread::current().name().unwrap_or("test").to_owned());
    let line = format!("{test}: {reason}\n");
    print!("retrying {line}");
    if let Some(path) = std::env::var_os(RETRY_LOG) {
        // One append per line keeps the lines of concurrent tests intact.
        let log = OpenOptions::new().create(true).append(true).open(path);
        log.and_then(|mut log| log.write_all(line.as_bytes()))
            .expect("the retry log is writable");
    }
}
