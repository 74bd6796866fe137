//! Builds the initial contents of `run.json`.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::PathBuf;

use jiff::Timestamp;
use keyquake_cluster::{NetworkKind, NodeSpec};
use keyquake_docker::ImageSource;
use keyquake_plan::{Plan, Programs};
use keyquake_results::{
    BinaryInfo, HostInfo, NetworkInfo, NodeInfo, RUN_FORMAT, RunDir, RunInfo, digest_file,
    shell_quote,
};
use procfs::{CpuInfo, Current, Meminfo};

use crate::go_version::go_version;
use crate::run_builds::RunBuilds;

/// Returns the run's metadata, except for its binaries and images.
pub fn run_info(
    plan: &Plan,
    dir: &RunDir,
    specs: &[NodeSpec],
    network: &NetworkKind,
    binaries: &Programs,
) -> RunInfo {
    let (kind, cost) = match network {
        NetworkKind::Namespace => ("namespace", None),
        NetworkKind::Container { .. } => ("container", None),
        NetworkKind::Loopback { why } => ("loopback", Some(format!("no partitions: {why}"))),
    };
    RunInfo {
        format: RUN_FORMAT,
        id: dir.id().to_owned(),
        seed: plan.seed,
        command: repeat_command(plan, dir, binaries),
        system: plan.cluster.system.to_string(),
        variant: plan.cluster.variant.clone(),
        bugs: plan.cluster.bugs.clone(),
        groups: Some(plan.cluster.groups).filter(|groups| *groups > 1),
        nodes: specs
            .iter()
            .map(|spec| NodeInfo {
                id: spec.id.clone(),
                release: spec.release.clone(),
            })
            .collect(),
        runtime: plan.cluster.runtime.to_string(),
        network: NetworkInfo {
            kind: kind.to_owned(),
            cost,
        },
        host: host(),
        binaries: Vec::new(),
        images: Vec::new(),
        encryption: None,
        started: Timestamp::now(),
        phases: Vec::new(),
        ended_early: None,
        backoff: Vec::new(),
        stalled: Vec::new(),
        progress: None,
        exact: None,
        suite_version: env!("CARGO_PKG_VERSION").to_owned(),
    }
}

/// Returns every binary that the plan uses, with the releases that it provides.
pub fn binaries(
    plan: &Plan,
    builds: &RunBuilds,
    given: &Programs,
) -> anyhow::Result<Vec<BinaryInfo>> {
    let is_built_in = keyquake_systems::facts(plan.cluster.system).is_built_in;
    let mut binaries: BTreeMap<PathBuf, BTreeSet<String>> = BTreeMap::new();
    for spec in &builds.starts {
        let path = match given.of(&spec.release) {
            // In Docker, the image was built from this binary.
            Some(ImageSource::Program(path)) => std::path::absolute(path)?,
            // The command may start with another program, such as a shell.
            None => (plan.cluster.system.on_path()?).unwrap_or_else(|| spec.launch.program.clone()),
            Some(ImageSource::Named(_)) => continue,
        };
        let releases = binaries.entry(path).or_default();
        releases.insert(spec.release.clone());
    }
    let info = |(path, releases): (PathBuf, BTreeSet<String>)| {
        let pinned = builds.pinned.locate(&path)?;
        Ok(BinaryInfo {
            path: path.display().to_string(),
            digest: digest_file(&pinned)?,
            version: go_version(&pinned),
            replaces_built_in: is_built_in && releases.iter().any(|one| given.of(one).is_some()),
            releases: releases.into_iter().collect(),
        })
    };
    binaries.into_iter().map(info).collect()
}

/// Returns the command that repeats the run. The executed plan and the binaries are the run's only inputs.
fn repeat_command(plan: &Plan, dir: &RunDir, binaries: &Programs) -> String {
    let (system, mut args) = (plan.cluster.system, binary_args(binaries));
    // A binary replaces the built-in store only on request.
    if !args.is_empty() && keyquake_systems::facts(system).is_built_in {
        args = format!("--system {system} {args}");
    }
    keyquake_results::repeat_command(&dir.plan(), &args)
}

/// Returns the command-line options that select these binaries and images.
pub fn binary_args(binaries: &Programs) -> String {
    let args = binaries.all().map(|(release, source)| {
        let (option, mut arg) = match source {
            // Use an absolute path, so that the command works from any directory.
            ImageSource::Program(path) => {
                let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
                ("--binary", path.into_os_string())
            }
            ImageSource::Named(name) => ("--image", name.into()),
        };
        if let Some(release) = release {
            let mut named = OsString::from(format!("{release}="));
            named.push(arg);
            arg = named;
        }
        format!("{option} {}", shell_quote(&arg))
    });
    let args: Vec<_> = args.collect();
    args.join(" ")
}

/// Returns information about this host. Values that can't be read are reported as `unknown`.
pub fn host() -> HostInfo {
    let uid = nix::unistd::geteuid();
    HostInfo {
        kernel: nix::sys::utsname::uname().map_or_else(
            |error| format!("unknown ({error})"),
            |name| name.release().to_string_lossy().into_owned(),
        ),
        processor: cpu_model(),
        cores: std::thread::available_parallelism().map_or(0, |cores| cores.get() as u32),
        memory_bytes: Meminfo::current().map_or(0, |memory| memory.mem_total),
        user: match nix::unistd::User::from_uid(uid) {
            Ok(Some(user)) => format!("{} (uid {uid})", user.name),
            _ => format!("uid {uid}"),
        },
    }
}

/// Returns the model name of the first CPU, or its implementer and part number if it has no name.
fn cpu_model() -> Option<String> {
    let cpus = CpuInfo::current().ok()?;
    let value =
        |name: &str| Some(Vec::from_iter(cpus.get_field(0, name)?.split_whitespace()).join(" "));
    let part = || {
        Some(format!(
            "processor {} {}",
            value("CPU implementer")?,
            value("CPU part")?
        ))
    };
    value("model name").or_else(part)
}
