//! Generates a plan from a seed, subject to the given options.

mod clocks;
mod crash_points;
mod empty;
mod episodes;
mod events;
mod groups;
mod length;
mod links;
mod long_fault;
mod maintenance;
mod next_key;
mod operator;
mod options;
mod scenario;
mod state;
mod sustained;
mod swarm;
mod variety;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::ensure;
use keyquake_cluster::{Groups, NetworkKind, node_name};
use keyquake_nemesis::{FAULTS, FILE_DAMAGE, FaultKind, hits_clients};
use keyquake_operator::{
    CATALOGUE, InitialCluster, Release, Scenario, UNNAMED_RELEASE, generate_lifecycle,
};
use keyquake_systems::SystemName;
use keyquake_workloads::{Load, REGISTER, Target, Workload, WorkloadOptions};

use crate::names::unknown;
use crate::untried::{self, NONE, OPERATOR};
use crate::version::newest;
use crate::{ClusterPlan, DiskSize, Encryption, FORMAT, Plan, Programs, default_release};

pub use self::events::expected_events;
pub use self::length::plan;
use self::maintenance::MaintenanceSteps;
pub use self::options::{PlanOptions, TrialSchedule};
pub use self::state::FULL_SPEED;
pub use self::sustained::sustained_time;

/// The number of candidate schedules from which a run's schedule is chosen.
const CANDIDATES: u64 = 8;

/// What a plan is generated for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// A single run, which tries each requested fault and many workloads.
    Run,
    /// One of many trials, each of which concentrates on a few patterns of faults and a few workloads.
    Trial,
}

/// The host capabilities that determine which faults can be injected.
#[derive(Clone, Copy)]
pub struct HostCapabilities<'a> {
    /// The network that runs use. `None` allows all faults.
    pub network: Option<&'a NetworkKind>,
    /// Whether processes can [lose power](keyquake_cluster::can_lose_power).
    pub power: bool,
}

/// Generates the plan for a seed, for a caller that compares the plans of many seeds.
///
/// `tried` counts the [outcomes](expected_outcomes) of operator steps in earlier plans, and the generator prefers rare
/// ones. If no faults are requested, all faults that the host supports are used. `binaries` provides the releases of an
/// external store.
pub fn candidate_plan(
    shape: &PlanOptions,
    binaries: &Programs,
    host: HostCapabilities<'_>,
    tried: &BTreeMap<String, u32>,
) -> anyhow::Result<Plan> {
    let seed = shape.seed.unwrap_or_else(random_seed);
    let time = shape.time.unwrap_or(length::USUAL);
    plan_with_duration(time, (seed, Purpose::Trial), shape, binaries, host, tried)
}

/// Checks whether operator steps can be generated for a store, assuming that storage encryption is enabled.
pub fn has_operator(system: SystemName) -> bool {
    let store = keyquake_systems::facts(system);
    let cluster = ClusterPlan {
        encryption: Encryption::Storage,
        ..ClusterPlan::new(system, 3)
    };
    match &store.maintenance {
        Some(maintenance) => MaintenanceSteps::of(&cluster, maintenance).is_ok(),
        None => store.has_rollout,
    }
}

/// Returns the plan of a built-in scenario.
pub fn scenario_plan(scenario: &Scenario, shape: &PlanOptions) -> anyhow::Result<Plan> {
    let seed = shape.seed.unwrap_or_else(random_seed);
    scenario::plan(scenario, seed, list("--bug", &shape.cluster.bugs)?, shape)
}

fn random_seed() -> u64 {
    u64::from(rand::random::<u32>())
}

