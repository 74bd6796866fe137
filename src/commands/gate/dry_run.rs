//! `keyquake gate --dry-run`: prints the trials that would run.

use std::collections::BTreeMap;
use std::time::Duration;

use keyquake_campaigns::campaign::available::Available;
use keyquake_campaigns::campaign::dry_run::{DiskUse, DryRun, PlannedTrial, drawn_from};
use keyquake_campaigns::campaign::nightly::TRIAL_OVERHEAD;
use keyquake_campaigns::gate::log::RANDOM;
use keyquake_campaigns::gate::parts::of_shard;
use keyquake_campaigns::gate::plans::{GatePlan, GatePlans, spares_per_trial};
use keyquake_results::counted;
use keyquake_runner::{HostSupport, MissingNeed};
use keyquake_trials::Shard;
use keyquake_trials::setup::host_support;

use super::input::GateInput;
use crate::commands::campaign_preview::without_binary;
use crate::exit::{Done, Failure, input};

/// Prints the plans even if the gate would be refused, and then fails as the gate would.
pub fn dry_run(gate: &GateInput<'_>, shard: Shard) -> Result<Done, Failure> {
    let host = host_support(&gate.file.runtimes().map_err(input)?)?;
    let mut plans = gate.plans(&host).map_err(input)?;
    let prepared = gate.prepare(&mut plans, &host);
    print(gate, plans, &host, shard)?;
    prepared.map(|_| Done::Fine)
}

fn print(
    gate: &GateInput<'_>,
    plans: GatePlans,
    host: &HostSupport,
    shard: Shard,
) -> anyhow::Result<()> {
    let file = &gate.file;
    let all = of_shard(plans.all, shard, file.time);
    let (mut drawn, mut unused) = (BTreeMap::new(), BTreeMap::new());
    if file.gate.random > 0 {
        drawn = drawn_from(file);
        unused = Available::on_this_host(
            file.system,
            &gate.builds.candidate,
            host,
            file.combine.runtimes(),
        )
        .unused(&file.combine);
    }
    let mut missing = MissingNeed::by_reason(plans.omitted);
    missing.extend(without_binary(&gate.missing_releases));
    let times = all.iter().map(|one| one.plan.time + TRIAL_OVERHEAD);
    let longest = times.clone().max().unwrap_or_default();
    let takes = (times.sum::<Duration>() / gate.parallel()).max(longest);
    let planned = |one: &GatePlan| {
        let trial = PlannedTrial::new(&one.name, &one.plan, None);
        PlannedTrial {
            what: one.question.clone().unwrap_or(trial.what),
            ..trial
        }
    };
    let dry_run = DryRun {
        trials: all.iter().map(planned).collect(),
        random: 0,
        drawn_from: drawn,
        unused,
        parallel: gate.parallel() as usize,
        takes_s: takes.as_secs(),
        disk: DiskUse::of(file, &gate.args.results.root)?,
        missing,
        inapplicable: plans
            .inapplicable
            .into_iter()
            .map(|one| (one.name, one.reason))
            .collect(),
    };
    if gate.args.json {
        println!("{}", serde_json::to_string_pretty(&dry_run)?);
        return Ok(());
    }
    print!("{dry_run}");
    let limit = humantime::format_duration(file.gate.limit);
    let (rounds, spares) = (
        file.gate.rounds(),
        all.iter().filter(|one| one.name == RANDOM).count() * spares_per_trial(file),
    );
    let repeated = all
        .iter()
        .filter(|one| !one.is_repeatable && one.name != RANDOM)
        .count();
    let more = [
        (rounds > 1 && repeated > 0).then(|| {
            format!(
                "{} of {}",
                counted(rounds - 1, "more round"),
                counted(repeated, "plan")
            )
        }),
        (spares > 0).then(|| format!("up to {spares} replacements for incomplete random trials")),
        gate.builds
            .previous
            .as_ref()
            .map(|_| "trials of the previous release".to_owned()),
    ];
    let more = Vec::from_iter(more.into_iter().flatten());
    if takes > file.gate.limit {
        println!(
            "not all trials will run, because they need longer than the gate's time limit (`limit`) of {limit}"
        );
    } else if !more.is_empty() {
        println!(
            "the gate can take up to its limit of {limit}, because it adds {}",
            more.join(", and ")
        );
    }
    Ok(())
}
