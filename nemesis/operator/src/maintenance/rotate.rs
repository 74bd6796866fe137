//! The `rotate-key` step, and its implementation for stores that rotate their key with a request. Other stores are
//! restarted with their next key.

use std::convert::Infallible;
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::NodeSpec;
use keyquake_nemesis::{Context, Fault, FaultKind, InFlight, PlannedFault, Target, Targets};
use keyquake_record::{FaultFacts, KeyChangeCrash, KeyChangeFacts, RotationFacts};

use super::interruption::{self, Failure};
use super::key_change::KeyVersions;
use super::{KeyRotation, Maintenance};

const NAME: &str = "rotate-key";
/// The delay before a failed query for the key version is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
const CRASH_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub static ROTATE_KEY: FaultKind = FaultKind {
    name: NAME,
    does: "sends the store file's `rotate` request to one node; without `rotate`, restarts nodes with a new encryption \
        key, one at a time, and the nodes keep the previous key to read older data",
    needs: "must be scheduled in a plan; the store file must have an [encryption] section",
    proves: "the key version increases, if the store file has `active-key`; each restarted node serves requests, and \
        one that fails to do so is reported as a finding",
    targets: Targets {
        fits: |target| *target == Target::All || (Targets::ONE_NODE.fits)(target),
        all: "\"all\", \"leader\", \"follower\" or one node",
        ..Targets::NODES
    },
    // Only an online rotation can have a single target.
    call: |_, target| (*target != Target::All).then_some(NAME),
    ..FaultKind::STEP
};

/// Rejects a `rotate-key` step that the store does not support.
pub(super) fn check(step: &PlannedFault, rotation: Option<KeyRotation>) -> Result<(), String> {
    if rotation.is_none() {
        return Err("this store cannot rotate its key: [encryption] in its store file needs `rotate`, or {previous-key} in `text`".to_owned());
    }
    if step.target != Target::All && rotation == Some(KeyRotation::Rolling) {
        return Err(format!(
            "the target of `{NAME}` must be \"all\", because this store restarts each node with its next key"
        ));
    }
    Ok(())
}

struct OnlineRotation<'a> {
    store: &'a dyn Maintenance,
    nodes: Vec<u16>,
    /// The state of the request, if a trigger may be waiting for it.
    flight: Option<InFlight>,
    versions: Option<KeyVersions>,
    is_acknowledged: bool,
    /// The crashes that started while the request was in flight.
    crashes: Vec<KeyChangeCrash>,
}

pub(super) fn make<'a>(
    store: &'a dyn Maintenance,
    nodes: Vec<u16>,
    flight: Option<&InFlight>,
) -> Box<dyn Fault + 'a> {
    Box::new(OnlineRotation {
        store,
        nodes,
        flight: flight.cloned(),
        versions: None,
        is_acknowledged: false,
        crashes: Vec::new(),
    })
}

impl OnlineRotation<'_> {
    /// Fires the `applying` triggers as soon as a node reports a key version above `before`.
    async fn watch_version(&self, node: &NodeSpec, before: u32) -> Infallible {
        if let Some(flight) = &self.flight {
            loop {
                match self.store.active_key(node).await {
                    Ok(version) if version > before => break,
                    // Do not sleep, because the rest of the rotation may take less than one tick of the timer.
                    Ok(_) => tokio::task::yield_now().await,
                    Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
                }
            }
            flight.report_effect(true);
        }
        std::future::pending().await
    }
}

#[async_trait]
impl Fault for OnlineRotation<'_> {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    /// Claims nothing, because faults may interrupt the request, and a node that exits during it is a finding.
    fn claimed_nodes(&self) -> Vec<u16> {
        Vec::new()
    }

    fn rotation(&self) -> Option<RotationFacts> {
        self.versions.as_ref().map(KeyVersions::facts)
    }

    fn facts(&self) -> FaultFacts {
        let is_confirmed = self.versions.as_ref().and_then(KeyVersions::has_changed) == Some(true);
        // After the crash, there may never be another leader that can confirm the new key.
        let was_visible = is_confirmed || self.flight.as_ref().is_some_and(InFlight::has_effect);
        // A crash that prevented the rotation came too early, and a leader that responded had already finished.
        let is_inside =
            |crash: &KeyChangeCrash| was_visible && !(crash.was_leader && self.is_acknowledged);
        FaultFacts {
            key_change: Some(KeyChangeFacts {
                call: NAME.to_owned(),
                is_confirmed,
                crashes: self.crashes.iter().copied().filter(is_inside).collect(),
            }),
            ..FaultFacts::default()
        }
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let (versions, leader) = KeyVersions::before(self.store, context).await?;
        let before = self.versions.insert(versions).before;
        let node = match self.nodes[..] {
            [node] => node,
            _ => leader,
        };
        let spec = context
            .cluster
            .spec(node)
            .await
            .map_err(|error| error.to_string())?;
        let flight = self.flight.clone().unwrap_or_default();
        flight.report_effect(false);
        let mut crashes = Vec::new();
        let mut record_crashes = || {
            if let Some(sent) = flight.first_sent() {
                let mut active = interruption::crashes_since(context, sent, leader);
                active.retain(|crash| !crashes.contains(crash));
                crashes.extend(active);
            }
        };
        // A brief crash can be healed before a request without a response times out.
        let watch_crashes = async {
            loop {
                tokio::time::sleep(CRASH_POLL_INTERVAL).await;
                record_crashes();
            }
        };
        let result = tokio::select! {
            biased;
            result = interruption::watch(context, node, self.store.rotate(&spec, &flight)) => result,
            never = self.watch_version(&spec, before) => match never {},
            never = watch_crashes => never,
        };
        record_crashes();
        self.crashes = crashes;
        // A cancelled request never marks itself as completed, so do it here.
        flight.mark_completed();
        self.is_acknowledged = result.is_ok();
        let id = &spec.id;
        match result {
            Ok(_) => Ok(format!("{id} acknowledged the rotation")),
            Err(Failure { error, faults }) => {
                let faults =
                    faults.ok_or_else(|| format!("the rotation failed on {id}: {error}"))?;
                Ok(format!(
                    "the rotation on {id} was interrupted by {faults}: {error}"
                ))
            }
        }
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let versions = self.versions.as_mut().ok_or("the rotation was not sent")?;
        let evidence = versions
            .confirm(self.store, context, self.is_acknowledged)
            .await;
        if let (Some(flight), Some(true)) = (&self.flight, versions.has_changed()) {
            flight.report_effect(true);
        }
        evidence
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo: key changes are permanent".to_owned())
    }
}
