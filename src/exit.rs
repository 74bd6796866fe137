//! Exit codes: 0 valid, 1 violated or refused, 2 wrong input, 3 inconclusive, 4 the suite failed.

use std::process::ExitCode;

use keyquake_judge::Verdict;
use keyquake_runner::with_causes;
use keyquake_terminal as terminal;

use crate::cli::defaults;

/// The end of a command that did its work.
pub enum Done {
    /// The command has no verdict.
    Fine,
    /// The store refused the call, and that was printed.
    Refused,
    /// The store's answer leaves the result of the call open, and that was printed.
    Failed,
    /// The verdict was printed.
    Judged(Verdict),
    /// The verdict was printed, and is in a run's folder too.
    Stored(Verdict),
}

/// Why a command could not do its work.
#[derive(Debug)]
pub enum Failure {
    /// The words or files given were wrong: exit 2.
    Input(anyhow::Error),
    /// The suite or its surroundings failed: exit 4.
    Suite(anyhow::Error),
}

impl<E: Into<anyhow::Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        Failure::Suite(error.into())
    }
}

pub fn input(error: impl Into<anyhow::Error>) -> Failure {
    Failure::Input(error.into())
}

/// Prints a failure, if it is one, and gives the process its code.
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
        eprintln!("keyquake: standard output is not complete: {reason}");
        // The lost output was the only copy, unless the verdict is stored.
        if code == 0 && !matches!(outcome, Ok(Done::Stored(_))) {
            code = 4;
        }
    }
    ExitCode::from(code)
}

fn print_error(error: &anyhow::Error, code: u8) -> u8 {
    let text = with_causes(error);
    eprintln!("keyquake: {text}");
    let words: Vec<String> = std::env::args_os()
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    for line in defaults().named_in(&text, &words) {
        eprintln!("{line}");
    }
    code
}
