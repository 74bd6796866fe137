//! Combines the options of `keyquake campaign` with its file, or with the example campaign.

use anyhow::{Context, ensure};
use keyquake_campaigns::campaign::available::Available;
use keyquake_campaigns::campaign::example::{CAMPAIGN, Templates};
use keyquake_campaigns::campaign::file::CampaignFile;
use keyquake_cluster::{KmsKind, NetworkMode, allow_own_networks};
use keyquake_plan::{Programs, RuntimeName};
use keyquake_systems::SystemName;
use keyquake_trials::binaries::digests;

use crate::cli::{CampaignArgs, defaults};
use crate::exit::{Failure, input};

/// Returns the campaign and its builds.
pub fn read(args: &CampaignArgs) -> Result<(CampaignFile, Programs), Failure> {
    if let Some(path) = &args.file {
        let mut file = CampaignFile::read(path).map_err(input)?;
        if !args.programs.is_empty() {
            file.binary.clone_from(&args.programs.binary);
            file.image.clone_from(&args.programs.image);
        }
        if !args.programs.image.is_empty() && file.combine.runtime.is_empty() {
            file.combine.runtime = vec![RuntimeName::Docker];
        }
        let programs = file.programs().map_err(input)?;
        return Ok((file, programs));
    }
    // The reference store is not a default, because a campaign that tests it by accident would pass.
    let system = match &args.system {
        Some(name) => name.parse().map_err(input)?,
        None => defaults()
            .system
            .context("no store to test; pass --system, or a campaign file")
            .map_err(input)?,
    };
    let programs = args
        .programs
        .for_store(system, defaults().runtime.unwrap_or_default())
        .map_err(input)?;
    // A store file from the repository's defaults has no name that the text could use.
    let text = example_text(
        &CAMPAIGN,
        (SystemName::Reference.as_str(), system),
        &programs,
        args.kms,
    )?;
    let mut file = CampaignFile::parse(&text)?;
    file.system = system;
    file.known = defaults().known.clone().or(file.known);
    if file.combine.runtime.is_empty() {
        file.combine.runtime.extend(defaults().runtime);
    }
    Ok((file, programs))
}

/// Returns an example file with everything that this host and these builds support.
pub fn example_text(
    templates: &Templates,
    (spelling, system): (&str, SystemName),
    programs: &Programs,
    kms: Option<KmsKind>,
) -> Result<String, Failure> {
    let network = allow_own_networks(NetworkMode::Auto)?;
    let available = match kms {
        None => Available::on_this_host(system, programs, &network),
        Some(kms) if keyquake_systems::facts(system).has_rollout => {
            Available::with_kms(system, kms, &network)
        }
        Some(_) => {
            return Err(input(anyhow::anyhow!(
                "{system} cannot use a KMS; remove --kms"
            )));
        }
    };
    Ok(templates.with_builds(spelling, system, &available, programs))
}

/// Fails if a binary is missing or cannot run, so that the campaign does not start trials that all fail.
pub fn check_builds(file: &CampaignFile, programs: &Programs) -> anyhow::Result<()> {
    digests(programs).context("invalid binary")?;
    programs.check(file.system, file.combine.strictest_runtime())?;
    if programs.all().next().is_some() {
        return Ok(());
    }
    ensure!(
        !keyquake_systems::facts(file.system).needs_binaries,
        "the campaign has no build of the store `{}`; pass --binary or --image, or set `binary` in the campaign file",
        file.system
    );
    file.system.on_path()?;
    Ok(())
}
