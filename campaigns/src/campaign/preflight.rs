//! Checks, before the first trial, that this host can run everything in a campaign file.

use anyhow::{Context, anyhow};
use keyquake_plan::Programs;
use keyquake_runner::{HostSupport, MissingNeed, RunError};
use keyquake_trials::binaries::digests;

use super::file::{CampaignFile, Combine};
use super::fixed::FixedTrial;

/// Fails if some trials of a campaign would fail to run.
pub fn check(
    file: &CampaignFile,
    fixed: &[FixedTrial],
    programs: &Programs,
    host: &HostSupport,
) -> Result<(), RunError> {
    has_build(file, programs).map_err(RunError::plan)?;
    for &runtime in file.combine.runtimes() {
        host.check_builds(programs, file.system, runtime)?;
    }
    for FixedTrial { plan, file, .. } in fixed {
        let context = format!("cannot run the plan {}", file.display());
        host.check(plan, programs)
            .map_err(|error| error.context(context))?;
    }
    MissingNeed::refuse(
        &missing_faults(&file.combine, host),
        "`faults` in [combine]",
    )
}

/// Returns the listed faults that this host cannot inject. Without a list, trials use only the possible ones.
pub fn missing_faults(combine: &Combine, host: &HostSupport) -> Vec<MissingNeed> {
    let listed = combine
        .fault_kinds()
        .into_iter()
        .filter(|_| !combine.faults.is_empty());
    MissingNeed::by_reason(listed.filter_map(|kind| {
        Some((
            kind.name.to_owned(),
            host.prevents(kind, combine.runtimes())?,
        ))
    }))
}

fn has_build(file: &CampaignFile, programs: &Programs) -> anyhow::Result<()> {
    digests(programs).context("invalid binary")?;
    if programs.all().next().is_some() {
        return Ok(());
    }
    if keyquake_systems::facts(file.system).needs_binaries {
        return Err(anyhow!(
            "the campaign has no build of the store `{}`; pass --binary or --image, or set `binary` in the campaign file",
            file.system
        ));
    }
    file.system.on_path()?;
    Ok(())
}
