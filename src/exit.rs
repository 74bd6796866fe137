//! Exit codes: 0 valid, 1 violated or rejected, 2 invalid input, 3 inconclusive, 4 keyquake failed.

use std::process::ExitCode;

use keyquake_judge::Verdict;
use keyquake_runner::{RunError, RunErrorKind, with_causes};
use keyquake_systems::trust::Untrusted;
use keyquake_terminal as terminal;

use crate::cli::defaults;

/// The result of a command that ran to completion.
pub enum Done {
    /// The command has no verdict.
    Fine,
    /// The store rejected the call. The reason has been printed.
    Refused,
    /// The outcome of the call is unknown. The reason has been printed.
    Failed,
    /// The verdict was printed.
    Judged(Verdict),
    /// The verdict was printed, and is also stored in a run directory.
    Stored(Verdict),
}

/// The reason why a command failed.
#[derive(Debug)]
pub enum Failure {
    /// The arguments or input files are invalid (exit code 2).
    Input(anyhow::Error),
    /// keyquake or its environment failed (exit code 4).
    Suite(anyhow::Error),
}

impl<E: Into<anyhow::Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        let error = error.into();
        if error.is::<Untrusted>() {
            return Failure::Input(error);
        }
        Failure::Suite(error)
    }
}

pub fn input(error: impl Into<anyhow::Error>) -> Failure {
    Failure::Input(error.into())
}

/// Classifies an invalid plan or build as an input error, and every other error as a failure of keyquake.
pub fn run_failure(error: RunError) -> Failure {
    match error.kind {
        RunErrorKind::Plan => Failure::Input(error.cause),
        _ => Failure::Suite(error.cause),
    }
}

/// Prints the error, if there is one, and returns the exit code of the process.
pub fn exit_code(outcome: Result<Done, Failure>) -> ExitCode {
    let mut code = match &outcome {
        Ok(Done::Fine) => 0,
        Ok(Done::Refused) => 1,
        Ok(Done::Failed) => 4,
        Ok(Done::Judged(verdict) | Done::Stored(verdict)) => verdict.exit_code(),
        Err(Failure::Input(error)) => print_error(error, 2),
        Err(Failure::Suite(error)) => print_error(error, 4),
    };
    if let Some(reason) = terminal::lost_output() {
        eprintln!("keyquake: failed to write all output to stdout: {reason}");
        // A failed write to stdout makes the command fail, unless the verdict is also stored in a run directory.
        if code == 0 && !matches!(outcome, Ok(Done::Stored(_))) {
            code = 4;
        }
    }
    ExitCode::from(code)
}

fn print_error(error: &anyhow::Error, code: u8) -> u8 {
    let text = with_causes(error);
    eprintln!("keyquake: {text}");
    let args: Vec<String> = std::env::args_os()
        .map(|arg| arg.to_string_lossy().into_owned())
        .collect();
    for line in defaults().named_in(&text, &args) {
        eprintln!("{line}");
    }
    code
}
