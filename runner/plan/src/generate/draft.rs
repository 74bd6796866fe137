//! A plan under construction. It starts with a cluster and workloads, and a [kind](super::kinds) adds the schedule.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use keyquake_nemesis::PlannedFault;
use keyquake_operator::{Release, UNNAMED_RELEASE};
use keyquake_systems::StoreFacts;
use keyquake_workloads::{Load, REGISTER, Target, Workload, WorkloadOptions};

use super::arguments::{Allowed, list, newest_of_all, releases};
use super::maintenance::MaintenanceSteps;
use super::options::{HostCapabilities, PlanOptions};
use super::variety::{self, WorkloadSet};
use super::{groups, light, next_key};
use crate::names::unknown;
use crate::{ClusterPlan, DiskSize, Encryption, FORMAT, Plan, Programs, default_release};

/// The inputs from which a plan is generated.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub options: &'a PlanOptions,
    /// The releases of an external store.
    pub binaries: &'a Programs,
    pub host: HostCapabilities<'a>,
    /// How often earlier plans had each outcome of an operator step. The generator prefers rare ones.
    pub tried: &'a BTreeMap<String, u32>,
}

pub struct Draft<'a> {
    pub plan: Plan,
    pub request: Request<'a>,
    pub store: StoreFacts,
    pub allowed: Allowed,
    /// The steps of a store file, if the plan has steps.
    pub steps: Option<MaintenanceSteps>,
}

impl<'a> Draft<'a> {
    pub fn new(
        request: Request<'a>,
        seed: u64,
        time: Duration,
        set: WorkloadSet,
    ) -> anyhow::Result<Draft<'a>> {
        let options = request.options;
        let allowed = Allowed::of(options, request.host)?;
        let store = keyquake_systems::facts(options.cluster.configured_system());
        let mut cluster = cluster(options, seed, &store, &allowed)?;
        let workloads = workloads(options, seed, time, &store, set)?;
        let steps = (store.maintenance.as_ref())
            .filter(|_| allowed.has_steps)
            .map(|steps| MaintenanceSteps::of(&cluster, steps))
            .transpose()?;
        cluster.spares = steps
            .as_ref()
            .map_or(cluster.spares, MaintenanceSteps::spares);
        let plan = Plan {
            format: FORMAT,
            seed,
            time,
            untried: Vec::new(),
            require: Vec::new(),
            // The `Pauses` load pattern tests an idle cluster, which the probe would keep busy.
            probe: workloads.iter().any(|one| one.load != Load::Pauses),
            cluster,
            workloads,
            faults: Vec::new(),
            writes: None,
            must: None,
        };
        let mut draft = Draft {
            plan,
            request,
            store,
            allowed,
            steps,
        };
        draft.limit_values(set);
        Ok(draft)
    }

    fn limit_values(&mut self, set: WorkloadSet) {
        let is_slow = self
            .allowed
            .faults
            .iter()
            .any(|kind| kind.needs_power || kind.needs_switch);
        // A store with a store file may keep all its data in one file, which every disk copy stores again. Trials that
        // test the largest values need few copies.
        let copies_everything = self.store.maintenance.is_some()
            && self.plan.cluster.encryption != Encryption::Off
            && set != WorkloadSet::WithLargestValues;
        let longest = if self.allowed.has_steps || copies_everything {
            variety::LONGEST_COPIED
        } else if is_slow {
            variety::LONGEST_SLOW
        } else {
            return;
        };
        let large = self
            .plan
            .workloads
            .iter_mut()
            .filter(|one| one.large_values);
        large.for_each(|one| one.longest_value = longest);
    }

    /// Sets the schedule, and spreads its faults on the leader over the leaders of all Raft groups.
    pub fn set_faults(&mut self, mut faults: Vec<PlannedFault>) {
        groups::aim_at_groups(&mut faults, self.plan.cluster.groups, self.plan.seed);
        self.plan.faults = faults;
    }

    pub fn finish(self) -> Plan {
        let mut plan = self.plan;
        if self.allowed.names.is_empty() && next_key::can_rotate_key(&plan) {
            next_key::append_rotation(&mut plan);
        }
        plan
    }
}

fn cluster(
    options: &PlanOptions,
    seed: u64,
    store: &StoreFacts,
    allowed: &Allowed,
) -> anyhow::Result<ClusterPlan> {
    let cluster = &options.cluster;
    let (release, releases) = releases(&list("--release", &options.release)?)?;
    let release = release
        .or_else(|| (store.is_built_in && cluster.kms.is_some()).then(|| Release::R9.to_string()))
        .or_else(|| store.is_built_in.then(default_release))
        .or_else(|| newest_of_all(&releases, cluster.nodes))
        .unwrap_or_else(|| UNNAMED_RELEASE.to_owned());
    // The reference store preallocates nothing.
    let logs = if store.is_built_in { 1 } else { cluster.groups };

    let divisor = if options.is_light {
        light::LIGHT_DIVISOR
    } else {
        1
    };
    let needs_disks = allowed.faults.iter().any(|kind| kind.needs_disks);
    Ok(ClusterPlan {
        release,
        snapshot_every: cluster
            .snapshot_every
            .or(variety::snapshot_every(seed, store).map(|entries| entries / divisor)),
        disk: needs_disks.then_some(DiskSize::for_logs(logs)),
        bugs: list("--bug", &cluster.bugs)?,
        releases,
        encryption: cluster.encryption.for_store(cluster.system),
        ..cluster.clone()
    })
}

fn workloads(
    plan_options: &PlanOptions,
    seed: u64,
    time: Duration,
    store: &StoreFacts,
    set: WorkloadSet,
) -> anyhow::Result<Vec<WorkloadOptions>> {
    let protocol = plan_options
        .protocol
        .as_deref()
        .map(str::parse)
        .transpose()?;
    let named = list("--workload", &plan_options.workload)?;
    let mut chosen = if named.is_empty() {
        variety::workloads(seed, time, store, set, protocol)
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
        plan_options.cluster.system,
        plan_options.protocol.as_deref().unwrap_or_default()
    );
    if plan_options.is_light {
        if named.is_empty() {
            chosen = light::select(&chosen, seed, set);
        }
        light::slow_down(&mut chosen, time);
    }
    // With megabyte-sized values, a load that ramps up would slow down any store, so use a steady load instead.
    let has_large = chosen.iter().any(|options| options.large_values);
    let load = match variety::load(seed) {
        Load::Ramp if has_large => Load::Steady,
        load => load,
    };
    chosen
        .into_iter()
        .map(|mut options| {
            options.rate = plan_options.rate.unwrap_or(options.rate);
            options.backoff = plan_options.rate.is_none();
            options.clients = plan_options.clients.unwrap_or(options.clients);
            if store.reads_late_at_followers {
                // This store's followers return stale values by design, so send all requests to the leader.
                options.target = Target::Leader;
            } else {
                options.readers = 1;
                options.relays = options.clients.min(2);
            }
            if let Some(target) = &plan_options.target {
                options.target = target.parse()?;
            }
            options.load = load;
            options.quitters = variety::quitters(seed, &options);
            let can_compare = store.capabilities(options.protocol).compare_and_set;
            options.cas = options.name == &REGISTER && (plan_options.cas || can_compare);
            options.check()?;
            Ok(options)
        })
        .collect()
}
