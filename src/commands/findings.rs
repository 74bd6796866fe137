//! `keyquake findings`: lists the findings of all stored runs, starting with what has changed.

use anyhow::anyhow;
use keyquake_campaigns::campaign::page::minute;
use keyquake_campaigns::campaign::{bug_report, history};
use keyquake_campaigns::findings::catch_up::ResultsLedger;
use keyquake_campaigns::findings::evidence::{Evidence, LogExcerpts};
use keyquake_campaigns::findings::groups::FindingGroup;
use keyquake_campaigns::findings::investigation::{Investigation, Investigations, Reproducer};
use keyquake_campaigns::findings::known::{Duplicate, KnownFinding, KnownFindings};
use keyquake_campaigns::findings::listed::{
    self, CampaignScope, FindingList, ListedFinding, ListedGroup, without_duplicates,
};
use keyquake_campaigns::findings::masking::unmasking_advice;
use keyquake_campaigns::findings::tracked::TrackedFinding;
use keyquake_findings::Signature;
use keyquake_judge::Verdict;
use keyquake_results::{Runs, counted};
use keyquake_terminal::screen::{Screen, Tone, TonedText, from_here};
use keyquake_trials::progress::warn;
use serde::Serialize;

use super::pin::pin;
use crate::cli::{
    FindingsAcceptArgs, FindingsArgs, FindingsCommand, FindingsDuplicateArgs, FindingsListArgs,
    FindingsShowArgs,
};
use crate::exit::{Done, Failure, input};

/// An element of the output of `keyquake findings --json`.
#[derive(Serialize)]
struct GroupedFinding<'a> {
    #[serde(flatten)]
    finding: &'a TrackedFinding,
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<&'a FindingGroup>,
    investigation: &'a Investigation,
}

pub fn findings(args: FindingsArgs) -> Result<Done, Failure> {
    match args.command {
        None => list(&args.list),
        Some(FindingsCommand::Show(args)) => show(&args),
        Some(FindingsCommand::Accept(args)) => accept(args),
        Some(FindingsCommand::Pin(args)) => pin(args),
        Some(FindingsCommand::Duplicate(args)) => duplicate(&args),
    }
}

fn list(args: &FindingsListArgs) -> Result<Done, Failure> {
    let known = KnownFindings::read(&args.known).map_err(input)?;
    let ledger = ResultsLedger::read(&args.results.root)?;
    let findings = listing(&ledger, &known);
    if args.json {
        let findings = Vec::from_iter(findings.iter().map(|one| GroupedFinding {
            finding: &one.finding,
            group: one.group.as_ref(),
            investigation: &one.investigation,
        }));
        println!("{}", serde_json::to_string_pretty(&findings)?);
        return Ok(Done::Fine);
    }
    // Whoever used this directory before an upgrade knows its findings by these IDs.
    let is_unlisted =
        |name: &&Signature| !findings.iter().any(|one| one.finding.signature == **name);
    let changed = Vec::from_iter(
        ledger
            .replaced
            .iter()
            .filter(is_unlisted)
            .map(Signature::id),
    )
    .join(", ");
    if !changed.is_empty() {
        eprintln!(
            "note: these IDs have changed since the last campaign, but still work in all commands: {changed}"
        );
    }
    if findings.is_empty() {
        println!("no findings in {}", args.results.root.display());
    }
    let unique = without_duplicates(findings.iter());
    let lists = FindingList::ALL.map(|list| (list, ListedGroup::all(list.select(&unique))));
    if let Some(mut screen) = Screen::of_output().filter(|_| !findings.is_empty()) {
        let heads = [
            "finding",
            "severity",
            "title",
            "trials",
            "rate",
            "reproducer",
            "status",
        ];
        for (at, (list, groups)) in lists
            .iter()
            .filter(|(_, groups)| !groups.is_empty())
            .enumerate()
        {
            if at > 0 {
                screen.blank();
            }
            screen.prose(TonedText::new(list.title(), Tone::Bold));
            screen.table(0, &heads, &Vec::from_iter(groups.iter().flat_map(rows)));
        }
        screen.print();
        return Ok(Done::Fine);
    }
    // Scripts rely on one line for each finding, which starts with its ID.
    for one in lists
        .iter()
        .flat_map(|(_, groups)| groups)
        .flat_map(|group| &group.members)
    {
        let group = one
            .group
            .as_ref()
            .map(|group| format!("group of {}", group.id));
        let reproducer = one
            .reproducer()
            .map(|one| format!("reproducer: {}", one.summary()));
        let notes = [one.status()]
            .into_iter()
            .chain(reproducer)
            .chain(group)
            .filter(|note| !note.is_empty());
        println!(
            "{}{}",
            line(&one.finding),
            String::from_iter(notes.map(|note| format!("  ({note})")))
        );
    }
    Ok(Done::Fine)
}