/// Generates the plan for a seed. For a single run, this is the most eventful of several candidates.
fn plan_with_duration(
    time: Duration,
    (seed, purpose): (u64, Purpose),
    shape: &PlanOptions,
    binaries: &Programs,
    HostCapabilities { network, power }: HostCapabilities<'_>,
    tried: &BTreeMap<String, u32>,
) -> anyhow::Result<Plan> {
    let cluster = &shape.cluster;
    let links = network.is_none_or(|network| network.capabilities().links);
    // This reads several files, and most plans do not need the result.
    let groups = LazyCell::new(|| match network {
        Some(NetworkKind::Namespace | NetworkKind::Loopback { .. }) => Groups::possible().is_ok(),
        Some(NetworkKind::Container { .. }) | None => true,
    });
    let power = power && cluster.runtime.is_process();
    let has_kms = cluster.kms.is_some();
    let fault_args = list("--faults", &shape.faults)?;
    let (operator, named) = operator::split(&fault_args)?;
    let without = operator::without(&list("--without", &shape.without)?, operator)?;
    let by_name = match named.as_slice() {
        [] => Vec::new(),
        named => kinds(named, cluster.nodes)?,
    };
    let enabled: Vec<&'static FaultKind> = match named.as_slice() {
        [] if !operator => FAULTS
            .into_iter()
            .filter(|kind| !kind.only_by_name || (kind.needs_kms && has_kms))
            .filter(|kind| links || !kind.needs_links)
            .filter(|kind| !kind.needs_groups || *groups)
            .filter(|kind| power || !kind.needs_power)
            .collect(),
        _ => by_name.concat(),
    };
    ensure!(
        !(operator && enabled.contains(&&FILE_DAMAGE)),
        "`{FILE_DAMAGE}` can't be combined with `{OPERATOR}`; remove one of them from --faults"
    );
    if let Some(kind) = enabled.iter().find(|kind| kind.needs_kms && !has_kms) {
        anyhow::bail!(
            "`{kind}` needs a KMS; add --kms vault or --kms aws, or remove the fault from --faults"
        );
    }
    let (release, releases) = releases(&list("--release", &shape.release)?)?;
    let system = cluster.system;
    let store = keyquake_systems::facts(system);
    let release = release
        .or_else(|| (store.is_built_in && has_kms).then(|| Release::R9.to_string()))
        .or_else(|| store.is_built_in.then(default_release))
        .or_else(|| newest_of_all(&releases, cluster.nodes))
        .unwrap_or_else(|| UNNAMED_RELEASE.to_owned());
    // The reference store preallocates nothing.
    let logs = if store.is_built_in { 1 } else { cluster.groups };
    let mut plan = Plan {
        format: FORMAT,
        seed,
        time,
        untried: Vec::new(),
        require: Vec::new(),
        probe: true,
        cluster: ClusterPlan {
            release,
            snapshot_every: (cluster.snapshot_every).or(variety::snapshot_every(seed, system)),
            disk: enabled
                .iter()
                .any(|kind| kind.needs_disks)
                .then_some(DiskSize::for_logs(logs)),
            bugs: list("--bug", &cluster.bugs)?,
            releases,
            encryption: cluster.encryption.for_store(system),
            ..cluster.clone()
        },
        workloads: workloads(shape, seed, time)?,
        faults: Vec::new(),
        must: None,
    };
    // The `Pauses` load pattern tests an idle cluster. Turn off the availability probe for it, because the probe would
    // keep the cluster busy.
    plan.probe = plan
        .workloads
        .iter()
        .any(|workload| workload.load != Load::Pauses);
    // The rollout rules do not apply to stores defined by a store file.
    let maintenance = store.maintenance.as_ref();
    let maintenance_steps = maintenance
        .filter(|_| operator)
        .map(|store| MaintenanceSteps::of(&plan.cluster, store))
        .transpose()?;
    let has_groups = cluster.groups > 1;
    let follows_model = operator && maintenance_steps.is_none() && !has_groups;
    let tests_kms = (purpose == Purpose::Run || shape.schedule == TrialSchedule::Kms)
        && enabled.iter().any(|kind| kind.needs_kms);
    let lifecycle_release =
        operator::lifecycle_release(&plan.cluster, tests_kms).filter(|_| follows_model);
    let walks_rollout = follows_model && lifecycle_release.is_none();
    if let Some(maintenance_steps) = &maintenance_steps {
        plan.cluster.spares = maintenance_steps.spares();
    } else if walks_rollout {
        plan.cluster.spares = operator::spares(cluster.nodes);
        plan.cluster.collide = variety::collides(seed, plan.cluster.spares);
    }
    let is_slow = enabled
        .iter()
        .any(|kind| kind.needs_power || kind.needs_switch);
    // A store with a store file may keep all its data in one file, which every disk copy stores again. Late crashes
    // test the largest values, and need few copies.
    let copies_everything = maintenance.is_some()
        && plan.cluster.encryption != Encryption::Off
        && shape.schedule != TrialSchedule::LateCrashes;
    let longest = if operator || copies_everything {
        Some(variety::LONGEST_COPIED)
    } else {
        is_slow.then_some(variety::LONGEST_SLOW)
    };
    if let Some(longest) = longest {
        let large = plan.workloads.iter_mut().filter(|one| one.large_values);
        large.for_each(|one| one.longest_value = longest);
    }
    let initial_cluster = if walks_rollout {
        Some(InitialCluster {
            // The estimate can be wrong, which makes a run inconclusive. That is acceptable only for one trial of many.
            snapshot_within: operator::snapshot_within(&plan).filter(|_| purpose == Purpose::Trial),
            tests_guards: shape.schedule == TrialSchedule::Guards,
            filter: shape.filter.clone(),
            ..operator::initial_cluster(&plan.cluster, binaries, without.clone(), tried)?
        })
    } else {
        None
    };
    // Rollout steps and Raft group steps need the cluster's state to be predictable, so plans with such steps don't use
    // the swarm schedule, whose faults can overlap or hit a majority.
    let is_swarm = purpose == Purpose::Trial && (!operator || maintenance_steps.is_some());
    let has_long_fault = !is_swarm && !operator && variety::has_long_fault(seed);
    let focused = match shape.schedule {
        _ if operator => None,
        TrialSchedule::Sustained => {
            sustained::generate(seed, time, cluster.nodes, &enabled, store.recovery_bound)
        }
        TrialSchedule::Links => links::generate(seed, time, cluster.nodes, &by_name),
        _ => None,
    };
    // The seeds of the candidate schedules differ only in their upper 32 bits. Choices that must cycle through all
    // values over consecutive seeds use the lower 32 bits, so they are the same for all candidates.
    let with_schedule = |candidate: u64| {
        let seed = seed.wrapping_add(candidate << 32);
        let mut faults = match &initial_cluster {
            Some(beginning) => keyquake_operator::generate(seed, time, &by_name, beginning),
            None if let Some(faults) = &focused => faults.clone(),
            None if let Some(release) = &lifecycle_release => generate_lifecycle(
                seed,
                time,
                (cluster.nodes, has_kms),
                release,
                &enabled,
                &without,
            ),
            None if is_swarm => swarm::generate(
                seed,
                time,
                cluster.nodes,
                &enabled,
                maintenance_steps.as_ref(),
                shape.schedule,
                store.recovery_bound,
            ),
            None => keyquake_nemesis::generate::generate(seed, time, cluster.nodes, &enabled),
        };
        if let Some(maintenance_steps) = maintenance_steps.as_ref().filter(|_| !is_swarm) {
            faults = maintenance_steps.between(faults, time, seed);
        }
        if has_groups {
            groups::aim_at_groups(&mut faults, cluster.groups, seed);
        }
        if has_groups && operator {
            faults = groups::with_steps(faults, &plan.cluster, &without, (seed, time));
        }
        let mut untried = untried::of(&fault_args, &faults);
        let mut time = time;
        if has_long_fault
            && let Some((others, longer)) = long_fault::with_long_fault(
                &faults,
                time,
                shape.time.is_none(),
                !plan.probe,
                &store,
            )
        {
            let missing = untried::of(&fault_args, &others);
            if missing.len() <= untried.len() {
                (untried, faults, time) = (missing, others, longer);
            }
        }
        if !operator && !is_swarm {
            clocks::over_next_faults(&mut faults);
        }
        if !plan.cluster.runtime.is_process() {
            // With containers, links to clients can't be impaired, so use the links between nodes instead.
            let of_clients = faults.iter_mut().filter(|planned| hits_clients(planned));
            of_clients.for_each(|planned| drop(planned.details.remove("with")));
        }
        Plan {
            time,
            untried,
            faults,
            ..plan.clone()
        }
    };
    let candidates = match purpose {
        Purpose::Run => CANDIDATES,
        Purpose::Trial => 1,
    };
    let chosen = events::most_eventful((0..candidates).map(with_schedule));
    let mut plan = chosen.unwrap_or(plan);
    if focused.is_some() {
        state::keep_steady(&mut plan);
    } else if is_swarm {
        state::vary(&mut plan, shape);
        match (shape.schedule, maintenance_steps.as_ref()) {
            (TrialSchedule::Empty, steps) => empty::restart_first(&mut plan, &enabled, steps),
            (TrialSchedule::CrashPoints, Some(steps)) if power => {
                crash_points::replace_schedule(&mut plan, &enabled, steps);
            }
            _ => {}
        }
    }
    if fault_args.is_empty() && next_key::can_rotate_key(&plan) {
        next_key::append_rotation(&mut plan);
    }
    Ok(plan)
}

