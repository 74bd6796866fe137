//! `keyquake envelopes FORMAT DIR`: the `envelopes` command of the built-in store files.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail};

use crate::exit::{Done, exit_code, input};

/// Prints one JSON line for each ciphertext in a data directory.
pub fn main(args: impl Iterator<Item = OsString>) -> ExitCode {
    exit_code(
        list(&Vec::from_iter(args))
            .map(|()| Done::Fine)
            .map_err(input),
    )
}

fn list(args: &[OsString]) -> anyhow::Result<()> {
    let envelopes = match args {
        [format, dir] if format == "vault" => keyquake_audit::vault_envelopes(Path::new(dir))?,
        _ => bail!("usage: keyquake envelopes vault DIR"),
    };
    let lines = keyquake_audit::ListedEnvelope::lines(&envelopes)?;
    io::stdout()
        .write_all(&lines)
        .context("failed to print the envelopes")
}
