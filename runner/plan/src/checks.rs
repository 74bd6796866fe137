//! Checks a plan against the capabilities of the store and the workloads, before a run creates anything.

use anyhow::{Context, anyhow, bail, ensure};
use keyquake_cluster::node_name;
use keyquake_nemesis::PlannedFault;
use keyquake_operator::{
    Call, FlagChange, KeyStep, ROLL, ROTATE_KEY, Release, Roll, Setup, check_step, split_build,
};
use keyquake_systems::SystemError;

use crate::{Encryption, Plan, names};

impl Plan {
    /// Rejects a plan that could not run on any host.
    ///
    /// # Errors
    /// Describes the first mistake in the plan and how to fix it.
    pub fn check(&self) -> anyhow::Result<()> {
        self.validate()?;
        self.check_build_names()?;
        let system = keyquake_systems::facts(self.cluster.configured_system());
        ensure!(
            system.cluster_sizes.contains(&self.cluster.nodes),
            "{} does not support a cluster of {}; `nodes` in its store file allows {:?}",
            self.cluster.system,
            self.cluster.nodes,
            system.cluster_sizes
        );
        for workload in &self.workloads {
            workload.check_against(system.capabilities(workload.protocol))?;
            ensure!(
                workload.name != &keyquake_workloads::COMMANDS || self.time.as_secs() <= 120,
                "workload commands needs a `time` of at most 2 minutes, because some of its data expires"
            );
        }
        let level = self.cluster.encryption;
        ensure!(
            system.has_rollout || [Encryption::Off, Encryption::Storage].contains(&level),
            "{} does not support encryption `{level}`, because its disk encryption is either on or off; use `storage`",
            self.cluster.system
        );
        ensure!(
            level != Encryption::Off || !system.always_encrypts,
            "{} always encrypts its disks; use encryption `storage`",
            self.cluster.system
        );
        let maintenance = system.maintenance.as_ref();
        let (mut has_key, mut has_rotated) = (level != Encryption::Off, false);
        for (number, step) in self.faults.iter().enumerate() {
            let refused = || place(number, step);
            let checked = check_step(step, maintenance);
            checked
                .map_err(|error| anyhow!(error))
                .with_context(refused)?;
            let key_step = self.key_step(step);
            let mistake = match key_step {
                None if step.kind == &ROTATE_KEY && !has_key => {
                    Some("there is no key to rotate; add encryption = \"storage\" to [cluster]")
                }
                None | Some(KeyStep::CrashInFirstStart) => None,
                Some(KeyStep::Enable) => has_key.then_some(
                    "the nodes have a key already; set encryption = \"off\" in [cluster]",
                ),
                Some(_) if !has_key => {
                    Some("the nodes have no key; add encryption = \"storage\" to [cluster]")
                }
                Some(step) => (step.follows_rotation() && !has_rotated)
                    .then_some("it must follow a `rotate-key` step"),
            };
            if let Some(mistake) = mistake {
                bail!("{}: {mistake}", refused());
            }
            has_key |= key_step == Some(KeyStep::Enable);
            has_rotated |= step.kind == &ROTATE_KEY;
        }
        let name = self.cluster.system.as_str();
        if !self.cluster.bugs.is_empty() && !system.is_built_in {
            return Err(SystemError::NoBugs(name).into());
        }
        if self.cluster.snapshot_every.is_some() && !system.takes_snapshots {
            return Err(SystemError::NoSnapshots(name).into());
        }
        if level != Encryption::Off && !system.has_encryption {
            return Err(SystemError::NoEncryption(name).into());
        }
        // The following checks only apply to the reference store, because its releases are the only ones known here.
        if system.is_built_in {
            for bug in &self.cluster.bugs {
                let known: Vec<_> = keyquake_node::bugs::catalogue()
                    .iter()
                    .map(|info| info.name)
                    .collect();
                let error = format!(
                    "there is no seeded bug `{bug}`; run `keyquake bugs` to list the seeded bugs"
                );
                bug.parse::<keyquake_node::bugs::Bug>()
                    .map_err(|_| names::unknown(error, bug, &known))?;
            }
            check_releases(self)?;
        }
        Ok(())
    }
}

