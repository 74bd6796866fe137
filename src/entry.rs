//! The entry point of the command line: parses the arguments, runs one command, and returns the exit code that
//! `docs/command-line.md` lists. It is public only for the binary and its tests, and is not a stable API.
//!
//! No code may start a thread before `allow_own_networks` is called, because the kernel allows only a single-threaded
//! process to create a user namespace.

use std::process::ExitCode;
use std::sync::Arc;

use keyquake_runner::RunBackend;
use keyquake_trials::clock;
use nix::sys::signal::{SigHandler, Signal, signal};

use crate::cli::{Cli, Command};
use crate::{commands, exit, out_of_memory};
pub use keyquake_trials::clock::Clock;

/// Like [`main`], but `runner` runs the trials and `clock` schedules them. `keyquake run` is not affected.
///
/// # Panics
/// If it is called twice in one process.
pub fn main_with(runner: Arc<dyn RunBackend>, clock: Arc<dyn Clock>) -> ExitCode {
    keyquake_trials::runner::install(runner);
    clock::install(clock);
    main()
}

/// Runs the command that the arguments of this process specify.
pub fn main() -> ExitCode {
    // Restore the default action for SIGCHLD. If the parent ignores it, as some window managers and their shells do,
    // this process inherits that, and the kernel discards the exit status of each child.
    reset(Signal::SIGCHLD);
    if let Some(code) = crate::serve(std::env::args_os()) {
        return code;
    }
    commands::completion::handle_shell_request();
    let cli = Cli::read();
    if let Err(error) = cli.check_defaults() {
        return exit::exit_code(Err(exit::input(error)));
    }
    if !matches!(
        cli.command,
        Command::Run(_)
            | Command::Matrix(_)
            | Command::Campaign(_)
            | Command::Gate(_)
            | Command::Replay(_)
            | Command::Shrink(_)
            | Command::Bisect(_)
            | Command::CrashPoints(_)
            | Command::Serve(_)
    ) {
        // Let `keyquake bugs | head` exit silently, like other tools. The commands above must survive a closed pipe,
        // because they have a cluster to tear down or, for the server, other clients to serve.
        reset(Signal::SIGPIPE);
    }
    if matches!(
        cli.command,
        Command::Check(_) | Command::Verify(_) | Command::Audit(_) | Command::Report(_)
    ) {
        out_of_memory::exit_with_4();
    }
    let outcome = match cli.command {
        Command::Run(args) => commands::run::run(args),
        Command::Plan(args) => commands::plan::print(args),
        Command::Check(args) => commands::check::check(args),
        Command::Verify(args) => commands::verify::command(args),
        Command::Audit(args) => commands::audit::audit(args),
        Command::Report(args) => commands::report::report(args),
        Command::List(args) => commands::list::list(&args),
        Command::Compare(args) => commands::compare::compare(&args),
        Command::Delete(args) => commands::delete::delete(&args),
        Command::Serve(args) => commands::serve::serve(&args),
        Command::Heal(args) => commands::heal::heal(args),
        Command::Faults(args) => commands::catalogue::faults(args),
        Command::Bugs(args) => commands::catalogue::bugs(args),
        Command::Invariants(args) => commands::catalogue::invariants(args),
        Command::Campaign(args) => commands::campaign::campaign(args),
        Command::Merge(args) => commands::merge::merge(&args),
        Command::Gate(args) => commands::gate::gate(args),
        Command::Findings(args) => commands::findings::findings(args),
        Command::Replay(args) => commands::replay::replay(&args),
        Command::Look(args) => commands::look::look(&args),
        Command::Shrink(args) => commands::shrink::shrink(&args),
        Command::Bisect(args) => commands::bisect::bisect(&args),
        Command::CrashPoints(args) => commands::crash_points::crash_points(&args),
        Command::Matrix(args) => commands::matrix::matrix(args),
        Command::Store(args) => commands::store::store(args),
        Command::Admin(args) => commands::admin::admin(args),
        Command::Completions(args) => commands::install::completions(&args),
        Command::ManPages(args) => commands::install::man_pages(&args),
        // These variants exist only for the help text. Both commands were handled above.
        Command::Node | Command::Agent => {
            unreachable!(
                "the commands `node` and `agent` are handled before clap parses the arguments"
            )
        }
    };
    exit::exit_code(outcome)
}

fn reset(inherited: Signal) {
    // SAFETY: the default action runs no code of this process.
    let set = unsafe { signal(inherited, SigHandler::SigDfl) };
    debug_assert!(set.is_ok(), "{inherited} can always be reset");
}