/// Lists the findings of all trials, with what the latest campaign has changed.
fn listing(ledger: &ResultsLedger, known: &KnownFindings) -> Vec<ListedFinding> {
    let latest = history::read(&ledger.results).into_iter().next();
    let scope = CampaignScope {
        began: latest.as_ref().map(|one| one.began),
        trials: ledger
            .totals()
            .campaign(latest.as_ref().map(|one| one.id()).as_ref()),
        comparisons: latest.map(|one| one.comparisons).unwrap_or_default(),
        ..CampaignScope::default()
    };
    listed::list(ledger, &|_| true, known, &scope)
}

/// Returns the table rows of a group, for a terminal.
fn rows(group: &ListedGroup<'_>) -> Vec<Vec<TonedText>> {
    let heading = group.heading().map(|text| {
        ["group", "", &text, "", "", "", ""]
            .map(|cell| TonedText::new(cell, Tone::Bold))
            .into()
    });
    let members = group.labelled().map(|(label, one)| {
        let finding = &one.finding;
        let tone = if one.is_open() && !one.is_fixed() {
            Tone::Verdict(Verdict::Violated)
        } else {
            Tone::Faint
        };
        vec![
            TonedText::new(label, tone),
            finding.severity.to_string().into(),
            finding.title.clone().into(),
            finding.count.to_string().into(),
            format!("{:.0} %", finding.rate * 100.0).into(),
            one.reproducer()
                .map(Reproducer::summary)
                .unwrap_or_default()
                .into(),
            one.status().into(),
        ]
    });
    heading.into_iter().chain(members).collect()
}

fn line(finding: &TrackedFinding) -> String {
    let trials = counted(finding.count as u64, "trial");
    let rate = finding.rate * 100.0;
    format!(
        "{}  {:<12}  {}  ({trials}, {rate:.0} %)",
        finding.id, finding.severity, finding.title
    )
}

/// Returns the other members of a finding's group. For a reopened finding, its open occurrences determine the group.
fn others_in_group<'a>(
    finding: &TrackedFinding,
    all: &'a [ListedFinding],
) -> Vec<&'a ListedFinding> {
    let is_own = |one: &&ListedFinding| one.finding.signature == finding.signature;
    ListedGroup::all(without_duplicates(all.iter()))
        .into_iter()
        .filter(|group| group.members.iter().any(is_own))
        .flat_map(|group| group.members)
        .filter(|one| !is_own(one))
        .collect()
}

