//! The seeded bug `reads-by-wall-clock`. Old versions of strings are kept for a while, and a read returns the version
//! that was current at its wall-clock time.

use std::collections::HashMap;
use std::sync::{MutexGuard, PoisonError};

use crate::bugs::{self, Bug};
use crate::fsm::view::Value;
use crate::fsm::{Fsm, FsmError, View, Writes, rows};
use crate::wire::{Command, Step, command::Body, step::Op};

/// How long an older version is kept, in milliseconds.
const KEPT: u64 = 60_000;

/// Old versions by user key, oldest first, each with the time at which it was replaced.
pub(super) type Versions = HashMap<Vec<u8>, Vec<(u64, Option<Value>)>>;

impl Fsm {
    fn versions(&self) -> MutexGuard<'_, Versions> {
        let versions = self.seeded.versions.lock();
        versions.unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps the versions that a command is about to replace.
    pub(in crate::fsm) fn keep_versions(&self, view: &View<'_>) -> Result<(), FsmError> {
        if !bugs::on(Bug::ReadsByWallClock) {
            return Ok(());
        }
        let (now, mut versions) = (view.now(), self.versions());
        for user_key in view.writes().keys() {
            let older = versions.entry(user_key.clone()).or_default();
            older.retain(|(replaced_ms, _)| replaced_ms + KEPT > now);
            older.push((now, view.before(user_key)?));
        }
        Ok(())
    }

    /// Returns the version that was current at `time_ms`. The read sees this version instead of the latest one.
    pub(in crate::fsm) fn version_at(&self, command: &Command, time_ms: u64) -> Writes {
        let user_key = match &command.body {
            Some(Body::Single(Step { op: Some(op) })) => match op {
                Op::Get(get) => rows::redis_string(&get.key),
                Op::RawGet(get) => get.key.to_vec(),
                _ => return Writes::new(),
            },
            _ => return Writes::new(),
        };
        let versions = self.versions();
        let mut older = versions.get(&user_key).into_iter().flatten();
        let Some((_, version)) = older.find(|(replaced_ms, _)| *replaced_ms > time_ms) else {
            return Writes::new();
        };
        bugs::took_effect(Bug::ReadsByWallClock);
        Writes::from([(user_key, version.clone())])
    }
}
