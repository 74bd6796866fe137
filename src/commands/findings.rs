//! `keyquake findings`: lists the findings of all stored runs, grouped by cause.

use keyquake_campaigns::campaign::bug_report;
use keyquake_campaigns::campaign::page::minute;
use keyquake_campaigns::findings::evidence::Evidence;
use keyquake_campaigns::findings::find::{find, find_among};
use keyquake_campaigns::findings::known::{KnownFinding, KnownFindings};
use keyquake_campaigns::findings::masking::unmasking_advice;
use keyquake_campaigns::findings::store;
use keyquake_campaigns::findings::tracked::{self, TrackedFinding};
use keyquake_campaigns::repeat::frequencies;
use keyquake_campaigns::repeat::kept_plan::{as_comment, write_new};
use keyquake_findings::Signature;
use keyquake_judge::Verdict;
use keyquake_plan::{Must, Plan};
use keyquake_results::{Runs, counted};
use keyquake_terminal::screen::{Screen, Tone, TonedText, from_here};
use keyquake_trials::clock;

use crate::cli::{
    FindingsAcceptArgs, FindingsArgs, FindingsCommand, FindingsListArgs, FindingsPinArgs,
    FindingsShowArgs,
};
use crate::exit::{Done, Failure, input};

pub fn findings(args: FindingsArgs) -> Result<Done, Failure> {
    match args.command {
        None => list(&args.list),
        Some(FindingsCommand::Show(args)) => show(&args),
        Some(FindingsCommand::Accept(args)) => accept(args),
        Some(FindingsCommand::Pin(args)) => pin(args),
    }
}

fn list(args: &FindingsListArgs) -> Result<Done, Failure> {
    let known = KnownFindings::read(&args.known).map_err(input)?;
    let (trials, earlier) = store::read_and_upgrade(&args.results.root)?;
    let findings = known.findings(trials.iter());
    if args.json {
        let findings: Vec<&TrackedFinding> = findings.iter().map(|(finding, _)| finding).collect();
        println!("{}", serde_json::to_string_pretty(&findings)?);
        return Ok(Done::Fine);
    }
    // Whoever used this directory before an upgrade knows its findings by these IDs.
    let is_unlisted = |name: &&Signature| findings.iter().all(|(one, _)| one.signature != **name);
    let changed = Vec::from_iter(earlier.iter().filter(is_unlisted).map(Signature::id)).join(", ");
    if !changed.is_empty() {
        eprintln!(
            "note: these IDs have changed since the last campaign, but still work in all commands: {changed}"
        );
    }
    if findings.is_empty() {
        println!("no findings in {}", args.results.root.display());
    }
    if let Some(mut screen) = Screen::of_output().filter(|_| !findings.is_empty()) {
        let heads = ["finding", "severity", "title", "trials", "rate", "accepted"];
        let rows = findings.iter().map(|(finding, entry)| row(finding, *entry));
        screen.table(0, &heads, &rows.collect::<Vec<_>>());
        screen.print();
        return Ok(Done::Fine);
    }
    for (finding, entry) in &findings {
        println!("{}", line(finding, *entry));
    }
    Ok(Done::Fine)
}

/// Returns the table row of a finding, for a terminal.
fn row(finding: &TrackedFinding, entry: Option<&KnownFinding>) -> Vec<TonedText> {
    let is_over = entry.is_some_and(|entry| entry.is_over(clock::local().date()));
    let accepted = match entry {
        Some(entry) if is_over => format!("{} (expired)", entry.reason()),
        Some(entry) => entry.reason(),
        None => String::new(),
    };
    let tone = match entry {
        Some(_) if !is_over => Tone::Faint,
        _ => Tone::Verdict(Verdict::Violated),
    };
    vec![
        TonedText::new(&finding.id, tone),
        finding.severity.to_string().into(),
        finding.title.clone().into(),
        finding.trials.len().to_string().into(),
        format!("{:.0} %", finding.rate * 100.0).into(),
        accepted.into(),
    ]
}

fn line(finding: &TrackedFinding, known: Option<&KnownFinding>) -> String {
    let accepted = match known {
        Some(known) if known.is_over(clock::local().date()) => "  (acceptance expired)".to_owned(),
        Some(known) => format!("  (accepted: {})", known.reason()),
        None => String::new(),
    };
    let trials = counted(finding.trials.len() as u64, "trial");
    let rate = finding.rate * 100.0;
    format!(
        "{}  {:<12}  {}  ({trials}, {rate:.0} %){accepted}",
        finding.id, finding.severity, finding.title
    )
}

