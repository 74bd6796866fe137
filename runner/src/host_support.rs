//! Decides whether a plan can run here, from the plan, its builds, its runtime, the user and the host.
//!
//! Every run passes [`HostSupport::check`], and the commands that run many trials ask the same methods beforehand.
//! Each capability is tested only if something needs it.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use anyhow::anyhow;
use keyquake_cluster::{
    ClockError, Groups, KmsKind, NetworkKind, NetworkMode, NodeSpec, check_clocks, check_devices,
    check_fuse, check_own_mounts,
};
use keyquake_docker::{DockerError, Engine, EngineLimits, ImageSource};
use keyquake_nemesis::{FaultKind, POWER_LOSS, Trigger};
use keyquake_plan::generate::HostCapabilities;
use keyquake_plan::{Plan, Programs, RuntimeName};
use keyquake_systems::SystemName;
use serde::Serialize;

use crate::error::{RunError, RunErrorKind};
use crate::rehearsal::rehearse;

/// The result of testing the engine, which takes a container.
static ENGINE_LIMITS: OnceLock<Result<EngineLimits, DockerError>> = OnceLock::new();

/// What this host offers to the runs of this process.
#[derive(Clone, Debug)]
pub struct HostSupport {
    /// The network of nodes that run as processes.
    pub network: NetworkKind,
    /// Whether a [backend](crate::RunBackend) executes the runs, so that this host restricts nothing.
    pub is_elsewhere: bool,
}

/// A reason why something cannot run on this host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MissingNeed {
    /// The affected faults, settings, plans or releases.
    pub what: Vec<String>,
    /// The cause and its remedy.
    pub why: String,
}

impl MissingNeed {
    /// Combines the items that cannot run for the same reason.
    pub fn by_reason(items: impl IntoIterator<Item = (String, String)>) -> Vec<MissingNeed> {
        let mut all = BTreeMap::<String, Vec<String>>::new();
        for (what, why) in items {
            let affected = all.entry(why).or_default();
            if !affected.contains(&what) {
                affected.push(what);
            }
        }
        Vec::from_iter(all.into_iter().map(|(why, what)| MissingNeed { what, why }))
    }

    /// Fails unless nothing is `missing`. `place` is where the user can remove the items.
    pub fn refuse(missing: &[MissingNeed], place: &str) -> Result<(), RunError> {
        if missing.is_empty() {
            return Ok(());
        }
        let lines = missing.iter().map(|MissingNeed { what, why }| {
            let pronoun = if what.len() == 1 { "it" } else { "them" };
            format!(
                "this host cannot run {}: {why}; or remove {pronoun} from {place}",
                what.join(", ")
            )
        });
        let cause = anyhow!(Vec::from_iter(lines).join("\n"));
        Err(RunError::new(RunErrorKind::HostCapabilities, cause))
    }
}

impl HostSupport {
    /// Fails if a plan cannot run here with these builds. Otherwise, returns every specification with which it starts
    /// a node.
    ///
    /// The host is checked last, so that an invalid plan gets the same error on every host.
    pub fn check(&self, plan: &Plan, programs: &Programs) -> Result<Vec<NodeSpec>, RunError> {
        let (system, runtime) = (plan.cluster.system, plan.cluster.runtime);
        plan.check().map_err(RunError::plan)?;
        keyquake_systems::trust::check(system).map_err(RunError::plan)?;
        plan.reject_missing_builds(programs)
            .map_err(RunError::plan)?;
        plan.reject_missing_features(programs)
            .map_err(RunError::plan)?;
        check_runtime_of(programs, runtime)?;
        let specs = rehearse(plan, programs, &self.network_of(plan))?;
        let programs = programs.or_on_path(system).map_err(RunError::plan)?;
        let needs_images = !runtime.is_process() && !keyquake_systems::facts(system).is_built_in;
        if let Some(spec) = specs
            .iter()
            .find(|spec| needs_images && programs.of(&spec.release).is_none())
        {
            return Err(RunError::plan(DockerError::NoImageForRelease(
                spec.release.clone(),
            )));
        }
        let used = programs.used_by(specs.iter().map(|spec| spec.release.clone()));
        let missing = self.missing(plan);
        self.check_builds(&used, system, runtime)?;
        MissingNeed::refuse(&missing, "the plan or from the options")?;
        Ok(specs)
    }

