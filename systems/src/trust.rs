//! Decides whether the store file that a plan embeds may run its commands. A plan may come from anyone's bug report.
//!
//! The built-in store files are trusted, and so are those that this process has read from their own files. Any other
//! needs an entry in the user's state directory. Running a store file adds its entry, and so does `keyquake store trust`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{env, fs, io};

use crate::name::SystemName;

/// The length of a digest, in hexadecimal digits.
const DIGEST_LENGTH: usize = 64;

#[derive(Debug, thiserror::Error)]
#[error(
    "the plan embeds a store file that you have not trusted. These commands would run with your privileges:\n  {}\n\
     If you trust them, run `keyquake store trust {digest}`, and repeat this command",
    commands.join("\n  ")
)]
pub struct Untrusted {
    commands: Vec<String>,
    digest: String,
}

/// The digests that are trusted for the rest of this process.
fn trusted_here() -> MutexGuard<'static, BTreeSet<String>> {
    static DIGESTS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    DIGESTS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Fails unless the user trusts this store.
pub fn check(system: SystemName) -> Result<(), Untrusted> {
    let SystemName::Described(store) = system else {
        return Ok(());
    };
    let (Some(commands), digest) = (store.embedded_commands(), store.digest()) else {
        return Ok(());
    };
    if trusted_here().contains(&digest) || entry(&digest).is_ok_and(|entry| entry.exists()) {
        return Ok(());
    }
    Err(Untrusted { commands, digest })
}

/// Trusts a store in this process. The guest of an exact run does this, because the host has checked the plan.
pub fn assume(system: SystemName) {
    if let SystemName::Described(store) = system {
        trusted_here().insert(store.digest());
    }
}

/// Records that the user has run a store, so that its stored plans can be replayed. Without a writable home directory,
/// they must be trusted later.
pub fn remember(system: SystemName) {
    if let SystemName::Described(store) = system
        && !store.is_built_in()
    {
        let _ = add(&store.digest());
    }
}

/// Trusts the store file with this digest from now on, and returns the file that records that.
pub fn add(digest: &str) -> io::Result<PathBuf> {
    if digest.len() != DIGEST_LENGTH || !digest.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        let message = format!(
            "expected the {DIGEST_LENGTH} hexadecimal digits that the refused command printed"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    }
    let entry = entry(&digest.to_ascii_lowercase())?;
    fs::create_dir_all(entry.with_file_name(""))?;
    fs::write(&entry, "")?;
    Ok(entry)
}

fn entry(digest: &str) -> io::Result<PathBuf> {
    let state = env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let state = state
        .filter(|dir| dir.is_absolute())
        .or_else(|| Some(env::home_dir()?.join(".local/state")))
        .ok_or_else(|| io::Error::other("you have no home directory; set XDG_STATE_HOME"))?;
    Ok(state.join("keyquake/trusted").join(digest))
}
