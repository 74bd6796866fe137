//! A per-process cache of VMs, so that each set of binaries is booted only once.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use keyquake_docker::ImageSource;
use keyquake_emulator::{BINARY, Image, Order, Snapshot};
use keyquake_plan::{Plan, RuntimeName};
use keyquake_results::{digest, digest_file};

use super::order::Program;
use crate::RunOptions;

pub struct Machines {
    /// The directory in which the VMs are cached.
    cache: PathBuf,
    /// The booted VMs, keyed by the binaries that they contain.
    booted: Mutex<BTreeMap<Vec<Program>, Arc<Snapshot>>>,
    later: Mutex<BTreeMap<LaterKey, Arc<Snapshot>>>,
}

/// The cache key of a snapshot taken during a run: the VM's key, the seed, the job's digest and the snapshot time.
type LaterKey = (String, u64, String, Duration);

impl Machines {
    pub fn new() -> anyhow::Result<Machines> {
        let set = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        let home = || set("HOME").map(|home| PathBuf::from(home).join(".cache"));
        let cache = set("XDG_CACHE_HOME").map(PathBuf::from).or_else(home);
        let cache = cache
            .context("failed to locate the cache directory for VMs; set XDG_CACHE_HOME or HOME")?;
        Ok(Machines {
            cache: std::path::absolute(cache.join("keyquake"))?,
            booted: Mutex::default(),
            later: Mutex::default(),
        })
    }

    /// Returns a snapshot of a VM that contains these binaries and is ready to receive a job.
    pub fn open(
        &self,
        binaries: &[Program],
        options: &RunOptions,
    ) -> anyhow::Result<Arc<Snapshot>> {
        // Hold the lock while booting, so that trials that need the same VM wait instead of booting it again.
        let mut booted = self.booted.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(vm) = booted.get(binaries) {
            return Ok(vm.clone());
        }
        let packed = binaries.iter().map(Program::packed).collect::<Vec<_>>();
        let notify = |text: &str| options.observer.note(text);
        let image = Image::new(&self.cache, &packed, &notify)?;
        let mut keep_on = || !options.stop.is_stopped();
        let vm = Arc::new(Snapshot::open(&self.cache, &image, &notify, &mut keep_on)?);
        booted.insert(binaries.to_vec(), vm.clone());
        Ok(vm)
    }

    /// Returns a snapshot of the VM after it has executed its job up to the time `at`.
    pub fn later(
        &self,
        vm: &Snapshot,
        order: &Order<'_>,
        at: Duration,
        watch: &mut dyn FnMut(Duration) -> bool,
    ) -> anyhow::Result<Arc<Snapshot>> {
        let mut later = self.later.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (vm.key().to_owned(), order.seed, digest(order.job)?, at);
        if let Some(vm) = later.get(&key) {
            return Ok(vm.clone());
        }
        let vm = Arc::new(vm.later(order, at, watch)?);
        later.insert(key, vm.clone());
        Ok(vm)
    }
}

/// Returns the current executable, followed by the store's binaries.
pub fn programs(plan: &Plan, options: &RunOptions) -> anyhow::Result<Vec<Program>> {
    ensure!(
        plan.cluster.runtime == RuntimeName::Process,
        "exact runs do not support containers, but this plan uses the `docker` runtime"
    );
    ensure!(
        plan.cluster.kms.is_none(),
        "the VM of an exact run contains no KMS server, but this plan has `kms`; replay it without --exact"
    );
    let system = plan.cluster.system;
    ensure!(
        !system.has_adapter(),
        "the VM of an exact run contains only the store's binary, but {system} also needs an adapter"
    );
    ensure!(
        !system.has_query_commands(),
        "the VM of an exact run contains only the store's binary, but {system} also needs external query commands"
    );
    let binary = |release: Option<&str>, path: &Path, inside: PathBuf| -> anyhow::Result<Program> {
        let path = std::path::absolute(path)?;
        Ok(Program {
            release: release.map(str::to_owned),
            digest: digest_file(&path)?,
            path,
            inside,
        })
    };
    let own = std::env::current_exe().context("failed to locate the current executable")?;
    let mut binaries = vec![binary(None, &own, BINARY.into())?];
    // If all nodes run one release, drop the release name from its binary, so that the run is the same whether or not
    // the user passed that name.
    let programs = options.programs.or_on_path(system)?;
    let given: Vec<_> = match only_release(plan).and_then(|one| programs.of(one)) {
        Some(source) => vec![(None, source)],
        None => programs.all().collect(),
    };
    for (number, (release, source)) in given.into_iter().enumerate() {
        let ImageSource::Program(path) = source else {
            bail!(
                "exact runs do not support container images; pass the store's binary with --binary"
            );
        };
        let name = path
            .file_name()
            .context("the path of a binary must end in a file name")?;
        let inside = PathBuf::from(format!("/store/{number}")).join(name);
        binaries.push(binary(release, path, inside)?);
    }
    Ok(binaries)
}

/// Returns the release that all nodes run, or `None` if the plan names a build or other releases.
fn only_release(plan: &Plan) -> Option<&str> {
    let names_others = !plan.cluster.releases.is_empty()
        || keyquake_operator::split_build(&plan.cluster.release)
            .1
            .is_some()
        || (plan.faults.iter()).any(|step| step.details.contains_key("release"));
    (!names_others).then_some(plan.cluster.release.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_the_release_name_of_the_only_release() {
        let plan = |faults: &str| {
            let text = format!(
                "format = 1\nseed = 1\ntime = \"9s\"\nfaults = [{faults}]\n[cluster]\nsystem = \"elastickv\"\n\
                 nodes = 3\nrelease = \"6a\"\n[[workloads]]\nname = \"register\"\n"
            );
            Plan::parse(&text).unwrap()
        };
        let releases = |plan: &Plan, release: Option<&str>| {
            let mut options = RunOptions::new("results");
            let source = ImageSource::Program("/bin/sh".into());
            options.programs.add(release, source);
            let binaries = programs(plan, &options).unwrap();
            binaries
                .into_iter()
                .map(|one| one.release)
                .collect::<Vec<_>>()
        };
        let one = plan("");
        assert_eq!(releases(&one, Some("6a")), releases(&one, None));
        // This plan upgrades from 6a to 6b. The binary that was given for 6a must not be used for 6b.
        let two = plan("{ at = \"1s\", fault = \"roll\", target = \"n1\", release = \"6b\" }");
        assert_eq!(releases(&two, Some("6a")), [None, Some("6a".to_owned())]);
    }

    #[test]
    fn includes_the_binary_from_path_and_rejects_adapters() {
        let binaries = |clients: &str| {
            let text = format!(
                "format = 1\nseed = 1\ntime = \"9s\"\n[[workloads]]\nname = \"register\"\n[cluster]\nnodes = 1\n\
                 [cluster.system]\nformat = 1\nname = \"sleeper\"\nports = [\"client\"]\n\
                 start = {{ program = \"sleep\", command = [\"{{binary}}\", \"9\"] }}\nclients = {{ {clients} }}\n"
            );
            programs(&Plan::parse(&text).unwrap(), &RunOptions::new("results"))
        };
        let packed = binaries("speaks = \"redis\"").unwrap();
        assert_eq!(packed[1].inside, Path::new("/store/0/sleep"));
        let adapter = "command = [\"python3\"], can = [\"read\", \"write\"]";
        let error = binaries(adapter).unwrap_err().to_string();
        assert!(error.contains("sleeper also needs an adapter"), "{error}");
    }
}
