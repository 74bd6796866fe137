//! The emulated machines of a process: each is booted once for the same programs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use keyquake_docker::ImageSource;
use keyquake_emulator::{Image, Order, PROGRAM, Snapshot};
use keyquake_plan::{Plan, RuntimeName};
use keyquake_results::{digest, digest_file};

use super::order::Program;
use crate::RunOptions;

pub struct Machines {
    /// The folder in which they are kept.
    cache: PathBuf,
    /// By the programs in the machine.
    booted: Mutex<BTreeMap<Vec<Program>, Arc<Snapshot>>>,
    later: Mutex<BTreeMap<LaterKey, Arc<Snapshot>>>,
}

/// Machine, seed, job and time.
type LaterKey = (String, u64, String, Duration);

impl Machines {
    pub fn new() -> anyhow::Result<Machines> {
        let set = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        let home = || set("HOME").map(|home| PathBuf::from(home).join(".cache"));
        let cache = set("XDG_CACHE_HOME").map(PathBuf::from).or_else(home);
        let cache = cache
            .context("emulated machines are kept in XDG_CACHE_HOME or HOME: set one of them")?;
        Ok(Machines {
            cache: std::path::absolute(cache.join("keyquake"))?,
            booted: Mutex::default(),
            later: Mutex::default(),
        })
    }

    /// The machine with these programs, ready for its job.
    pub fn open(
        &self,
        programs: &[Program],
        options: &RunOptions,
    ) -> anyhow::Result<Arc<Snapshot>> {
        // Trials that need the same machine wait until the first one has booted it.
        let mut booted = self.booted.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(machine) = booted.get(programs) {
            return Ok(machine.clone());
        }
        let packed = programs.iter().map(Program::packed).collect::<Vec<_>>();
        let tell = |text: &str| options.observer.note(text);
        let image = Image::new(&self.cache, &packed, &tell)?;
        let mut keep_on = || !options.stop.is_stopped();
        let machine = Arc::new(Snapshot::open(&self.cache, &image, &tell, &mut keep_on)?);
        booted.insert(programs.to_vec(), machine.clone());
        Ok(machine)
    }

    /// The machine after this time of its job.
    pub fn later(
        &self,
        machine: &Snapshot,
        order: &Order<'_>,
        at: Duration,
        watch: &mut dyn FnMut(Duration) -> bool,
    ) -> anyhow::Result<Arc<Snapshot>> {
        let mut later = self.later.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (machine.key().to_owned(), order.seed, digest(order.job)?, at);
        if let Some(machine) = later.get(&key) {
            return Ok(machine.clone());
        }
        let machine = Arc::new(machine.later(order, at, watch)?);
        later.insert(key, machine.clone());
        Ok(machine)
    }
}

/// This program, and those of the store.
pub fn programs(plan: &Plan, options: &RunOptions) -> anyhow::Result<Vec<Program>> {
    ensure!(
        plan.cluster.runtime == RuntimeName::Process,
        "an emulated machine runs nodes as processes only, and this plan wants containers"
    );
    let system = plan.cluster.system;
    ensure!(
        !system.has_adapter(),
        "an emulated machine has only the store's program, and {system} also needs that of its adapter"
    );
    let program =
        |release: Option<&str>, path: &Path, inside: PathBuf| -> anyhow::Result<Program> {
            let path = std::path::absolute(path)?;
            Ok(Program {
                release: release.map(str::to_owned),
                digest: digest_file(&path)?,
                path,
                inside,
            })
        };
    let own = std::env::current_exe().context("failed to find the program of this process")?;
    let mut programs = vec![program(None, &own, PROGRAM.into())?];
    // The same program makes the same run, whether it was given with the name of its release or without.
    let given: Vec<_> = match only_release(plan).and_then(|one| options.programs.of(one)) {
        Some(source) => vec![(None, source)],
        None => options.programs.all().collect(),
    };
    let on_path = if given.is_empty() {
        system.on_path()?.map(ImageSource::Program)
    } else {
        None
    };
    let all = given
        .into_iter()
        .chain(on_path.iter().map(|one| (None, one)));
    for (number, (release, source)) in all.enumerate() {
        let ImageSource::Program(path) = source else {
            bail!("an emulated machine has no images: give the store's program (--binary)");
        };
        let name = path.file_name().context("a program is a file")?;
        let inside = PathBuf::from(format!("/store/{number}")).join(name);
        programs.push(program(release, path, inside)?);
    }
    Ok(programs)
}

/// The release of all nodes; `None` if the plan names others.
fn only_release(plan: &Plan) -> Option<&str> {
    let names_others = !plan.cluster.releases.is_empty()
        || (plan.faults.iter()).any(|step| step.details.contains_key("release"));
    (!names_others).then_some(plan.cluster.release.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_makes_the_same_run_with_and_without_the_name_of_its_release() {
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
            let programs = programs(plan, &options).unwrap();
            programs
                .into_iter()
                .map(|one| one.release)
                .collect::<Vec<_>>()
        };
        let one = plan("");
        assert_eq!(releases(&one, Some("6a")), releases(&one, None));
        // The other release has no program then.
        let two = plan("{ at = \"1s\", fault = \"roll\", target = \"n1\", release = \"6b\" }");
        assert_eq!(releases(&two, Some("6a")), [None, Some("6a".to_owned())]);
    }

    #[test]
    fn the_program_on_the_path_comes_along_and_an_adapter_does_not() {
        let programs = |clients: &str| {
            let text = format!(
                "format = 1\nseed = 1\ntime = \"9s\"\n[[workloads]]\nname = \"register\"\n[cluster]\nnodes = 1\n\
                 [cluster.system]\nformat = 1\nname = \"sleeper\"\nports = [\"client\"]\n\
                 start = {{ program = \"sleep\", command = [\"{{binary}}\", \"9\"] }}\nclients = {{ {clients} }}\n"
            );
            programs(&Plan::parse(&text).unwrap(), &RunOptions::new("results"))
        };
        let packed = programs("speaks = \"redis\"").unwrap();
        assert_eq!(packed[1].inside, Path::new("/store/0/sleep"));
        let adapter = "command = [\"python3\"], can = [\"read\", \"write\"]";
        let error = programs(adapter).unwrap_err().to_string();
        assert!(
            error.contains("sleeper also needs that of its adapter"),
            "{error}"
        );
    }
}
