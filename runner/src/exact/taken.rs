//! Extracts a run directory from the VM.

use std::path::Path;

use anyhow::Context;
use jiff::Timestamp;
use keyquake_plan::Plan;
use keyquake_results::{ExactRun, RunDir, RunInfo, Runs, repeat_command};

use super::order::Program;
use crate::{RunOptions, program_args};

/// Unpacks a run into the results directory. The run gets a new ID, because the VM's clock starts at the same time on
/// every boot.
pub fn take(
    archive: &[u8],
    plan: &Plan,
    exact: ExactRun,
    programs: &[Program],
    options: &RunOptions,
) -> anyhow::Result<(RunDir, RunInfo)> {
    let runs = Runs::at(&options.results);
    let folder = runs.create(plan.seed, Timestamp::now(), options.mark.as_deref())?;
    let unpacked = tar::Archive::new(archive).unpack(folder.path());
    unpacked.with_context(|| format!("failed to write {}", folder.path().display()))?;
    let mut info = folder.read_run()?;
    info.id = folder.id().to_owned();
    info.started = Timestamp::now();
    let words = program_args(&options.programs);
    let words = format!("{words} --exact {}", exact.seed);
    info.command = repeat_command(&folder.plan(), words.trim_start());
    for binary in &mut info.binaries {
        let is_it = |program: &&Program| program.inside == Path::new(&binary.path);
        if let Some(program) = programs.iter().find(is_it) {
            binary.path = program.path.display().to_string();
        }
    }
    info.exact = Some(exact);
    folder.write_run(&info)?;
    Ok((folder, info))
}
