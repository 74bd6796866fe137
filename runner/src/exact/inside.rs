//! The part of keyquake that runs inside the VM.

use std::ffi::OsString;
use std::process::ExitCode;

use keyquake_cluster::{allow_own_networks, enter_own_mounts};
use keyquake_docker::ImageSource;
use keyquake_emulator::guest::{self, GuestJob};
use keyquake_plan::Plan;
use keyquake_results::{RunDir, cache_digest};

use super::order::ExactJob;
use super::packets;
use crate::RunOptions;

/// The directory in which the run directory is created.
const RESULTS: &str = "/cluster/runs";

/// Runs the VM's init process, the process that executes the run, or a debug shell command, depending on the
/// arguments.
pub fn main(mut words: impl Iterator<Item = OsString>) -> ExitCode {
    let done = match words.next() {
        None => return guest::first_process(),
        Some(word) if word == "packets" => packets::print(),
        Some(_) => make_run(),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn make_run() -> anyhow::Result<()> {
    let mut machine = GuestJob::receive()?;
    let folder = record(&mut machine);
    machine.finish(|result| {
        let folder = folder?;
        let mut archive = tar::Builder::new(result);
        archive.follow_symlinks(false);
        archive.append_dir_all(".", folder.path())?;
        archive.finish()?;
        Ok(())
    })
}

fn record(machine: &mut GuestJob) -> anyhow::Result<RunDir> {
    let job: ExactJob = serde_json::from_slice(machine.order())?;
    let plan = Plan::parse(&job.plan)?;
    let mut options = RunOptions::new(RESULTS);
    for (number, program) in job.programs.iter().enumerate() {
        // Hashing a binary takes seconds under emulation, so reuse the digest from the host.
        cache_digest(&program.inside, &program.digest)?;
        if number > 0 {
            let source = ImageSource::Program(program.inside.clone());
            options.programs.add(program.release.as_deref(), source);
        }
    }
    options.network = allow_own_networks(plan.cluster.network)?;
    if plan.mounts_disks() {
        enter_own_mounts()?;
    }
    machine.begin()?;
    let ended = crate::record(&plan, &options)?;
    ended.folder.write_run(&ended.info)?;
    // Stores preallocate their logs with zeros, which don't need to be copied.
    let _ = keyquake_audit::punch_holes(&ended.folder.nodes());
    Ok(ended.folder)
}
