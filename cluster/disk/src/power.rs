//! Simulates a power loss and checks which states it can leave.

use std::collections::BTreeSet;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::{fs, io};

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::changes::Changes;
use crate::chooser::Chooser;
use crate::compare;
use crate::file_system::FileSystem;
use crate::files::Files;
use crate::lock::lock;
use crate::loss::{Loss, Lost};
use crate::torn::any_is_torn;

impl Files {
    /// Reverts some or all of the changes that are not durable, depending on `loss`.
    pub fn lose(&self, loss: Loss) -> io::Result<Lost> {
        let mut changes = lock(&self.changes);
        let mut lost = Lost {
            entries: changes.len(),
            ..Lost::default()
        };
        let journal = match loss {
            Loss::Unsynced => {
                changes.lose()?;
                0
            }
            Loss::Like(file_system, seed) => {
                let states = self.journal_states(&mut changes, file_system)?;
                let mut random = ChaCha8Rng::seed_from_u64(seed);
                let journal = states[random.random_range(0..states.len())];
                changes.lose_after(journal)?;
                changes.keep_all()?;
                journal
            }
        };
        for node in self.nodes.all() {
            let mut unsynced = lock(&node.unsynced);
            if unsynced.is_empty() {
                continue;
            }
            lost.files += 1;
            let file = node.file()?;
            // The name is only for display, so it is omitted on a host without `/proc`.
            let path =
                fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).unwrap_or_default();
            lost.names.extend(
                path.file_name()
                    .map(|name| name.to_string_lossy().into_owned()),
            );
            match loss {
                Loss::Unsynced => unsynced.lose(file)?,
                Loss::Like(file_system, seed) => {
                    // Inode numbers differ between runs.
                    let name = node.path().into_os_string().into_encoded_bytes();
                    let seed = name
                        .iter()
                        .fold(seed, |seed, byte| seed.wrapping_mul(257) ^ u64::from(*byte));
                    let mut chooser = Chooser::new(file_system, seed);
                    let writes = unsynced.recent_writes(file)?;
                    unsynced.lose_some(file, file_system, journal, &mut chooser)?;
                    if any_is_torn(&writes, file)? {
                        lost.torn.push(node.path());
                    }
                }
            }
        }
        lost.names.sort();
        lost.torn.sort();
        drop(changes);
        self.nodes.forget_all();
        Ok(lost)
    }

    /// Returns the possible commit points of the journal as change numbers, in ascending order. As a side effect,
    /// changes that this file system always preserves become durable.
    fn journal_states(
        &self,
        changes: &mut Changes,
        file_system: FileSystem,
    ) -> io::Result<Vec<u64>> {
        let written = self.journal.written(file_system);
        if !file_system.syncs_journal() {
            changes.keep_synced()?;
        }
        let mut numbers: BTreeSet<u64> = changes.numbers().collect();
        for node in self.nodes.all() {
            numbers.extend(lock(&node.unsynced).journaled_changes());
        }
        let later = numbers.range(written + 1..).map(|number| number - 1);
        Ok(later.chain([u64::MAX]).collect())
    }

    /// Checks whether a power loss could leave the directory tree at `found`, by rolling the journal back one commit
    /// point at a time and comparing the trees. If no state matches, the inner error describes each mismatch.
    pub fn may_leave(
        &self,
        file_system: FileSystem,
        found: &Path,
    ) -> io::Result<Result<(), String>> {
        let mut changes = lock(&self.changes);
        let mut reasons = String::new();
        for journal in self
            .journal_states(&mut changes, file_system)?
            .into_iter()
            .rev()
        {
            changes.lose_after(journal)?;
            match compare::trees(&self.nodes, file_system, journal, found)? {
                Ok(()) => return Ok(Ok(())),
                Err(reason) => {
                    reasons +=
                        &format!("if the journal was committed up to change {journal}: {reason}\n")
                }
            }
        }
        Ok(Err(reasons))
    }
}
