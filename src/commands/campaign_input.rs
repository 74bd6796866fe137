//! Combines the options of `keyquake campaign` with its file, or with the example campaign.

use anyhow::Context;
use keyquake_campaigns::campaign::available::Available;
use keyquake_campaigns::campaign::example::{CAMPAIGN, Templates};
use keyquake_campaigns::campaign::file::CampaignFile;
use keyquake_cluster::KmsKind;
use keyquake_plan::{Programs, RuntimeName};
use keyquake_systems::SystemName;
use keyquake_trials::setup::host_support;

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
        file.select_runtime(args.runtime, !file.image.is_empty());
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
    let runtime = args.programs.runtime(args.runtime);
    let programs = args.programs.for_store(system, runtime).map_err(input)?;
    // A store file from the repository's defaults has no name that the text could use.
    let text = example_text(
        &CAMPAIGN,
        (SystemName::Reference.as_str(), system),
        (&programs, runtime),
        args.kms,
    )?;
    let mut file = CampaignFile::parse(&text)?;
    file.system = system;
    file.known = defaults().known.clone().or(file.known);
    Ok((file, programs))
}

/// Returns an example file with everything that this host and these builds support.
pub fn example_text(
    templates: &Templates,
    (spelling, system): (&str, SystemName),
    (programs, runtime): (&Programs, RuntimeName),
    kms: Option<KmsKind>,
) -> Result<String, Failure> {
    let host = host_support(&[runtime])?;
    let available = match kms {
        None => Available::on_this_host(system, programs, &host, &[runtime]),
        Some(kms) if keyquake_systems::facts(system).has_rollout => {
            Available::with_kms(system, kms, &host, &[runtime])
        }
        Some(_) => {
            return Err(input(anyhow::anyhow!(
                "{system} cannot use a KMS; remove --kms"
            )));
        }
    };
    Ok(templates.with_builds(spelling, system, &available, programs, runtime))
}