    /// Fails if the runtime is unavailable, or cannot start one of these binaries or images.
    pub fn check_builds(
        &self,
        programs: &Programs,
        system: SystemName,
        runtime: RuntimeName,
    ) -> Result<(), RunError> {
        check_runtime_of(programs, runtime)?;
        programs
            .check(system, runtime)
            .map_err(anyhow::Error::from)?;
        if runtime.is_process() || self.is_elsewhere {
            return Ok(());
        }
        if let Some(Err(error)) = ENGINE_LIMITS.get() {
            return Err(anyhow!("{error}").into());
        }
        let checked = Engine::with(async |engine| {
            engine.check_reachable().await?;
            for (_, source) in programs.all() {
                source.check(&engine).await?;
            }
            Ok(())
        });
        Ok(checked.map_err(anyhow::Error::from)?)
    }

    /// Returns the faults and settings of a plan that this host cannot provide.
    pub fn missing(&self, plan: &Plan) -> Vec<MissingNeed> {
        if self.is_elsewhere {
            return Vec::new();
        }
        let (cluster, network) = (&plan.cluster, self.network_of(plan));
        let prevent = |kind| reason_against(kind, cluster.runtime, &network);
        let mut all = Vec::new();
        for fault in &plan.faults {
            all.push((fault.kind.name.to_owned(), prevent(fault.kind)));
            if fault
                .when
                .as_ref()
                .is_some_and(|when| matches!(when.trigger, Trigger::File { .. }))
            {
                all.push(("`file` triggers".to_owned(), prevent(&POWER_LOSS)));
            }
        }
        if cluster.disk.is_some() {
            all.push(("`disk`".to_owned(), no_disks(cluster.runtime)));
        }
        if cluster.network == NetworkMode::Namespace {
            all.push(("`network`".to_owned(), no_links(&network)));
        }
        all.extend(
            cluster
                .kms
                .map(|kms| (format!("the KMS `{kms}`"), kms.find_server().err())),
        );
        MissingNeed::by_reason(all.into_iter().filter_map(|(what, why)| Some((what, why?))))
    }

    /// Returns why a fault cannot be injected in one of these runtimes, if it cannot.
    pub fn prevents(&self, kind: &FaultKind, runtimes: &[RuntimeName]) -> Option<String> {
        let mut here = runtimes.iter().filter(|_| !self.is_elsewhere);
        let reason = here.find_map(|&runtime| reason_against(kind, runtime, &self.network));
        reason.or_else(|| kind.needs_kms.then(no_kms)?)
    }

    /// Returns the constraints for generating plans for these runtimes.
    pub fn capabilities(&self, runtimes: &[RuntimeName]) -> HostCapabilities<'_> {
        let has_processes = runtimes.contains(&RuntimeName::Process) && !self.is_elsewhere;
        HostCapabilities {
            network: has_processes.then_some(&self.network),
            power: self.prevents(&POWER_LOSS, runtimes).is_none(),
        }
    }

    /// Returns the network of a plan's nodes. For containers, the subnet is a placeholder.
    pub(crate) fn network_of(&self, plan: &Plan) -> NetworkKind {
        match (plan.cluster.runtime, plan.cluster.network) {
            (RuntimeName::Docker, _) => NetworkKind::Container {
                subnet: [10, 64, 0, 0].into(),
            },
            (_, NetworkMode::Loopback) => NetworkKind::Loopback {
                why: "loopback was requested".to_owned(),
            },
            (_, NetworkMode::Auto | NetworkMode::Namespace) => self.network.clone(),
        }
    }
}

