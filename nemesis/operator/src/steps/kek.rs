//! The `rotate-kek` and `destroy-kek` steps, which change the versions of the key-encryption key in the KMS.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::KmsKey;
use keyquake_nemesis::{Context, Fault, FaultKind, Target, Targets};
use keyquake_record::counted;

use super::{ResolvedEntry, StepContext, Supervision};

/// How long members may take to apply a rewrap.
const REWRAP_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

const KEK_STEP: FaultKind = FaultKind {
    needs: "must be scheduled in a plan; the cluster must use a KMS (`kms`)",
    needs_kms: true,
    holds_nodes: false,
    targets: Targets {
        fits: |target| *target == Target::Leader,
        all: "\"leader\"",
        defaults_to_leader: true,
        ..Targets::NODES
    },
    ..FaultKind::STEP
};

pub static ROTATE_KEK: FaultKind = FaultKind {
    name: "rotate-kek",
    does: "creates a new version of the KEK in the KMS; older versions remain usable for unwrapping",
    proves: "the KMS encrypts with the new version",
    ..KEK_STEP
};

pub static DESTROY_KEK: FaultKind = FaultKind {
    name: "destroy-kek",
    does: "destroys all old versions of the KEK in the KMS, once no member's sidecar has a key that is wrapped with \
        them",
    proves: "the KMS rejects every key that these versions wrapped",
    ..KEK_STEP
};

struct KekStep<'a> {
    supervision: &'a Supervision<'a>,
    destroys: bool,
}

pub(super) fn rotate<'a>(
    supervision: &'a Supervision<'a>,
    _: ResolvedEntry<'_>,
) -> Result<Box<dyn Fault + 'a>, String> {
    Ok(Box::new(KekStep {
        supervision,
        destroys: false,
    }))
}

pub(super) fn destroy<'a>(
    supervision: &'a Supervision<'a>,
    _: ResolvedEntry<'_>,
) -> Result<Box<dyn Fault + 'a>, String> {
    Ok(Box::new(KekStep {
        supervision,
        destroys: true,
    }))
}

/// Returns a member whose sidecar contains a key that is still wrapped with an old version of the KEK.
async fn member_with_old_wrap(
    context: &StepContext<'_>,
    key: &KmsKey,
) -> Result<Option<String>, String> {
    for node in context.run.members() {
        let spec = context
            .run
            .cluster
            .spec(node)
            .await
            .map_err(|error| error.to_string())?;
        for wrapped in context.operator.wrapped_keys(&spec) {
            if !key.is_current(&wrapped).await {
                return Ok(Some(spec.id));
            }
        }
    }
    Ok(None)
}

#[async_trait]
impl Fault for KekStep<'_> {
    fn nodes(&self) -> Vec<u16> {
        Vec::new()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let key = context.cluster.kms().ok_or("the cluster has no KMS")?.key();
        if !self.destroys {
            return Ok(format!(
                "the KMS now encrypts with version {} of the KEK",
                key.rotate().await?
            ));
        }
        let deadline = Instant::now() + REWRAP_TIMEOUT;
        while let Some(member) = member_with_old_wrap(&self.supervision.at(context), key).await? {
            if Instant::now() > deadline {
                return Err(format!(
                    "nothing was destroyed, because {member} still needs an old version of the KEK; run `rewrap-deks` \
                     first"
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let rejected = key.destroy_old_versions().await?;
        Ok(format!(
            "the KMS rejects {}",
            counted(rejected, "old wrapped key")
        ))
    }

    async fn check(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("the KEK was changed".to_owned())
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo".to_owned())
    }
}
