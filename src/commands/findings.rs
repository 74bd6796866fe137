//! `keyquake findings`: what all stored runs found, one line per bug.

use keyquake_campaigns::campaign::bug_report;
use keyquake_campaigns::campaign::page::minute;
use keyquake_campaigns::findings::behind::look_behind;
use keyquake_campaigns::findings::find::{find, find_among};
use keyquake_campaigns::findings::known::{KnownFinding, KnownFindings};
use keyquake_campaigns::findings::store;
use keyquake_campaigns::findings::tracked::TrackedFinding;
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

/// Characters of an explanation in the list.
const SHOWN: usize = 160;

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
    let trials = store::read(&args.results.root)?;
    let findings = known.findings(trials.iter());
    if args.json {
        let findings: Vec<&TrackedFinding> = findings.iter().map(|(finding, _)| finding).collect();
        println!("{}", serde_json::to_string_pretty(&findings)?);
        return Ok(Done::Fine);
    }
    if findings.is_empty() {
        println!("no findings in {}", args.results.root.display());
    }
    if let Some(mut screen) = Screen::of_output().filter(|_| !findings.is_empty()) {
        let heads = ["finding", "breaks", "cause", "trials", "rate", "accepted"];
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

/// A finding on a terminal.
fn row(finding: &TrackedFinding, entry: Option<&KnownFinding>) -> Vec<TonedText> {
    let is_over = entry.is_some_and(|entry| entry.is_over(clock::local().date()));
    let accepted = match entry {
        Some(entry) if is_over => format!("{}, which has passed", entry.reason()),
        Some(entry) => entry.reason(),
        None => String::new(),
    };
    let tone = match entry {
        Some(_) if !is_over => Tone::Faint,
        _ => Tone::Verdict(Verdict::Violated),
    };
    vec![
        TonedText::new(&finding.id, tone),
        finding.sighting.invariant.clone().into(),
        finding.signature.to_string().into(),
        finding.trials.len().to_string().into(),
        format!("{:.0} %", finding.rate * 100.0).into(),
        accepted.into(),
    ]
}

fn line(finding: &TrackedFinding, known: Option<&KnownFinding>) -> String {
    let sighting = &finding.sighting;
    let accepted = match known {
        Some(known) if known.is_over(clock::local().date()) => "  (its date has passed)".to_owned(),
        Some(known) => format!("  (accepted: {})", known.reason()),
        None => String::new(),
    };
    let former: Vec<String> = finding.former.iter().map(Signature::id).collect();
    let former = match former.is_empty() {
        true => String::new(),
        false => format!("  (formerly {})", former.join(", ")),
    };
    let explanation: String = sighting.explanation.chars().take(SHOWN).collect();
    let (trials, rate) = (finding.trials.len(), finding.rate * 100.0);
    let what = format!("{} {}", sighting.invariant, sighting.anomaly);
    format!(
        "{}  {trials:>4} times ({rate:.0} %)  {what}: {explanation}{former}{accepted}",
        finding.id
    )
}

fn show(args: &FindingsShowArgs) -> Result<Done, Failure> {
    let finding = find(&args.results.root, &args.id).map_err(input)?;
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
    let mut about = vec![
        ("first", minute(finding.first)),
        ("last", minute(finding.last)),
    ];
    let mut add = |name, text: String| about.push((name, text));
    (finding.builds.iter()).for_each(|build| add("build", build.clone()));
    for symptom in &finding.symptoms {
        add("with it", format!("{} ({})", symptom, symptom.id()));
    }
    (finding.sighting.said.iter()).for_each(|said| add("said", said.clone()));
    let to_copy = [
        ("shortest", finding.shortest.clone()),
        ("report", run.report_html().display().to_string()),
        ("repeat", run.read_run().map_err(input)?.command),
    ];
    if let Some(mut screen) = Screen::of_output() {
        let id = TonedText::new(&finding.id, Tone::Bold);
        let (sighting, trials) = (&finding.sighting, finding.trials.len() as u64);
        let how_often = format!(
            "{}, in {} ({:.0} %)",
            finding.signature,
            counted(trials, "trial"),
            finding.rate * 100.0
        );
        screen.hanging(0, &[id], how_often);
        screen.prose(format!(
            "{} {}: {}",
            sighting.invariant, sighting.anomaly, sighting.explanation
        ));
        screen.blank();
        for (name, text) in about {
            let label = TonedText::new(format!("{name:<9}"), Tone::Faint);
            screen.hanging(0, &[label], text);
        }
        for (name, text) in to_copy {
            screen.whole(0, &format!("{name:<9}"), &from_here(&text));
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
    let mut refused = None;
    let mut is_written = false;
    for finding in find_among(trials.clone(), results, &args.id).map_err(input)? {
        let accepted = KnownFinding {
            id: finding.id.clone(),
            what: finding.signature.to_string(),
            symptoms: finding.symptoms.iter().map(Signature::id).collect(),
            because: args.because.clone(),
            until: args.until,
        };
        match KnownFindings::accept(&args.known, accepted) {
            Err(error) => refused = Some(error),
            Ok(()) => {
                is_written = true;
                println!("{} is written into {}", finding.id, args.known.display());
                for symptom in &finding.symptoms {
                    println!("accepted with it: {symptom} ({})", symptom.id());
                }
                if let Some(how) = look_behind(&finding, &trials) {
                    println!("{how}");
                }
            }
        }
    }
    match refused.filter(|_| !is_written) {
        Some(error) => Err(input(error)),
        None => Ok(Done::Fine),
    }
}

fn pin(args: FindingsPinArgs) -> Result<Done, Failure> {
    let finding = find(&args.results.root, &args.id).map_err(input)?;
    let run = Runs::at(&args.results.root).find(&finding.shortest);
    let run = run.map_err(input)?;
    let mut plan = Plan::parse(&run.read_plan()?)?;
    let on = match args.on.is_empty() {
        true => vec![plan.cluster.release.clone()],
        false => args.on,
    };
    let sighting = &finding.sighting;
    let what = format!("{} {}", sighting.invariant, sighting.anomaly);
    let text = format!(
        "{what}: {}\n\n  keyquake replay {}",
        sighting.explanation,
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
    println!("{} is kept in {}", finding.id, args.file.display());
    if frequency.is_none() {
        println!(
            "how often the plan shows it is not known: run `keyquake replay {}` before you pin it, and the plan says it",
            finding.id
        );
    }
    Ok(Done::Fine)
}
