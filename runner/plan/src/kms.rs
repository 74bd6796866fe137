//! Checks that a plan has a KMS if its faults or steps need one, and that its cluster can use the KMS.

use anyhow::{bail, ensure};

use crate::checks::place;
use crate::{Encryption, Plan};

pub(super) fn check(plan: &Plan) -> anyhow::Result<()> {
    let cluster = &plan.cluster;
    let Some(kms) = cluster.kms else {
        if let Some(number) = plan.faults.iter().position(|entry| entry.kind.needs_kms) {
            bail!(
                "{}: the cluster has no KMS; add kms = \"vault\" or \"aws\" to [cluster], or generate the plan with --kms",
                place(number, &plan.faults[number])
            );
        }
        return Ok(());
    };
    let store = keyquake_systems::facts(cluster.system);
    ensure!(
        store.has_rollout,
        "{} cannot use a KMS, because it does not have the staged encryption rollout; remove --kms or `kms`",
        cluster.system
    );
    ensure!(
        cluster.encryption != Encryption::Off,
        "the KMS `{kms}` needs a cluster that starts with keys; set --encryption or `encryption` to keys, storage or \
         raft"
    );
    Ok(())
}
