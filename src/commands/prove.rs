//! `keyquake replay` with a previous build: proves that a build fixes a finding, and breaks nothing nearby.

use std::fs;
use std::path::Path;

use anyhow::{Context, anyhow};
use keyquake_campaigns::compare::samples::BuildSide;
use keyquake_campaigns::findings::catch_up::ResultsLedger;
use keyquake_campaigns::findings::investigation::{Investigations, SHORT};
use keyquake_campaigns::findings::totals::TrialRow;
use keyquake_campaigns::gate::builds::{GateBuilds, describe};
use keyquake_campaigns::proof::queue::ProofQueue;
use keyquake_campaigns::proof::report::ProofReport;
use keyquake_campaigns::proof::{Proof, RelatedPlans};
use keyquake_campaigns::repeat::kept_plan::run_all_on;
use keyquake_campaigns::repeat::session::free_setup;
use keyquake_campaigns::repeat::subject::{Subject, is_finding};
use keyquake_plan::Plan;
use keyquake_results::write_atomically;
use keyquake_terminal::screen::print_markdown;
use keyquake_trials::engine::run_all;
use keyquake_trials::progress::note;
use keyquake_trials::setup::network_mode;
use keyquake_trials::width::Width;
use keyquake_trials::{TrialOrigin, binaries};

use super::repeat_session::without_threads;
use crate::cli::ReplayArgs;
use crate::exit::{Done, Failure, input, run_failure};

/// The directory of the reports, next to the runs.
const PROOFS: &str = "proofs";

pub fn prove(args: &ReplayArgs) -> Result<Done, Failure> {
    let results = &args.repeat.results.root;
    let read = || anyhow::Ok((reproducers(args)?, ResultsLedger::read(results)?));
    let ((id, plans), ledger) = without_threads(read)?.map_err(input)?;
    // A pinned plan may have the ID of an earlier release.
    let id = ledger
        .find(&id)
        .map_or(id, |mut found| found.swap_remove(0).id);
    let cluster = &plans[0].cluster;
    let builds = GateBuilds {
        candidate: args
            .repeat
            .programs
            .for_store(cluster.system, cluster.runtime)
            .map_err(input)?,
        previous: Some(
            binaries::parse(&args.previous_binary, &args.previous_image).map_err(input)?,
        ),
    };
    if builds.candidate.all().next().is_none() {
        return Err(input(anyhow!(
            "a proof needs the build with the fix; pass --binary or --image"
        )));
    }
    let identities = builds.identify(plans.iter()).map_err(input)?;
    if identities.are_identical() {
        return Err(input(anyhow!(
            "both builds are the same; pass the one with the fix as --binary or --image"
        )));
    }
    let runtimes = Vec::from_iter(plans.iter().map(|plan| plan.cluster.runtime));
    let mut setup = free_setup(results, network_mode(&runtimes))?;
    let host = setup.options.host();
    let related = RelatedPlans::of(&plans[0], &builds.candidate, &host).map_err(input)?;
    for (plan, side) in plans
        .iter()
        .flat_map(|plan| BuildSide::BOTH.map(|side| (plan, side)))
    {
        host.check(plan, &builds.programs(plan, side))
            .map_err(run_failure)?;
    }
    let mounts_disks = related.mounts_disks() || plans.iter().any(Plan::mounts_disks);
    setup.prepare(
        mounts_disks,
        "stopping early and reporting the results so far",
    )?;
    if plans[0].time > SHORT {
        note(format_args!(
            "a proof takes about 20 trials of this plan; `keyquake shrink {id}` finds a shorter one"
        ));
    }

    let (totals, width) = (
        ledger.totals(),
        Width::given_or_light(args.repeat.side_by_side),
    );
    // The user's own runs and the gates may have tested this very fix.
    let is_earlier = |row: &TrialRow| {
        let key = totals.key(row);
        key.origin == TrialOrigin::Campaign && key.system == cluster.system.as_str()
    };
    let mut proof = Proof::new(related, width.now, totals, &is_earlier);
    for plan in &plans {
        let frequency = plan.must.as_ref().and_then(|must| must.frequency);
        proof.add_claim(
            &id,
            plan.clone(),
            frequency,
            args.times.unwrap_or(0) as usize,
        );
    }
    let mut queue = ProofQueue::new(proof, &builds);
    run_all(&mut queue, width, &setup.options, &setup.progress)?;
    let report = queue.end(&id, results)?;
    drop(setup.progress);
    setup.work_dir.end();
    builds.ensure_unchanged(&identities)?;
    print(&report, &builds, results, args.json)?;
    Ok(Done::Judged(report.verdict().0))
}

/// Returns the finding's ID and its plans, of which there is at least one.
fn reproducers(args: &ReplayArgs) -> anyhow::Result<(String, Vec<Plan>)> {
    let (repeat, results) = (&args.repeat, &args.repeat.results.root);
    let subject = Subject::read(results, &repeat.subject, repeat.finding.as_deref(), false)?;
    let (investigations, mut plans) = (
        Investigations::of_results(results, subject.plan.cluster.system.as_str()),
        Vec::new(),
    );
    for one in investigations
        .showing(&subject.id)
        .iter()
        .filter(|_| is_finding(&repeat.subject))
    {
        plans.push(investigations.plan(one)?);
    }
    if plans.is_empty() {
        plans.push(subject.plan);
    }
    for plan in &mut plans {
        if let Some(release) = &args.release {
            run_all_on(plan, release);
        }
    }
    Ok((subject.id, plans))
}

fn print(
    report: &ProofReport,
    builds: &GateBuilds,
    results: &Path,
    is_json: bool,
) -> anyhow::Result<()> {
    let names = [Some(&builds.candidate), builds.previous.as_ref()]
        .map(|one| one.and_then(describe).unwrap_or_default());
    let (markdown, dir) = (report.markdown(&names), results.join(PROOFS));
    if is_json {
        let (mut json, (verdict, reason)) = (serde_json::to_value(report)?, report.verdict());
        (json["verdict"], json["reason"]) = (verdict.as_str().into(), reason.into());
        println!("{json:#}");
    } else {
        print_markdown(markdown.trim_end());
    }
    // The ID may come from a plan file.
    let path = dir.join(report.finding.replace('/', "-") + ".md");
    fs::create_dir_all(&dir).with_context(|| format!("failed to create {}", dir.display()))?;
    write_atomically(&path, markdown.as_bytes())?;
    eprintln!("the Markdown is in {}", path.display());
    Ok(())
}