fn show(args: &FindingsShowArgs) -> Result<Done, Failure> {
    let ledger = ResultsLedger::read(&args.results.root)?;
    let mut found = ledger.find(&args.id).map_err(input)?;
    let mut finding = found.remove(0);
    let known = KnownFindings::read(&args.known).map_err(input)?;
    let all = listing(&ledger, &known);
    let parts = Vec::from_iter(
        all.iter()
            .filter(|one| one.finding.signature == finding.signature),
    );
    let open = parts.iter().find(|one| one.is_open());
    if let Some(reopened) = open.filter(|one| one.reopened.is_some()) {
        finding.occurrence.clone_from(&reopened.finding.occurrence);
        finding.shortest.clone_from(&reopened.finding.shortest);
    }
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
    let others = others_in_group(&finding, &all);
    if args.markdown {
        let members = [&parts[..], &others].concat();
        print!(
            "{}",
            bug_report::markdown(&finding, &members, &run, LogExcerpts::Included)
        );
        return Ok(Done::Fine);
    }
    let occurrence = &finding.occurrence;
    let evidence = Evidence::read(&run, occurrence, LogExcerpts::Included);
    let mut about = vec![
        ("expected", occurrence.expectation()),
        ("observed", evidence.observed),
    ];
    let mut add =
        |name, texts: Vec<String>| about.extend(texts.into_iter().map(|text| (name, text)));
    add(
        "evidence",
        [evidence.counterexample, evidence.background].concat(),
    );
    add("log", Vec::from_iter(occurrence.said.clone()));
    add("only", Vec::from_iter(finding.only_seen()));
    add("common", Vec::from_iter(finding.in_common()));
    add("leads to", finding.consequences().collect());
    let kinds = finding.kinds.iter().filter(|_| finding.kinds.len() > 1);
    add(
        "kind",
        kinds
            .map(|one| {
                format!(
                    "{} ({}): {}",
                    one.what,
                    counted(one.trials, "trial"),
                    one.example
                )
            })
            .collect(),
    );
    add("blocks", Vec::from_iter(finding.blocks.describe()));
    let investigations = Investigations::of_results(&args.results.root, &finding.system);
    investigations.damaged.iter().for_each(warn);
    let reproducers = investigations.reproducers(&finding.id);
    add(
        "needs",
        reproducers
            .iter()
            .map(|one| format!("{} ({})", one.needs_text(), one.summary()))
            .collect(),
    );
    if let Some(group) = others.first().and_then(|one| one.group.as_ref()) {
        let ids = Vec::from_iter(others.iter().map(|one| one.finding.id.as_str())).join(", ");
        add("group", vec![format!("{} (with {ids})", group.cause)]);
    }
    add(
        "status",
        Vec::from_iter(open.map(|one| one.status()).filter(|text| !text.is_empty())),
    );
    let accepted = parts.iter().filter_map(|one| {
        let trials = counted(one.finding.count as u64, "trial");
        Some(format!("{} ({trials})", one.accepted.as_ref()?.reason()))
    });
    add("accepted", accepted.collect());
    add("first", vec![minute(finding.first)]);
    add("last", vec![minute(finding.last)]);
    add("build", finding.named_builds().collect());
    add(
        "formerly",
        Vec::from_iter((!finding.id.eq_ignore_ascii_case(&args.id)).then(|| args.id.clone())),
    );
    let plans = reproducers.iter().map(|one| {
        (
            "plan",
            investigations.dir.join(&one.file).display().to_string(),
        )
    });
    let to_copy = Vec::from_iter(plans.chain([
        ("shortest", finding.shortest.clone()),
        ("report", run.report_html().display().to_string()),
        ("repeat", run.read_run().map_err(input)?.command),
    ]));
    if let Some(mut screen) = Screen::of_output() {
        let id = TonedText::new(&finding.id, Tone::Bold);
        let trials = counted(finding.count as u64, "trial");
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
    println!("{}\n", line(&finding));
    for (name, text) in about.iter().chain(&to_copy) {
        println!("{name:<9} {text}");
    }
    Ok(Done::Fine)
}

fn accept(args: FindingsAcceptArgs) -> Result<Done, Failure> {
    let results = &args.results.root;
    let ledger = ResultsLedger::read(results)?;
    let mut findings = match &args.id {
        Some(id) => ledger.find(id).map_err(input)?,
        None => ledger.all_findings(),
    };
    if args.group {
        let all = listing(&ledger, &KnownFindings::read(&args.known).map_err(input)?);
        let others = Vec::from_iter(findings.iter().flat_map(|one| others_in_group(one, &all)));
        findings.extend(
            others
                .into_iter()
                .filter(|one| one.is_open())
                .map(|one| one.finding.clone()),
        );
    }
    if findings.is_empty() {
        println!("no findings in {}", results.display());
    }
    let file = args.known.display();
    for finding in findings {
        let mut is_written = false;
        let investigation = Investigations::of_results(results, &finding.system)
            .all
            .remove(&finding.id);
        let is_outdated = |entry: &KnownFinding| {
            investigation
                .as_ref()
                .is_some_and(|one| one.outdates(entry))
        };
        for entry in KnownFinding::of(&finding, &args.because, args.until) {
            if is_outdated(&entry) {
                return Err(input(anyhow!(
                    "{} has come back since it was accepted for this reason and fixed; give a new --reason",
                    finding.id
                )));
            }
            is_written |= KnownFindings::accept(&args.known, entry, is_outdated).map_err(input)?;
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
        if let Some(how) = unmasking_advice(&finding, ledger.totals()) {
            println!("  {how}");
        }
    }
    Ok(Done::Fine)
}

fn duplicate(args: &FindingsDuplicateArgs) -> Result<Done, Failure> {
    let ledger = ResultsLedger::read(&args.results.root)?;
    let [id, of] = [&args.id, &args.of].map(|id| {
        ledger
            .find(id)
            .map(|mut found| found.remove(0).id)
            .map_err(input)
    });
    let duplicate = Duplicate { id: id?, of: of? };
    if duplicate.id == duplicate.of {
        return Err(input(anyhow!(
            "{} cannot be a duplicate of itself",
            duplicate.id
        )));
    }
    KnownFindings::mark_duplicate(&args.known, &duplicate).map_err(input)?;
    println!(
        "marked {} as a duplicate of {} in {}",
        duplicate.id,
        duplicate.of,
        args.known.display()
    );
    Ok(Done::Fine)
}
