//! The `keyquake` binary: the command line with real clusters and the system clock.

use std::process::ExitCode;

fn main() -> ExitCode {
    keyquake::entry::main()
}
