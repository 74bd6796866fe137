//! Registers whose values have versions, as in etcd. Values have the form `[version value]`, with `nil` as the
//! version in invocations. The values are checked for linearizability, and the versions only for consistency with
//! real time.

use rustc_hash::{FxHashMap, FxHashSet};

use super::keys::Refused;
use super::model::Time;
use super::values::ValueId;
use crate::history::stream::{Call, Outcome, known};

struct ObservedVersion {
    start: Time,
    finish: Time,
    version: i64,
    /// Whether the operation created this version.
    changes: bool,
}

#[derive(Default)]
pub(super) struct Versions {
    told: FxHashMap<ValueId, Vec<ObservedVersion>>,
}

fn no_version() -> Refused {
    Refused::Reading(
        "this operation has no version, but other operations have the form [version value]"
            .to_owned(),
    )
}

impl Versions {
    pub fn has_any(&self) -> bool {
        !self.told.is_empty()
    }

    /// Returns the call with its versions removed, and the version in its response.
    pub fn split<'a>(call: &Call<'a>) -> Result<(Call<'a>, Option<i64>), Refused> {
        let input = match call.input.pair() {
            Some([version, request]) if version.is_nil() => request,
            Some(_) => return Err(no_version()),
            // Some clients send only the value.
            None => call.input,
        };
        if call.outcome != Outcome::Ok || call.output.is_nil() {
            let call = Call { input, ..*call };
            return Ok((call, None));
        }
        let Some([version, output]) = call.output.pair() else {
            return Err(no_version());
        };
        let repeats = input.is_nil() || call.function != Some(known::WRITE) || input == output;
        if !(version.is_nil() || version.int().is_some()) || !repeats {
            return Err(no_version());
        }
        let call = Call {
            input,
            output,
            ..*call
        };
        Ok((call, version.int()))
    }

    pub fn add(&mut self, key: ValueId, [start, finish]: [Time; 2], call: &Call<'_>, version: i64) {
        self.told.entry(key).or_default().push(ObservedVersion {
            start,
            finish,
            version,
            changes: !matches!(call.function, Some(known::READ | known::GET)),
        });
    }

    /// Finds a contradiction between versions and real time, such as a response that reports an older version than an
    /// earlier response did.
    pub fn contradiction(&mut self, key: ValueId) -> Option<String> {
        let reported = self.told.get_mut(&key)?;
        let mut finishes: Vec<(Time, i64)> = reported
            .iter()
            .map(|reported| (reported.finish, reported.version))
            .collect();
        finishes.sort_unstable();
        reported.sort_unstable_by_key(|reported| reported.start);
        let (mut finishes, mut latest) = (finishes.into_iter().peekable(), i64::MIN);
        let mut created = FxHashSet::default();
        for reported in reported {
            while let Some((_, version)) = finishes.next_if(|&(finish, _)| finish < reported.start)
            {
                latest = latest.max(version);
            }
            let is_old =
                reported.version < latest || reported.changes && reported.version == latest;
            let is_twice = reported.changes && !created.insert(reported.version);
            let version = reported.version;
            let problem = if is_old {
                format!(
                    "an operation returned version {version}, although version {latest} had been returned before it \
                     started"
                )
            } else if is_twice {
                format!("two updates created version {version}")
            } else {
                continue;
            };
            return Some(format!(
                "the values are linearizable, but their versions are not: {problem}"
            ));
        }
        None
    }
}