/// Returns the outcomes that the rollout rules expect of the plan's steps. The set is empty for unknown releases.
pub fn expected_outcomes(plan: &Plan) -> BTreeSet<String> {
    let beginning = operator::initial_cluster(
        &plan.cluster,
        &Programs::default(),
        Vec::new(),
        &BTreeMap::new(),
    );
    let outcomes = |beginning| keyquake_operator::expected_outcomes(&plan.faults, &beginning);
    beginning.map(outcomes).unwrap_or_default()
}

/// Returns the fault kinds that each name selects: several for a family such as `partition`, and none for `none`.
fn kinds(args: &[String], nodes: u16) -> anyhow::Result<Vec<Vec<&'static FaultKind>>> {
    if args.iter().any(|arg| arg == NONE) {
        ensure!(
            args.len() == 1,
            "--faults none can't be combined with other faults"
        );
        return Ok(Vec::new());
    }
    let mut names = Vec::new();
    for arg in args {
        let all = CATALOGUE.family(arg).map_err(|error| {
            let known = CATALOGUE.names();
            unknown(
                error,
                arg,
                &[&known[..], &operator::SPECIAL_FAULT_NAMES].concat(),
            )
        })?;
        let needed = all.iter().map(|kind| kind.nodes_min).min();
        ensure!(
            needed.is_none_or(|needed| nodes >= needed),
            "`{arg}` needs at least {} nodes, but the cluster has {nodes}; increase --nodes, or remove `{arg}`",
            needed.unwrap_or_default()
        );
        if let Some(name) = all.iter().find(|name| name.step) {
            anyhow::bail!(
                "`{name}` is an operator step and cannot be generated on its own; use `{OPERATOR}` to generate all \
                 steps, or write the step in a plan (docs/operator-steps.md)"
            );
        }
        names.push(all);
    }
    Ok(names)
}

