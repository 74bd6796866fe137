//! `keyquake gate --dry-run`: prints the trials that would run.

use std::collections::BTreeMap;
use std::time::Duration;

use keyquake_campaigns::campaign::available::Available;
use keyquake_campaigns::campaign::dry_run::{DiskUse, DryRun, PlannedTrial, drawn_from};
use keyquake_campaigns::campaign::nightly::TRIAL_OVERHEAD;
use keyquake_campaigns::gate::parts::of_shard;
use keyquake_campaigns::gate::plans::{GatePlan, spares_per_trial};
use keyquake_campaigns::gate::result::RANDOM;
use keyquake_cluster::{NetworkMode, allow_own_networks};
use keyquake_results::counted;
use keyquake_trials::Shard;
use keyquake_trials::needs::{MissingNeed, Needs, missing, unusable_binaries};

use super::input::GateInput;
use crate::exit::{Done, Failure, input};

pub fn dry_run(gate: &GateInput<'_>, shard: Shard) -> Result<Done, Failure> {
    let file = &gate.file;
    let network = allow_own_networks(NetworkMode::Auto)?;
    let plans = gate.plans(&network).map_err(input)?;
    let all = of_shard(plans.all, shard, file.time);
    let (mut drawn, mut unused) = (BTreeMap::new(), BTreeMap::new());
    if file.gate.random > 0 {
        drawn = drawn_from(file);
        unused = Available::on_this_host(file.system, &gate.builds.candidate, &network)
            .unused(&file.combine);
    }
    let needs = Vec::from_iter(all.iter().map(|one| Needs::of_plan(&one.name, &one.plan)));
    let mut missing = missing(&needs, &network)?;
    let runtime = file.combine.strictest_runtime();
    for build in std::iter::once(&gate.builds.candidate).chain(&gate.builds.previous) {
        missing.extend(unusable_binaries(build, file.system, runtime));
    }
    missing.extend(MissingNeed::binaries(gate.missing_releases.clone()));
    missing.extend(plans.omitted.into_iter().map(|(name, why)| MissingNeed {
        what: vec![name],
        why,
    }));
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
        return Ok(Done::Fine);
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
    Ok(Done::Fine)
}