fn parse(name: &str) -> anyhow::Result<Release> {
    let (name, _) = split_build(name);
    let known = Release::ALL.map(Release::as_str);
    let mut all = Release::ALL.into_iter();
    let found = all.find(|release| release.as_str().eq_ignore_ascii_case(name));
    found.ok_or_else(|| {
        let error = format!("unknown release '{name}'; known: {}", known.join(", "));
        names::unknown(error, name, &known)
    })
}

/// Returns the prefix of an error about a step, which identifies the step in the plan.
pub fn place(number: usize, step: &PlannedFault) -> String {
    let (number, title, start) = (number + 1, step.title(), step.describe_start());
    format!("fault {number} of the schedule (`{title}` {start}) is invalid")
}

fn rolls(plan: &Plan) -> impl Iterator<Item = (usize, &PlannedFault, Roll)> {
    let steps = plan.faults.iter().enumerate();
    let rolls = steps.filter(|(_, step)| step.kind == &ROLL);
    rolls.filter_map(|(number, step)| Some((number, step, Roll::of(step)?)))
}

/// The release and flags of a node at one point of the plan.
struct NodeState {
    name: String,
    release: Release,
    setup: Setup,
    /// Whether the plan sets this node's encryption flags one by one. Such a plan tests how a release handles each
    /// flag, so flags that the release doesn't support are allowed.
    one_by_one: bool,
}

/// Tracks each node through the plan, and checks that it never gets flags that its release doesn't support.
fn check_releases(plan: &Plan) -> anyhow::Result<()> {
    let mut states = initial_states(plan)?;
    for (number, step, roll) in rolls(plan) {
        let refused = || place(number, step);
        let release = roll
            .release
            .as_deref()
            .map(parse)
            .transpose()
            .with_context(refused)?;
        let named = step.target.named();
        for (position, state) in (0..).zip(&mut states) {
            // A role such as `leader` can resolve to any node, so a rolling restart that targets a role is applied to
            // all nodes.
            if !named.is_empty() && !named.contains(&position) {
                continue;
            }
            let change = &roll.flags;
            let all_at_once = change.encryption.is_some();
            state.one_by_one = is_one_by_one(change) || (state.one_by_one && !all_at_once);
            state.setup = state.setup.changed(change);
            state.release = release.unwrap_or(state.release);
            check_flags(state).with_context(refused)?;
        }
    }
    Ok(())
}

fn is_one_by_one(change: &FlagChange) -> bool {
    let all_at_once = FlagChange {
        encryption: change.encryption,
        ..FlagChange::default()
    };
    *change != all_at_once
}

fn check_flags(state: &NodeState) -> anyhow::Result<()> {
    let (node, release) = (&state.name, state.release);
    let (first, given) = (
        Release::FIRST_WITH_KEYS,
        state.setup != Setup::bare(state.setup.release),
    );
    ensure!(
        !given || state.one_by_one || release >= first,
        "{node} would get encryption flags on release {release}, but those flags require {first} or later; add \
         encryption = \"off\", or set the flags individually"
    );
    Ok(())
}

fn initial_states(plan: &Plan) -> anyhow::Result<Vec<NodeState>> {
    let cluster = &plan.cluster;
    let level = cluster.encryption;
    let state = |node: u16| {
        let name = node_name(node);
        let release = parse(cluster.initial_release(node))?;
        if let Some(needed) = level.changes().iter().copied().map(Call::needs).max() {
            ensure!(
                release >= needed,
                "encryption {level} needs release {needed} or later on every node, but {name} has {release}"
            );
        }
        Ok(NodeState {
            name,
            release,
            setup: match level {
                Encryption::Off => Setup::bare(Release::DEFAULT),
                _ => Setup::full(Release::DEFAULT),
            },
            one_by_one: false,
        })
    };
    parse(&cluster.release)?;
    (0..plan.all_nodes()).map(state).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_workload_that_starts_too_late() {
        let parse = |starts_at: &str| {
            Plan::parse(&format!(
                "format = 1\nseed = 1\ntime = \"10s\"\n[cluster]\nsystem = \"reference\"\nnodes = 3\n\
                 [[workloads]]\nname = \"register\"\nstarts-at = \"{starts_at}\"\n"
            ))
        };
        assert!(parse("9s").is_ok());
        let error = parse("10s").unwrap_err().to_string();
        assert!(error.contains("register starts at 10s"), "{error}");
    }
}
