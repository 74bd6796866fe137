//! Proves a key rotation by comparing the leader's key version before and after it.

use std::time::{Duration, Instant};

use keyquake_nemesis::Context;
use keyquake_record::RotationFacts;
use tokio::time::sleep;

use super::Maintenance;

/// How long to wait for a leader that reports its key version. This includes an election.
const REPORT_WITHIN: Duration = Duration::from_secs(15);
/// How long the leader must keep reporting the old version. A store may apply a rotation after it has responded.
const UNCHANGED_FOR: Duration = Duration::from_secs(1);
const QUERY_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct KeyVersions {
    pub before: u32,
    after: Option<u32>,
}

impl KeyVersions {
    /// Reads the version before a rotation. Also returns the leader that reported it.
    pub async fn before(
        store: &dyn Maintenance,
        context: &Context<'_>,
    ) -> Result<(Self, u16), String> {
        let deadline = Instant::now() + REPORT_WITHIN;
        loop {
            match query_leader(store, context).await {
                Ok((leader, before)) => {
                    return Ok((
                        Self {
                            before,
                            after: None,
                        },
                        leader,
                    ));
                }
                Err(error) if Instant::now() >= deadline => {
                    return Err(format!(
                        "failed to read the key version before the rotation: {error}"
                    ));
                }
                Err(_) => sleep(QUERY_INTERVAL).await,
            }
        }
    }

    /// Reads the version after a rotation, and returns the evidence. A rotation that `has_succeeded` according to the
    /// store must have increased the version.
    pub async fn confirm(
        &mut self,
        store: &dyn Maintenance,
        context: &Context<'_>,
        has_succeeded: bool,
    ) -> Result<String, String> {
        let before = self.before;
        let deadline = Instant::now() + REPORT_WITHIN;
        let mut unchanged_since = None;
        let mut was_disturbed = !has_succeeded;
        let after = loop {
            was_disturbed |= context.is_disturbed();
            match query_leader(store, context).await {
                Ok((_, version)) => {
                    if version > before
                        || unchanged_since.get_or_insert_with(Instant::now).elapsed()
                            >= UNCHANGED_FOR
                    {
                        break version;
                    }
                }
                Err(error) if Instant::now() >= deadline => {
                    let unknown =
                        format!("it is unknown whether the rotation took effect: {error}");
                    return if was_disturbed {
                        Ok(unknown)
                    } else {
                        Err(unknown)
                    };
                }
                Err(_) => {}
            }
            sleep(QUERY_INTERVAL).await;
        };
        self.after = Some(after);
        if after > before {
            return Ok(format!(
                "the rotation took effect: the key version rose from {before} to {after}"
            ));
        }
        let unchanged = format!(
            "the rotation did not take effect: the key version was {before} and is now {after}"
        );
        if has_succeeded {
            Err(unchanged)
        } else {
            Ok(unchanged)
        }
    }

    pub fn has_changed(&self) -> Option<bool> {
        self.after.map(|after| after > self.before)
    }

    pub fn facts(&self) -> RotationFacts {
        RotationFacts {
            key_changed: self.has_changed(),
            active_key: self.after,
            kills: Vec::new(),
        }
    }
}

/// Returns the leader and its key version.
async fn query_leader(
    store: &dyn Maintenance,
    context: &Context<'_>,
) -> Result<(u16, u32), String> {
    let leader = context.leader.leader().await.ok_or("there is no leader")?;
    let spec = context
        .cluster
        .spec(leader)
        .await
        .map_err(|error| error.to_string())?;
    match store.active_key(&spec).await {
        Ok(version) => Ok((leader, version)),
        Err(error) => Err(format!("`active-key` failed on {}: {error}", spec.id)),
    }
}
