//! The modes of `keyquake campaign` that run no trials: `--example`, `--dry-run` and `--coverage`.

use keyquake_campaigns::campaign::available::Available;
use keyquake_campaigns::campaign::chooser::Chooser;
use keyquake_campaigns::campaign::dry_run::{DiskUse, DryRun, PlannedTrial, drawn_from, fitting};
use keyquake_campaigns::campaign::example::Templates;
use keyquake_campaigns::campaign::file::CampaignFile;
use keyquake_campaigns::campaign::fixed::FixedTrial;
use keyquake_campaigns::campaign::preflight::missing_faults;
use keyquake_campaigns::campaign::session::CampaignResults;
use keyquake_campaigns::campaign::{page, reach};
use keyquake_campaigns::findings::catch_up::ResultsLedger;
use keyquake_campaigns::share::store::ShareStore;
use keyquake_cluster::KmsKind;
use keyquake_plan::{Programs, RuntimeName};
use keyquake_runner::{HostSupport, MissingNeed};
use keyquake_systems::SystemName;
use keyquake_terminal::screen::print_markdown;
use keyquake_trials::width::Width;
use keyquake_trials::{Coverage, Shard};

use super::campaign_input::example_text;
use crate::cli::CampaignArgs;
use crate::exit::{Done, Failure, input};

/// Prints an example file for a store, which is the reference store by default.
pub fn example(
    templates: &Templates,
    system: Option<&str>,
    builds: (&Programs, RuntimeName),
    kms: Option<KmsKind>,
) -> Result<Done, Failure> {
    let spelling = system.unwrap_or("reference");
    let system: SystemName = spelling.parse().map_err(input)?;
    print!(
        "{}",
        example_text(templates, (spelling, system), builds, kms)?
    );
    Ok(Done::Fine)
}

/// Prints the trials that would run.
pub fn dry_run(
    args: &CampaignArgs,
    file: &CampaignFile,
    fixed: &[FixedTrial],
    binaries: &Programs,
    missing_binaries: &[String],
    host: &HostSupport,
) -> Result<(), Failure> {
    let runtimes = file.combine.runtimes();
    let mut chooser = Chooser::new(
        file,
        binaries,
        host.capabilities(runtimes),
        args.seed.unwrap_or(0),
        Shard::UNSHARDED,
    );
    chooser.validate(&mut Coverage::default()).map_err(input)?;
    let plans = fixed.iter().map(|one| {
        let name = one.file.display().to_string();
        PlannedTrial::new(&name, &one.plan, Some(one.every))
    });
    let unused =
        Available::on_this_host(file.system, binaries, host, runtimes).unused(&file.combine);
    let mut missing = missing_faults(&file.combine, host);
    missing.extend(without_binary(missing_binaries));
    let width = args.side_by_side.map(|width| width as usize);
    let parallel = width.unwrap_or_else(|| Width::of_light_trials().now);
    let dry_run = DryRun {
        trials: plans.collect(),
        random: fitting(args.time, file.time, parallel),
        drawn_from: drawn_from(file),
        unused,
        parallel,
        takes_s: args.time.as_secs(),
        disk: DiskUse::of(file, &args.results.root)?,
        missing,
        inapplicable: Default::default(),
    };
    if args.json {
        println!("{}", serde_json::to_string_pretty(&dry_run)?)
    } else {
        print!("{dry_run}")
    }
    Ok(())
}

/// Reports the releases that are skipped because they have no binary.
pub fn without_binary(releases: &[String]) -> Vec<MissingNeed> {
    let why = "no binary was specified for these releases";
    MissingNeed::by_reason(
        releases
            .iter()
            .map(|release| (release.clone(), why.to_owned())),
    )
}

/// Prints the combinations and situations that all stored trials have tested.
pub fn coverage(
    args: &CampaignArgs,
    file: &CampaignFile,
    binaries: &Programs,
    host: &HostSupport,
) -> Result<Done, Failure> {
    let host = host.capabilities(file.combine.runtimes());
    let mut chooser = Chooser::new(file, binaries, host, 0, Shard::UNSHARDED);
    let mut ledger = ResultsLedger::read(&args.results.root)?;
    let (totals, system) = (ledger.totals_mut(), file.system.to_string());
    if let Some(location) = args.share.share.as_ref().or(file.share.as_ref()) {
        let location = ShareStore::existing(location).map_err(input)?;
        CampaignResults::read(&location, None, |trials| {
            trials.iter().for_each(|trial| totals.add(trial))
        })?;
    }
    let store = totals.store(&system).cloned().unwrap_or_default();
    let mut coverage = store.coverage;
    chooser.survey(&mut coverage).map_err(input)?;
    let (summary, situations) = (
        coverage.summary(),
        reach::situations(&reach::applicable(file), &store.situations),
    );
    if args.json {
        let mut json = serde_json::to_value(&summary)?;
        json["situations"] = serde_json::to_value(&situations)?;
        println!("{json:#}");
    } else {
        print!("{}", page::coverage(&summary));
        print_markdown(&String::from_iter(
            reach::sections(&situations).map(|section| section.markdown()),
        ));
    }
    Ok(Done::Fine)
}
