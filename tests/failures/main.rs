//! Checks that a run with default options reports gross failures of real stores. There is one test for each cell of
//! the [`table`]. Its mirror is the table of [`harmless`] conditions.
//!
//! The stores are unmodified. This binary also serves as the launcher and the proxy that cause the failures.

mod cell;
mod harmless;
mod launcher;
mod proxy;
mod run;
mod setup;
mod store;
mod table;

use std::process::ExitCode;

use clap::ValueEnum;
use libtest_mimic::{Arguments, Trial};

use crate::harmless::Condition;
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
            for (has_minor_finding, suffix) in [(false, ""), (true, "-after-minor-finding")] {
                // Stale reads are not unrelated to these failures.
                if has_minor_finding && failure.severity() == "consistency" {
                    continue;
                }
                let is_slow = failure.is_slow(store) || has_minor_finding && store != Store::Etcd;
                let test = format!(
                    "{}{}::{}{suffix}",
                    prefix(is_slow),
                    name(store),
                    name(failure)
                );
                tests.push(Trial::test(test, move || {
                    Ok(cell::check(store, failure, has_minor_finding)?)
                }));
            }
        }
    }
    for &condition in Condition::value_variants() {
        for &store in Store::value_variants()
            .iter()
            .filter(|store| condition.applies_to(**store))
        {
            let test = format!(
                "{}harmless::{}::{}",
                prefix(condition.is_slow(store)),
                name(store),
                name(condition)
            );
            tests.push(Trial::test(test, move || {
                Ok(harmless::check(store, condition)?)
            }));
        }
    }
    tests
}

fn prefix(is_slow: bool) -> &'static str {
    if is_slow {
        "failures::slow::"
    } else {
        "failures::"
    }
}