fn show(args: &FindingsShowArgs) -> Result<Done, Failure> {
    let trials = store::read(&args.results.root)?;
    let mut found = find_among(trials.clone(), &args.results.root, &args.id).map_err(input)?;
    let finding = found.remove(0).with_common(trials.iter());
    for other in &found {
        eprintln!(
            "note: {} also refers to {}: {}",
            args.id, other.id, other.title
        );
    }
    if args.json {
        println!("{}", serde_json::to_string_pretty(&finding)?);
        return Ok(Done::Fine);
    }
    let run = Runs::at(&args.results.root)
        .find(&finding.shortest)
        .map_err(input)?;
    if args.markdown {
        print!("{}", bug_report::markdown(&finding, &run));
        return Ok(Done::Fine);
    }
    let occurrence = &finding.occurrence;
    let evidence = Evidence::read(&run, occurrence);
    let mut about = vec![
        ("expected", occurrence.expectation()),
        ("observed", evidence.observed),
    ];
    let mut add =
        |name, texts: Vec<String>| about.extend(texts.into_iter().map(|text| (name, text)));
    add(
        "evidence",
        [evidence.counterexample, evidence.faults].concat(),
    );
    add("log", Vec::from_iter(occurrence.said.clone()));
    add("only", Vec::from_iter(finding.only_seen()));
    add("common", Vec::from_iter(finding.in_common()));
    add("leads to", finding.consequences().collect());
    let known = KnownFindings::read(&args.known).map_err(input)?;
    let listed = known
        .findings(trials.iter())
        .into_iter()
        .filter(|(one, _)| one.id == finding.id);
    let accepted = listed.filter_map(|(one, entry)| {
        let trials = counted(one.trials.len() as u64, "trial");
        Some(format!("{} ({trials})", entry?.reason()))
    });
    add("accepted", accepted.collect());
    add("first", vec![minute(finding.first)]);
    add("last", vec![minute(finding.last)]);
    add("build", finding.builds.iter().cloned().collect());
    add("formerly", Vec::from_iter(finding.earlier_ids()));
    let to_copy = [
        ("shortest", finding.shortest.clone()),
        ("report", run.report_html().display().to_string()),
        ("repeat", run.read_run().map_err(input)?.command),
    ];
    if let Some(mut screen) = Screen::of_output() {
        let id = TonedText::new(&finding.id, Tone::Bold);
        let trials = counted(finding.trials.len() as u64, "trial");
        screen.hanging(0, &[id], finding.title.clone());
        screen.prose(format!(
            "Severity: {}. Seen in {trials} ({:.0} %).",
            finding.severity,
            finding.rate * 100.0
        ));
        screen.blank();
        for (name, text) in about {
            let label = TonedText::new(format!("{name:<9}"), Tone::Faint);
            screen.hanging(0, &[label], text);
        }
        for (name, text) in to_copy {
            screen.unwrapped(0, &format!("{name:<9}"), &from_here(&text));
        }
        screen.print();
        return Ok(Done::Fine);
    }
    println!("{}\n", line(&finding, None));
    for (name, text) in about.iter().chain(&to_copy) {
        println!("{name:<9} {text}");
    }
    Ok(Done::Fine)
}

fn accept(args: FindingsAcceptArgs) -> Result<Done, Failure> {
    let results = &args.results.root;
    let trials = store::read(results)?;
    let findings = match &args.id {
        Some(id) => find_among(trials.clone(), results, id).map_err(input)?,
        None => tracked::findings(trials.iter()),
    };
    if findings.is_empty() {
        println!("no findings in {}", results.display());
    }
    let file = args.known.display();
    for finding in findings {
        let mut is_written = false;
        for entry in KnownFinding::of(&finding, &args.because, args.until) {
            is_written |= KnownFindings::accept(&args.known, entry).map_err(input)?;
        }
        if !is_written {
            println!("{} is already accepted in {file}", finding.id);
            continue;
        }
        println!("accepted {} in {file}: {}", finding.id, finding.title);
        if let Some(circumstances) = finding.only_seen() {
            println!("  accepted only {circumstances}");
        }
        for consequence in finding.consequences() {
            println!("  also accepted: {consequence}");
        }
        if let Some(how) = unmasking_advice(&finding, &trials) {
            println!("  {how}");
        }
    }
    Ok(Done::Fine)
}

fn pin(args: FindingsPinArgs) -> Result<Done, Failure> {
    let finding = find(&args.results.root, &args.id).map_err(input)?;
    let run = Runs::at(&args.results.root)
        .find(&finding.shortest)
        .map_err(input)?;
    let mut plan = Plan::parse(&run.read_plan()?)?;
    let on = if args.on.is_empty() {
        vec![plan.cluster.release.clone()]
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
    let frequency = frequencies::of(&args.results.root, &finding.id, &plan)?;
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
