//! Live tests that are generated from `docs`: one for each seeded bug, plan and page of the manual.
//!
//! A test runs one cluster at a time, so that nextest can limit how many run concurrently.

mod bugs;
mod clean;
mod manual;
mod plan_file;

use std::process::ExitCode;

use libtest_mimic::Arguments;

fn main() -> ExitCode {
    let tests = bugs::tests()
        .into_iter()
        .chain(clean::tests())
        .chain(manual::tests())
        .collect();
    libtest_mimic::run(&Arguments::from_args(), tests).exit_code()
}
