//! Checks that run before a node is started.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::unistd::{AccessFlags, Uid, access, geteuid};

use super::RuntimeError;
use crate::spec::NodeSpec;

/// Returns the absolute path of the first executable file with this name in `PATH`.
pub fn find_on_path(binary: impl AsRef<Path>) -> Option<PathBuf> {
    let search_path = std::env::var_os("PATH")?;
    let found = std::env::split_paths(&search_path)
        .map(|dir| dir.join(&binary))
        .find(|path| path.is_file() && access(path, AccessFlags::X_OK).is_ok())?;
    std::path::absolute(found).ok()
}

/// Resolves the node's binary like a shell would, and checks that it can be run.
pub(super) fn check_binary(spec: &NodeSpec) -> Result<PathBuf, RuntimeError> {
    let binary = &spec.launch.program;
    let not_found = || RuntimeError::ProgramNotFound {
        node: spec.id.clone(),
        program: binary.clone(),
    };
    if binary.components().count() == 1 && !binary.is_absolute() {
        return find_on_path(binary).ok_or_else(not_found);
    }
    let refuse = |reason: String| RuntimeError::NotExecutable {
        node: spec.id.clone(),
        program: binary.clone(),
        reason,
    };
    match fs::metadata(binary) {
        Err(error) if error.kind() == ErrorKind::NotFound => Err(RuntimeError::ProgramNotFound {
            node: spec.id.clone(),
            program: binary.clone(),
        }),
        Err(error) => Err(refuse(error.to_string())),
        Ok(meta) if meta.is_dir() => Err(refuse("it is a directory".into())),
        Ok(meta) if !can_kill(meta.mode(), meta.uid(), geteuid()) => {
            Err(RuntimeError::NotKillable {
                node: spec.id.clone(),
                program: binary.clone(),
                owner: meta.uid(),
            })
        }
        Ok(_) => match access(binary, AccessFlags::X_OK) {
            Ok(()) => Ok(binary.clone()),
            Err(error) => Err(refuse(error.desc().to_owned())),
        },
    }
}

/// Returns whether `user` can kill a process that runs a binary with this mode and owner.
fn can_kill(mode: u32, owner: u32, user: Uid) -> bool {
    const SET_USER_ID: u32 = 0o4000;
    // Inside a user namespace, files whose owner is not mapped appear to have this UID. The set-user-ID bit has no
    // effect on such files.
    const OUTSIDER: u32 = 65_534;
    mode & SET_USER_ID == 0 || user.is_root() || [user.as_raw(), OUTSIDER].contains(&owner)
}

/// Builds a descriptive error for a binary that passed the checks but failed to spawn.
pub(super) fn not_started(spec: &NodeSpec, binary: PathBuf, source: io::Error) -> RuntimeError {
    let node = spec.id.clone();
    match source.kind() {
        // The file exists, so `ENOENT` must refer to its interpreter.
        ErrorKind::NotFound => RuntimeError::NotExecutable {
            node,
            program: binary,
            reason: "its interpreter or loader is missing".into(),
        },
        ErrorKind::PermissionDenied => RuntimeError::NotExecutable {
            node,
            program: binary,
            reason: source.to_string(),
        },
        _ => RuntimeError::Io {
            node,
            what: "start",
            source,
        },
    }
}

/// Creates the directory if needed and checks that it is writable. No test file is written, because starting a node
/// must not modify its data directory.
pub fn check_directory(
    spec: &NodeSpec,
    role: &'static str,
    path: &Path,
) -> Result<(), RuntimeError> {
    let refuse = |done, source| RuntimeError::Directory {
        node: spec.id.clone(),
        role,
        path: path.to_owned(),
        done,
        source,
    };
    fs::create_dir_all(path).map_err(|source| refuse("created", source))?;
    access(path, AccessFlags::W_OK | AccessFlags::X_OK)
        .map_err(|error| refuse("written to", error.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cannot_kill_setuid_binary_of_other_user() {
        let user = Uid::from_raw(1000);
        assert!(!can_kill(0o104_755, 0, user));
        assert!(can_kill(0o104_755, 0, Uid::from_raw(0)));
        assert!(can_kill(0o104_755, 1000, user));
        // The process can be killed if the binary is only set-group-ID, or belongs to another user but is not
        // set-user-ID.
        assert!(can_kill(0o102_755, 0, user));
        assert!(can_kill(0o100_755, 0, user));
    }
}
