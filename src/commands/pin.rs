//! `keyquake findings pin`: saves the plan of a finding as a regression test.

use keyquake_campaigns::findings::find::find;
use keyquake_campaigns::findings::investigation::Investigations;
use keyquake_campaigns::repeat::frequencies;
use keyquake_campaigns::repeat::kept_plan::{as_comment, write_new};
use keyquake_campaigns::repeat::observed::with_progress;
use keyquake_plan::{Must, Plan};
use keyquake_results::{RunInfo, Runs};

use crate::cli::FindingsPinArgs;
use crate::exit::{Done, Failure, input};

pub fn pin(args: FindingsPinArgs) -> Result<Done, Failure> {
    let finding = find(&args.results.root, &args.id).map_err(input)?;
    let run = Runs::at(&args.results.root)
        .find(&finding.shortest)
        .map_err(input)?;
    let (info, investigations) = (
        run.read_run()?,
        Investigations::of_results(&args.results.root, &finding.system),
    );
    let reproducer = investigations.reproducers(&finding.id).first();
    let mut plan = match reproducer {
        Some(reproducer) => investigations.plan(reproducer)?,
        None => with_progress(Plan::parse(&run.read_plan()?)?, info.progress.as_ref()),
    };
    let on = if args.on.is_empty() {
        builds(&info, &plan)
    } else {
        args.on
    };
    let occurrence = &finding.occurrence;
    let what = format!("{} {}", occurrence.invariant, occurrence.anomaly);
    let text = format!(
        "{what}: {}\n\n  keyquake replay {}",
        occurrence.explanation,
        args.file.display()
    );
    let frequency = frequencies::of(&args.results.root, &finding.id, &plan)?
        .or(reproducer.map(|one| one.frequency));
    let must = Must {
        show: finding.id.clone(),
        what,
        on,
        valid_from: args.valid_from,
        frequency,
    };
    must.check().map_err(input)?;
    plan.must = Some(must);
    write_new(&args.file, &as_comment(&text), &plan).map_err(input)?;
    println!(
        "saved the plan of {} to {}",
        finding.id,
        args.file.display()
    );
    if frequency.is_none() {
        println!(
            "the reproduction rate of this plan is unknown; to record it in the plan, run `keyquake replay {}` \
             before pinning",
            finding.id
        );
    }
    Ok(Done::Fine)
}

/// Returns the names of the builds that the user gave a run. Their release does not tell them from a fixed build.
fn builds(run: &RunInfo, plan: &Plan) -> Vec<String> {
    let is_built_in = keyquake_systems::facts(plan.cluster.system).is_built_in;
    let binaries = run
        .binaries
        .iter()
        .filter(|one| !is_built_in || one.replaces_built_in);
    let images = run.given_images().filter(|_| !is_built_in);
    let all = (binaries.map(|one| (&*one.digest, &one.version)))
        .chain(images.map(|one| (one.identity(), &one.version)));
    let name = |(digest, version): (&str, &Option<String>)| {
        // A modified checkout may already have the fix.
        let version = version
            .clone()
            .filter(|version| !version.ends_with("+dirty"));
        version.unwrap_or_else(|| format!("{digest:.19}"))
    };
    let names = Vec::from_iter(all.map(name));
    if names.is_empty() {
        vec![plan.cluster.release.clone()]
    } else {
        names
    }
}
