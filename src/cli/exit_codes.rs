//! The exit codes of each command, shown at the end of its help and in its man page.

use clap::Command;

/// Appends the exit codes to the help of each subcommand.
pub fn with_exit_codes(command: Command) -> Command {
    command.mut_subcommands(|command| match command.get_name() {
        // These commands parse their own arguments.
        "node" | "agent" => command,
        name => {
            let text = exit_codes(name);
            let command = command.after_help(text.clone());
            command.mut_subcommands(|call| call.after_help(text.clone()))
        }
    })
}

fn exit_codes(command: &str) -> String {
    let [done, not, open] = match command {
        "run" | "check" | "audit" | "report" | "campaign" | "merge" | "gate" | "crash-points"
        | "matrix" => ["valid", "1 violated; ", "3 inconclusive; "],
        "verify" => [
            "all certificates are valid",
            "1 a certificate is invalid; ",
            "3 a certificate is missing; ",
        ],
        "replay" => [
            "success, and the result is what the plan expects",
            "1 the result is not what the plan expects; ",
            "3 too few trials to decide; ",
        ],
        "store" => ["success", "1 the store file does not work; ", ""],
        "admin" => ["success", "1 rejected; ", ""],
        _ => ["success", "", ""],
    };
    format!(
        "Exit codes: 0 {done}; {not}2 invalid options or files; {open}4 keyquake or the host failed"
    )
}
