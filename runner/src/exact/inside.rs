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
pub fn main(mut args: impl Iterator<Item = OsString>) -> ExitCode {
    let done = match args.next() {
        None => return guest::first_process(),
        Some(arg) if arg == "packets" => packets::print(),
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
    let mut guest = GuestJob::receive()?;
    let dir = record(&mut guest);
    guest.finish(|result| {
        let dir = dir?;
        let mut archive = tar::Builder::new(result);
        archive.follow_symlinks(false);
        archive.append_dir_all(".", dir.path())?;
        archive.finish()?;
        Ok(())
    })
}

fn record(guest: &mut GuestJob) -> anyhow::Result<RunDir> {
    let job: ExactJob = serde_json::from_slice(guest.order())?;
    let plan = Plan::parse(&job.plan)?;
    keyquake_systems::trust::assume(plan.cluster.system);
    let mut options = RunOptions::new(RESULTS);
    for (number, binary) in job.programs.iter().enumerate() {
        // Hashing a binary takes seconds under emulation, so reuse the digest from the host.
        cache_digest(&binary.inside, &binary.digest)?;
        if number > 0 {
            let source = ImageSource::Program(binary.inside.clone());
            options.programs.add(binary.release.as_deref(), source);
        }
    }
    options.network = allow_own_networks(plan.cluster.network)?;
    if plan.mounts_disks() {
        enter_own_mounts()?;
    }
    guest.start()?;
    let recorded = crate::record(&plan, &options)?;
    recorded.folder.write_run(&recorded.info)?;
    // Stores preallocate their logs with zeros, which don't need to be copied.
    let _ = keyquake_audit::punch_holes(&recorded.folder.nodes());
    Ok(recorded.folder)
}
