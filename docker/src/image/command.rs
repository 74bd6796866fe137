//! Determines the command that an image runs, which consists of its binary and any wrappers such as `tini`. A node's
//! arguments are appended to this command.

use std::path::Path;

use super::APP;
use crate::error::DockerError;

/// Init wrappers that run the binary named in their arguments. Shell scripts are treated as wrappers too.
const WRAPPERS: [&str; 5] = [
    "tini",
    "tini-static",
    "dumb-init",
    "docker-init",
    "catatonit",
];
const SHELLS: [&str; 4] = ["sh", "bash", "ash", "dash"];

/// Returns the command that precedes a node's own arguments, given the entrypoint and command of the image `name`.
///
/// As with `docker run`, the node's arguments replace the image's command. If the entrypoint is a wrapper, the part of
/// the command that names the binary to run is kept.
pub(super) fn of(
    name: &str,
    entrypoint: &[String],
    command: &[String],
) -> Result<Vec<String>, DockerError> {
    let mut args = entrypoint.to_vec();
    if args.is_empty() || wraps(entrypoint) {
        if let Some(line) = shell_line(command) {
            return Err(refused(name, line));
        }
        args.push(command.first().map_or(APP, String::as_str).to_owned());
    }
    match shell_line(entrypoint) {
        Some(line) => Err(refused(name, line)),
        None => Ok(args),
    }
}

fn refused(name: &str, line: &str) -> DockerError {
    DockerError::ShellLine {
        name: name.to_owned(),
        line: line.to_owned(),
    }
}

/// Returns whether an entrypoint is a wrapper that still needs a binary to run, such as `tini -g --` or
/// `docker-entrypoint.sh`.
fn wraps(entrypoint: &[String]) -> bool {
    let Some((program, options)) = entrypoint.split_first() else {
        return false;
    };
    let program = file_name(program);
    let is_known = WRAPPERS.contains(&program) || program.ends_with(".sh");
    options.last().is_some_and(|last| last == "--")
        || is_known && options.iter().all(|arg| arg.starts_with('-'))
}

/// Returns the script if the command is in shell form, such as `CMD /app` in a Dockerfile.
fn shell_line(args: &[String]) -> Option<&str> {
    match args {
        [shell, option, line, ..] if SHELLS.contains(&file_name(shell)) && option == "-c" => {
            Some(line)
        }
        _ => None,
    }
}

fn file_name(program: &str) -> &str {
    let name = Path::new(program)
        .file_name()
        .and_then(|name| name.to_str());
    name.unwrap_or(program)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn run(entrypoint: &str, command: &str) -> String {
        of("x", &words(entrypoint), &words(command))
            .unwrap()
            .join(" ")
    }

    #[test]
    fn resolves_binary_and_wrappers() {
        // Entrypoints that are not wrappers, with and without a command.
        assert_eq!(run("", ""), "/app");
        assert_eq!(run("", "/srv/store --port 1"), "/srv/store");
        assert_eq!(run("/srv/store", "--port 1"), "/srv/store");
        assert_eq!(run("/srv/store", "serve"), "/srv/store");
        // The example from tini's documentation, and a variant.
        assert_eq!(
            run("/tini --", "/srv/store --port 1"),
            "/tini -- /srv/store"
        );
        assert_eq!(
            run("/sbin/tini -g -- /srv/store", "--port 1"),
            "/sbin/tini -g -- /srv/store"
        );
        assert_eq!(
            run("/usr/bin/dumb-init", "/srv/store"),
            "/usr/bin/dumb-init /srv/store"
        );
        assert_eq!(
            run("docker-entrypoint.sh", "store"),
            "docker-entrypoint.sh store"
        );
        assert_eq!(run("/tini --", ""), "/tini -- /app");
    }

    #[test]
    fn rejects_shell_form() {
        let line = ["/bin/sh", "-c", "/app --port 1"].map(str::to_owned);
        for (entrypoint, command) in [
            (&line[..], &[][..]),
            (&[], &line),
            (&words("tini --"), &line),
        ] {
            let error = of("lab:1", entrypoint, command).unwrap_err();
            let text = error.to_string();
            assert!(
                text.contains("lab:1") && text.contains("/app --port 1"),
                "{text}"
            );
            assert!(error.is_input());
        }
    }
}