/// Parses `RELEASE` and `n1=RELEASE,n2=OTHER` into the default release and the per-node releases.
fn releases(args: &[String]) -> anyhow::Result<(Option<String>, BTreeMap<String, String>)> {
    let mut all = None;
    let mut some = BTreeMap::new();
    for arg in args {
        match arg.split_once('=') {
            Some((node, release)) => {
                let (node, release) = (node.trim(), release.trim());
                let before = some.insert(node.to_owned(), release.to_owned());
                ensure!(before.is_none(), "--release names {node} twice");
            }
            None => ensure!(
                all.replace(arg.clone()).is_none(),
                "--release specifies more than one default release; use NODE=RELEASE for individual nodes"
            ),
        }
    }
    Ok((all, some))
}

/// Returns the newest release, if a release was specified for every member. Nodes that join later use this release.
fn newest_of_all(releases: &BTreeMap<String, String>, nodes: u16) -> Option<String> {
    let mut members = (0..nodes).map(node_name);
    let are_named = members.all(|node| releases.contains_key(&node));
    let mut names = releases.values().map(String::as_str);
    // If the release names cannot be ordered, pick one anyway. Code that depends on the order rejects such names later.
    let newest = newest(names.clone()).unwrap_or_else(|_| names.next_back());
    newest.filter(|_| are_named).map(str::to_owned)
}

fn workloads(
    shape: &PlanOptions,
    seed: u64,
    time: Duration,
) -> anyhow::Result<Vec<WorkloadOptions>> {
    let store = keyquake_systems::facts(shape.cluster.configured_system());
    let protocol = shape.protocol.as_deref().map(str::parse).transpose()?;
    let named = list("--workload", &shape.workload)?;
    let chosen = if named.is_empty() {
        variety::workloads(seed, time, &store, shape.schedule, protocol)
    } else {
        named
            .iter()
            .map(|arg| {
                let name = arg
                    .parse()
                    .map_err(|error| unknown(error, arg, &Workload::names()))?;
                let mut options = WorkloadOptions::of(name);
                options.protocol = protocol.unwrap_or(options.protocol);
                Ok(options)
            })
            .collect::<anyhow::Result<_>>()?
    };
    ensure!(
        !chosen.is_empty(),
        "{} does not support the protocol `{}`; omit --protocol, or choose another",
        shape.cluster.system,
        shape.protocol.as_deref().unwrap_or_default()
    );
    // With megabyte-sized values, a load that ramps up would slow down any store, so use a steady load instead.
    let has_large = chosen.iter().any(|options| options.large_values);
    let load = match variety::load(seed) {
        Load::Ramp if has_large => Load::Steady,
        load => load,
    };
    chosen
        .into_iter()
        .map(|mut options| {
            options.rate = shape.rate.unwrap_or(options.rate);
            options.backoff = shape.rate.is_none();
            options.clients = shape.clients.unwrap_or(options.clients);
            if store.reads_late_at_followers {
                // This store's followers return stale values by design, so send all requests to the leader.
                options.target = Target::Leader;
            } else {
                options.readers = 1;
                options.relays = options.clients.min(2);
            }
            if let Some(target) = &shape.target {
                options.target = target.parse()?;
            }
            options.load = load;
            options.quitters = variety::quitters(seed, &options);
            let can_compare = store.capabilities(options.protocol).compare_and_set;
            options.cas = options.name == &REGISTER && (shape.cas || can_compare);
            options.check()?;
            Ok(options)
        })
        .collect()
}

/// Returns the trimmed names in a comma-separated option. An empty option is an error, because in a script it usually
/// means an unset variable.
fn list(option: &str, args: &[String]) -> anyhow::Result<Vec<String>> {
    let names: Vec<_> = args
        .iter()
        .map(|arg| arg.trim())
        .filter(|name| !name.is_empty())
        .collect();
    ensure!(
        args.is_empty() || !names.is_empty(),
        "{option} is empty; give it a value, or omit it"
    );
    Ok(names.into_iter().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests;
