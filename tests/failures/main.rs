//! Checks that a run with default options reports gross failures of real stores. There is one test for each cell of
//! the [`table`].
//!
//! The stores are unmodified. This binary also serves as the launcher and the proxy that cause the failures.

mod cell;
mod launcher;
mod proxy;
mod run;
mod setup;
mod store;
mod table;

use std::process::ExitCode;

use clap::ValueEnum;
use libtest_mimic::{Arguments, Trial};

use crate::store::Store;
use crate::table::{Failure, name};

fn main() -> anyhow::Result<ExitCode> {
    let args = Vec::from_iter(std::env::args().skip(1));
    match args.as_slice() {
        [role, dir, rest @ ..] if role == setup::LAUNCH => match launcher::run(dir, rest)? {},
        [role, dir, node] if role == setup::PROXY => match proxy::run(dir, node)? {},
        _ => Ok(libtest_mimic::run(&Arguments::from_args(), tests()).exit_code()),
    }
}

fn tests() -> Vec<Trial> {
    let mut tests = Vec::new();
    for &failure in Failure::value_variants() {
        for &store in Store::value_variants() {
            if failure.not_applicable(store).is_some() {
                continue;
            }
            let tier = if failure.is_slow(store) { "slow::" } else { "" };
            let test = format!("failures::{tier}{}::{}", name(store), name(failure));
            tests.push(Trial::test(test, move || Ok(cell::check(store, failure)?)));
        }
    }
    tests
}
