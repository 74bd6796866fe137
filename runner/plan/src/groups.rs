//! Validates the Raft group settings of a plan, and rejects features that need a single group.

use anyhow::{Context, bail, ensure};
use keyquake_nemesis::{PlannedFault, Target};
use keyquake_operator::{Call, CallRequest, Leaders, MEMBER, ROLL, SAVE, transferred_group};
use keyquake_systems::{GROUPS_MAX, Sharding};

use super::checks::place;
use super::{ClusterPlan, Encryption, Plan};

/// The reason why the log can't be encrypted with several groups.
const NO_RAFT_CUTOVER: &str =
    "the store cannot enable Raft log encryption with more than one Raft group";

impl ClusterPlan {
    /// Returns the assignment of keys to groups.
    pub fn sharding(&self) -> Sharding {
        let mut sharding = Sharding::in_turn(self.groups);
        sharding.slots = self.slots.unwrap_or(sharding.slots);
        sharding
    }
}

pub(super) fn check(plan: &Plan) -> anyhow::Result<()> {
    let cluster = &plan.cluster;
    let groups = cluster.groups;
    ensure!(
        (1..=GROUPS_MAX).contains(&groups),
        "`groups` must be from 1 to {GROUPS_MAX}, not {groups}"
    );
    for group in cluster.slots.into_iter().flatten() {
        check_group(group, groups).context("invalid `slots`")?;
    }
    ensure!(
        cluster.leaders == Leaders::Together || (groups > 1 && cluster.nodes > 1),
        "`leaders = \"apart\"` needs several Raft groups and several nodes; add `groups = 2`"
    );
    if groups > 1 {
        ensure!(
            keyquake_systems::facts(cluster.system).has_raft_groups,
            "{} supports only one Raft group; remove `groups`",
            cluster.system
        );
        ensure!(
            cluster.nodes > 1 || keyquake_systems::facts(cluster.system).is_built_in,
            "{} needs at least two voters in each of several Raft groups; use more nodes, or one group",
            cluster.system
        );
        ensure!(
            cluster.encryption != Encryption::Raft,
            "{NO_RAFT_CUTOVER}; use encryption `storage`, or one group"
        );
        ensure!(
            cluster.spares == 0,
            "membership changes are not supported with several Raft groups; remove `spares`"
        );
    }
    for (number, step) in plan.faults.iter().enumerate() {
        check_entry(step, groups).with_context(|| place(number, step))?;
    }
    Ok(())
}

fn check_entry(entry: &PlannedFault, groups: u16) -> anyhow::Result<()> {
    if let Target::LeaderOf(group) = entry.target {
        check_group(group, groups)?;
    }
    check_group(transferred_group(entry), groups)?;
    if groups == 1 {
        return Ok(());
    }
    if [&MEMBER, &ROLL, &SAVE].contains(&entry.kind) {
        bail!("`{}` needs a cluster with a single Raft group", entry.kind);
    }
    let call = CallRequest::of(entry).map(|request| request.call);
    ensure!(call != Some(Call::EnableRaftEnvelope), NO_RAFT_CUTOVER);
    Ok(())
}

fn check_group(group: u16, groups: u16) -> anyhow::Result<()> {
    ensure!(
        (1..=groups).contains(&group),
        "there is no Raft group {group}: the number of groups is {groups}; set `groups` in [cluster] to add more"
    );
    Ok(())
}
