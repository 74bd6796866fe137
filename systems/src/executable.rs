//! Checks that this host can execute a file. Otherwise, `execvp` would pass the file to a shell.

use std::env::consts::ARCH;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use keyquake_cluster::Elf;

use crate::system::SystemError;

const HEADER_BYTES: u64 = 4096;

/// Returns the absolute path of a file that has an execute bit.
pub(crate) fn check_mode(path: &Path) -> Result<PathBuf, SystemError> {
    let metadata = std::fs::metadata(path).map_err(|error| bad(path, error))?;
    if !metadata.is_file() {
        return Err(bad(path, "it is not a file"));
    }
    if metadata.permissions().mode() & 0o111 == 0 {
        return Err(bad(path, "it is not executable (see `chmod +x`)"));
    }
    std::path::absolute(path).map_err(|error| bad(path, error))
}

/// Fails if a file is not a program for this host.
pub(crate) fn check_format(path: &Path) -> Result<(), SystemError> {
    let mut header = Vec::new();
    File::open(path)
        .and_then(|file| file.take(HEADER_BYTES).read_to_end(&mut header))
        .map_err(|error| bad(path, error))?;
    match incompatibility(path, &header) {
        Some(reason) if probe(path).is_err() => Err(bad(path, reason)),
        _ => Ok(()),
    }
}

fn bad(path: &Path, reason: impl ToString) -> SystemError {
    SystemError::BadBinary {
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}

/// Tests whether the kernel executes a file despite its header, as it does with an emulator in `binfmt_misc`. That
/// registry is not visible in a container.
fn probe(path: &Path) -> io::Result<()> {
    // Without `pre_exec`, this uses `posix_spawn`, which does not fall back to a shell.
    let mut child = Command::new(std::path::absolute(path)?)
        .arg("--help")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    child.kill()?;
    child.wait().map(drop)
}

/// Returns the reason why a file with this header cannot run natively.
fn incompatibility(path: &Path, header: &[u8]) -> Option<String> {
    let foreign = |platform: &str| {
        Some(format!(
            "it was built for {platform}, but this host is Linux {ARCH}"
        ))
    };
    let missing = |role: &str, path: &str| {
        (path.starts_with('/') && !Path::new(path).exists())
            .then(|| format!("its {role} {path:?} does not exist"))
    };
    let text = String::from_utf8_lossy(header);
    let first_line = text.split('\n').next().unwrap_or_default();
    match header {
        [] => Some("it is empty".to_owned()),
        [0x7f, b'E', b'L', b'F', ..] => match Elf::read(path).ok()? {
            None => Some("it is truncated".to_owned()),
            Some(Elf {
                architecture: ARCH,
                loader,
            }) => missing("dynamic loader", loader?.to_str()?),
            Some(elf) => foreign(&format!("Linux {}", elf.architecture)),
        },
        // Mach-O, in which the CPU type follows the magic number.
        [0xcf, 0xfa, 0xed, 0xfe, 7, ..] => foreign("macOS x86_64"),
        [0xcf, 0xfa, 0xed, 0xfe, 12, ..] => foreign("macOS aarch64"),
        [0xce | 0xcf, 0xfa, 0xed, 0xfe, ..] | [0xca, 0xfe, 0xba, 0xbe, ..] => foreign("macOS"),
        [b'#', b'!', ..] => missing(
            "interpreter",
            first_line[2..].trim_start().split([' ', '\t']).next()?,
        ),
        // A shell script runs even without `#!`.
        _ if !first_line.contains('\0') => None,
        [b'M', b'Z', ..] => foreign("Windows"),
        _ => Some("it is neither a Linux binary nor a script, and may be an archive".to_owned()),
    }
}
