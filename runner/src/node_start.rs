//! Adjusts each start of a node: its binary, its scratch directories and the spelling of its variables.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use keyquake_cluster::{NodeSpec, RuntimeError, StartHook};
use keyquake_docker::ImageSource;
use keyquake_plan::{Plan, Programs};
use keyquake_results::SCRATCH;

use crate::host_failure::{FailureSlot, HostFailure};
use crate::pinned::PinnedBinaries;

const TEMPORARY: &str = "tmp";
const WORKING: &str = "work";

pub struct NodeStarts {
    /// The absolute path of the run directory.
    pub run_dir: PathBuf,
    pub is_process: bool,
    pub pinned: Arc<PinnedBinaries>,
    pub spellings: Spellings,
    pub failure: FailureSlot,
}

/// For each release, maps the variables of the store file to the older names that its build needs.
pub type Spellings = BTreeMap<String, BTreeMap<String, String>>;

/// Inspects the builds of `all` starts of a plan. A script keeps the names of the store file.
pub fn spellings(plan: &Plan, all: &[NodeSpec], programs: &Programs) -> Spellings {
    let older = keyquake_systems::facts(plan.cluster.system).older_variables;
    let mut spellings = Spellings::new();
    for spec in all {
        let on_path = plan.cluster.system.on_path().ok().flatten();
        let default = ImageSource::Program(on_path.unwrap_or_else(|| spec.launch.program.clone()));
        let source = programs.of(&spec.release).unwrap_or(&default);
        spellings.entry(spec.release.clone()).or_insert_with(|| {
            let set = spec
                .launch
                .env
                .iter()
                .filter(|(_, value)| !value.is_empty());
            let renamed = set.filter_map(|(name, _)| {
                let old = older.get(name)?;
                Programs::has_text(source, &old.if_binary_has)
                    .then(|| (name.clone(), old.name.clone()))
            });
            renamed.collect()
        });
    }
    spellings
}

/// Removes keyquake's links from the scratch directories of a run, and those that are then empty.
pub fn tidy_scratch(run_dir: &Path) {
    let entries = |dir: &Path| {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        entries.map(|entry| entry.path())
    };
    let root = run_dir.join(SCRATCH);
    for scratch in entries(&root).filter(|dir| !dir.is_symlink()) {
        for dir in [scratch.clone(), scratch.join(WORKING)] {
            for link in entries(&dir).filter(|path| path.is_symlink()) {
                let _ = fs::remove_file(link);
            }
        }
        for dir in [scratch.join(WORKING), scratch.join(TEMPORARY), scratch] {
            let _ = fs::remove_dir(dir);
        }
    }
    let _ = fs::remove_dir(root);
}

/// Creates a working directory in which relative paths to the entries of keyquake's own still resolve.
fn create_working_dir(dir: &Path) -> io::Result<()> {
    if dir.exists() {
        return Ok(());
    }
    fs::create_dir_all(dir)?;
    // keyquake's own working directory may be unreadable or gone.
    let entries = std::env::current_dir().and_then(fs::read_dir).into_iter();
    for entry in entries.flatten().flatten() {
        // A link to the results would be a cycle.
        if !dir.starts_with(entry.path()) {
            symlink(entry.path(), dir.join(entry.file_name()))?;
        }
    }
    Ok(())
}

impl StartHook for NodeStarts {
    fn prepare(&self, spec: &mut NodeSpec) -> io::Result<()> {
        let scratch = self.run_dir.join(SCRATCH).join(&spec.id);
        let launch = &mut spec.launch;
        let temporary = scratch.join(TEMPORARY);
        fs::create_dir_all(&temporary)?;
        if launch.env.iter().all(|(name, _)| name != "TMPDIR") {
            launch
                .env
                .push(("TMPDIR".to_owned(), temporary.display().to_string()));
        }
        let spellings = self.spellings.get(&spec.release);
        for (name, _) in &mut launch.env {
            if let Some(older) = spellings.and_then(|names| names.get(name)) {
                name.clone_from(older);
            }
        }
        if !self.is_process {
            return Ok(());
        }
        create_working_dir(launch.working_dir.insert(scratch.join(WORKING)))?;
        let program = std::path::absolute(&launch.program)?.display().to_string();
        let mut located = program.clone();
        self.pinned.relocate([&mut located].into_iter(), &scratch)?;
        if located != program {
            launch.program = located.into();
        }
        let values = launch.env.iter_mut().map(|(_, value)| value);
        let commands = launch
            .args
            .iter_mut()
            .chain(launch.beside.iter_mut().flatten());
        self.pinned.relocate(commands.chain(values), &scratch)
    }

    fn failed(&self, error: &RuntimeError) {
        let _ = self.failure.set(HostFailure(error.to_string()));
    }
}