fn check_runtime_of(programs: &Programs, runtime: RuntimeName) -> Result<(), RunError> {
    let mut all = programs.all();
    if runtime.is_process() && all.any(|(_, source)| matches!(source, ImageSource::Named(_))) {
        return Err(RunError::plan(anyhow!("--image requires --runtime docker")));
    }
    Ok(())
}

/// `network` is that of processes.
fn reason_against(kind: &FaultKind, runtime: RuntimeName, network: &NetworkKind) -> Option<String> {
    let needs: [(bool, &dyn Fn() -> Option<String>); 6] = [
        (kind.needs_links && runtime.is_process(), &|| {
            no_links(network)
        }),
        (kind.needs_switch, &|| no_switch(runtime)),
        (kind.needs_groups, &|| no_groups(runtime)),
        (kind.needs_disks, &|| no_disks(runtime)),
        (kind.needs_power, &|| no_power(runtime)),
        (kind.needs_clocks, &|| no_clocks(runtime)),
    ];
    needs
        .iter()
        .find_map(|(is_needed, reason)| is_needed.then(reason)?)
}

fn no_links(network: &NetworkKind) -> Option<String> {
    let why = network.capabilities().why_not?;
    Some(format!("network namespaces are unavailable: {why}"))
}

fn no_switch(runtime: RuntimeName) -> Option<String> {
    match runtime {
        RuntimeName::Docker => engine_limit(|limits| limits.switch),
        RuntimeName::Process => check_devices().err().map(|error| {
            format!(
                "a packet switch is unavailable: {error}; give this user read and write access to the device \
                 (`modprobe tun` creates it), or use --runtime docker"
            )
        }),
    }
}

fn no_groups(runtime: RuntimeName) -> Option<String> {
    match runtime {
        RuntimeName::Docker => Engine::with(async |engine| Ok(engine.missing_controller())).ok()?,
        RuntimeName::Process => Groups::possible().err().map(|error| {
            format!(
                "control groups are unavailable: {error}; run as root with a writable /sys/fs/cgroup, or use \
                 --runtime docker"
            )
        }),
    }
}

fn no_disks(runtime: RuntimeName) -> Option<String> {
    // The test forks, which is only possible before the first thread starts.
    static OWN_MOUNTS: OnceLock<Result<(), String>> = OnceLock::new();
    match runtime {
        RuntimeName::Docker => engine_limit(|limits| limits.disks),
        RuntimeName::Process => OWN_MOUNTS.get_or_init(check_own_mounts).clone().err(),
    }
}

fn no_power(runtime: RuntimeName) -> Option<String> {
    match runtime {
        RuntimeName::Docker => engine_limit(|limits| limits.power),
        RuntimeName::Process => no_disks(runtime).or_else(|| {
            let error = check_fuse().err()?;
            Some(format!(
                "failed to open /dev/fuse: {error}; give this user read and write access to it (`modprobe fuse` \
                 creates it), or use --runtime docker"
            ))
        }),
    }
}

fn no_clocks(runtime: RuntimeName) -> Option<String> {
    // In a container, the agent has the privileges to trace the node.
    let applies = |error: &ClockError| {
        runtime.is_process() || matches!(error, ClockError::UnsupportedArch(_))
    };
    let error = check_clocks().err().filter(applies)?;
    Some(format!("clock faults are unavailable: {error}"))
}

fn no_kms() -> Option<String> {
    let is_installed = KmsKind::ALL.iter().any(|kms| kms.find_server().is_ok());
    (!is_installed).then(|| "no KMS server is installed".to_owned())
}

/// Returns one of the engine's limits. An engine that does not work at all has none, because
/// [`HostSupport::check_builds`] reports it.
fn engine_limit(select: fn(EngineLimits) -> Option<String>) -> Option<String> {
    let test = || {
        Engine::with(async |engine| {
            engine.check_reachable().await?;
            engine.limits().await
        })
    };
    select(ENGINE_LIMITS.get_or_init(test).as_ref().ok()?.clone())
}
