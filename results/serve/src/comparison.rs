//! Compares two runs by verdicts, findings, faults, operation counts, performance and errors.

use std::collections::BTreeMap;

use elle_rs::history::Kind;
use keyquake_campaigns::gate::speed::percentile_ms;
use keyquake_judge::Judgement;
use keyquake_results::{Completion, RunInfo, counted};
use maud::{Html, html};
use serde::Serialize;

use super::recording::Recording;
use super::site::OpenRun;

/// One run's value in one row of the comparison.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Fact {
    pub group: &'static str,
    pub name: String,
    pub value: String,
    /// For an invariant, the number of events that could have violated it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exercised: Option<u64>,
    /// For an invariant, the text that is shown instead of `value`.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<&'static str>,
}

/// A row of the comparison, with the values of both runs.
pub struct ComparedLine<'a> {
    pub name: &'a str,
    pub values: [&'a str; 2],
}

/// Returns the compared values of a run. Performance and errors are missing if the run's data was removed.
pub fn facts(open: &OpenRun) -> Vec<Fact> {
    let info = open.run.info.as_ref();
    let mut facts = facts_of(info, open.judgement.as_ref(), &open.recording);
    for fact in facts.iter_mut().filter(|fact| fact.group == "Verdicts") {
        fact.name = keyquake_results::invariant_label(&fact.name);
    }
    facts
}

/// Like [`facts`], but for a run that was not opened through a `Site`. Invariants are identified by their ID alone.
pub fn facts_of(
    info: Option<&RunInfo>,
    judgement: Option<&Judgement>,
    recording: &Recording,
) -> Vec<Fact> {
    let mut facts = Vec::new();
    let mut add = |group, name: &str, value: String| {
        facts.push(Fact {
            group,
            name: name.to_owned(),
            value,
            exercised: None,
            status: None,
        });
    };
    if let Some(info) = info {
        add("Run", "store", info.store_label());
        add("Run", "started", super::layout::minute(info.started));
    }
    if let Some(judgement) = judgement {
        add("Verdicts", "all", judgement.verdict.to_string());
        for one in &judgement.invariants {
            add("Verdicts", &one.id, one.verdict.to_string());
        }
        for name in judgement
            .causes
            .iter()
            .filter_map(|cause| cause.name.as_ref())
        {
            add("Findings", &name.to_string(), "found".to_owned());
        }
        for (workload, stats) in &judgement.stats.workloads {
            let counts = format!("{} ok, {} fail, {} info", stats.ok, stats.fail, stats.info);
            add("Operations", workload, counts);
        }
    }
    let mut faults: BTreeMap<&str, u64> = BTreeMap::new();
    for fault in recording.collected.faults() {
        *faults.entry(&fault.title).or_default() += 1;
    }
    for (title, count) in faults {
        add("Faults", title, counted(count, "time"));
    }
    for (workload, operations) in &recording.workloads {
        if let Some(speed) = speed(recording, operations) {
            add("Speed", workload, speed);
        }
    }
    for (error, count) in &recording.errors {
        add("Errors", error, count.to_string());
    }
    for fact in facts.iter_mut().filter(|fact| fact.group == "Verdicts") {
        if let Some(one) = judgement.and_then(|judgement| judgement.invariant(&fact.name)) {
            (fact.exercised, fact.status) = (one.exercised, Some(one.status()));
        }
    }
    facts
}

/// Summarizes the throughput and latency of the successful operations before the final reads.
fn speed(run: &Recording, operations: &[Completion]) -> Option<String> {
    let collected = &run.collected;
    let until = collected.events.final_ns.unwrap_or(collected.end_ns);
    let from = collected.events.main_ns.unwrap_or(0);
    let mut waits: Vec<u64> = (operations.iter())
        .filter(|one| one.outcome == Kind::Ok && one.began_ns >= from && one.ended_ns <= until)
        .map(|one| one.ended_ns - one.began_ns)
        .collect();
    waits.sort_unstable();
    let seconds = until.saturating_sub(from).max(1) as f64 / 1e9;
    Some(format!(
        "{:.0} op/s, p50 {:.1} ms, p99 {:.1} ms",
        waits.len() as f64 / seconds,
        percentile_ms(&waits, 50)?,
        percentile_ms(&waits, 99)?
    ))
}

/// Returns the rows of the comparison by group. A value that is missing from one of the runs is shown as a dash.
pub fn side_by_side<'a>(
    one: &'a [Fact],
    other: &'a [Fact],
) -> Vec<(&'static str, Vec<ComparedLine<'a>>)> {
    let value = |of: &'a [Fact], line: &Fact| {
        let mut of = of.iter();
        let same = of.find(|fact| fact.group == line.group && fact.name == line.name);
        same.map_or("–", |fact| fact.status.unwrap_or(&fact.value))
    };
    let mut groups: Vec<(&'static str, Vec<ComparedLine<'a>>)> = Vec::new();
    for fact in one.iter().chain(other) {
        let known = groups.iter().position(|(group, _)| *group == fact.group);
        let at = known.unwrap_or_else(|| {
            groups.push((fact.group, Vec::new()));
            groups.len() - 1
        });
        let lines = &mut groups[at].1;
        if lines.iter().all(|known| known.name != fact.name) {
            let values = [value(one, fact), value(other, fact)];
            let name = &fact.name;
            lines.push(ComparedLine { name, values });
        }
    }
    groups
}

pub fn table(one: &[Fact], other: &[Fact]) -> Html {
    html! {
        @for (group, lines) in side_by_side(one, other) {
            h2 { (group) }
            table.sides {
                thead { tr { th scope="col" { "" } th scope="col" { "First" } th scope="col" { "Second" } } }
                tbody {
                    @for ComparedLine { name, values } in &lines {
                        tr class=[(values[0] != values[1]).then_some("differs")] {
                            th scope="row" { (name) }
                            @for value in values { td { (value) } }
                        }
                    }
                }
            }
        }
    }
}
