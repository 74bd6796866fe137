//! Formats operations, times and numbers for display.

use std::collections::BTreeSet;
use std::path::Path;

use elle_rs::history::{Action, FaultStep, Kind, Op, Step, words};
use keyquake_audit::EvidenceIndex;
pub use keyquake_findings::shortened;
use keyquake_judge::{Judgement, RootCause, Violation};
pub use keyquake_record::grouped;
use keyquake_record::{FaultInterval, fault_number};

use crate::invariant_label;
use crate::run_info::RunInfo;

/// Returns the causes of a verdict by severity, each with its position in the verdict.
pub fn worst_first(judgement: &Judgement) -> impl Iterator<Item = (usize, &RootCause)> {
    let mut causes = Vec::from_iter(judgement.causes.iter().enumerate());
    causes.sort_by_key(|(_, cause)| cause.name.as_ref().map(|name| name.severity));
    causes.into_iter()
}

/// Describes an operation, including its result if it succeeded.
pub fn action(op: &Op) -> String {
    let done = op.kind == Kind::Ok;
    match &op.action {
        Action::Read { key, value } if done => format!("read key {key} → {}", words::value(*value)),
        Action::Read { key, .. } => format!("read key {key}"),
        Action::Write { key, value } => format!("write key {key} = {value}"),
        Action::Swap { key, value, old } if done => {
            format!("swap key {key} = {value}, was {}", words::value(*old))
        }
        Action::Swap { key, value, .. } => format!("swap key {key} = {value}"),
        Action::Cas {
            key,
            expected,
            value,
            swapped,
        } => {
            let outcome = match (done, swapped) {
                (false, _) => "",
                (true, true) => ", swapped",
                (true, false) => ", not swapped",
            };
            format!("cas key {key} {expected} → {value}{outcome}")
        }
        Action::Txn { steps } => steps
            .iter()
            .map(|one| step(one, done))
            .collect::<Vec<_>>()
            .join("; "),
    }
}

fn step(step: &Step, done: bool) -> String {
    match step {
        Step::Append { key, value } => format!("append {value} to key {key}"),
        Step::Read {
            key,
            list: Some(list),
        } if done => format!("read key {key} → {}", elements(list)),
        Step::Read { key, .. } => format!("read key {key}"),
    }
}

/// Formats a list. Any element may be the wrong one, so only a very long list is abbreviated, and its first duplicate is
/// still named.
fn elements(list: &[u64]) -> String {
    const IN_FULL_MAX: usize = 64;
    if list.len() <= IN_FULL_MAX {
        return format!("{list:?}");
    }
    let mut seen = BTreeSet::new();
    match list.iter().find(|element| !seen.insert(**element)) {
        Some(duplicate) => format!("{}, with {duplicate} repeated", words::list(list)),
        None => words::list(list),
    }
}

/// Returns the name of the node at this index. Falls back to the default name if `run.json` is unreadable.
pub fn node_name(run: Option<&RunInfo>, node: u16) -> String {
    run.map_or_else(|| words::node(node).to_string(), |run| run.node_name(node))
}

/// Converts nanoseconds to seconds.
pub fn seconds(ns: u64) -> f64 {
    ns as f64 / 1e9
}

/// Formats a time in seconds with millisecond precision, for lists in which the order of events matters.
pub fn timestamp(ns: u64) -> String {
    format!("{}.{:03} s", ns / 1_000_000_000, ns / 1_000_000 % 1000)
}

/// Formats a time in seconds with one decimal.
pub fn rounded_seconds(ns: u64) -> String {
    format!("{:.1} s", seconds(ns))
}

/// Formats a duration with at most three significant digits, in a suitable unit.
pub fn duration_us(us: u64) -> String {
    let us = us as f64;
    match us {
        _ if us < 1e3 => format!("{us:.0} µs"),
        _ if us < 1e4 => format!("{:.2} ms", us / 1e3),
        _ if us < 1e5 => format!("{:.1} ms", us / 1e3),
        _ if us < 1e6 => format!("{:.0} ms", us / 1e3),
        _ if us < 1e8 => format!("{:.1} s", us / 1e6),
        _ => format!("{:.0} s", us / 1e6),
    }
}

/// Formats a ratio as a percentage that is never rounded up to 100 or down to 0.
pub fn percent(part: u64, whole: u64) -> String {
    if whole == 0 {
        return "–".to_owned();
    }
    let share = part as f64 * 100.0 / whole as f64;
    match part {
        0 => "0 %".to_owned(),
        _ if part == whole => "100 %".to_owned(),
        _ => format!("{:.1} %", share.clamp(0.1, 99.9)),
    }
}

/// Summarizes the violations of a finding, such as "LIN (Linearizability) stale-read on n2, 3 times".
pub fn violations_of(cause: &RootCause) -> String {
    let mut text = format!("{} {}", invariant_label(&cause.invariant), cause.anomaly);
    if !cause.nodes.is_empty() {
        text += &format!(" on {}", cause.nodes.join(", "));
    }
    text + &times(cause.count)
}

/// Lists the violations that followed from a root cause, such as "ROL-RESTART (Node restarts) exit; DUR (Durability)
/// lost-write, 2 times". Those with their own ID are listed once, by their name.
pub fn consequences(cause: &RootCause) -> String {
    let mut all = Vec::new();
    for one in &cause.consequences {
        let text = match &one.name {
            Some(name) => name.to_string(),
            None => format!(
                "{} {}{}",
                invariant_label(&one.invariant),
                one.anomaly,
                times(one.count)
            ),
        };
        if !all.contains(&text) {
            all.push(text);
        }
    }
    all.join("; ")
}

fn times(count: u64) -> String {
    match count {
        ..=1 => String::new(),
        _ => format!(", {} times", grouped(count)),
    }
}

/// Returns the number, the name and the targets of a fault: "1 kill n1 n2".
pub fn fault_title(run: Option<&RunInfo>, fault: &FaultInterval) -> String {
    let targets = fault_targets(run, fault);
    format!("{} {} {targets}", fault_number(fault.position), fault.title)
        .trim_end()
        .to_owned()
}

/// Describes a fault and its result for a chart.
pub fn fault_tooltip(run: Option<&RunInfo>, fault: &FaultInterval) -> String {
    let title = fault_title(run, fault);
    match &fault.facts.rotation {
        Some(rotation) => format!("{title}: {rotation}"),
        None => format!("{title}: {}", fault_status(fault)),
    }
}

/// Describes the nodes that a fault targets. A partition involves all nodes, so it is described by the links that it
/// cuts.
pub fn fault_targets(run: Option<&RunInfo>, fault: &FaultInterval) -> String {
    describe_targets(&fault.nodes, &fault.facts.cuts, |node| node_name(run, node))
}

/// Like [`fault_targets`], for a fault that is not part of a stored run. `name` returns the name of a node.
pub fn describe_targets(
    nodes: &[u16],
    cuts: &[(u16, u16)],
    name: impl Fn(u16) -> String,
) -> String {
    if cuts.is_empty() {
        return Vec::from_iter(nodes.iter().copied().map(name)).join(" ");
    }
    let is_cut = |from: u16, to: u16| cuts.contains(&(from, to));
    let is_isolated = |node: &&u16| {
        let mut others = nodes.iter().filter(|other| other != node);
        others.all(|&other| is_cut(**node, other) && is_cut(other, **node))
            && cuts.iter().all(|&(from, to)| [from, to].contains(node))
    };
    if let Some(&node) = nodes.iter().find(is_isolated) {
        return format!("({} isolated)", name(node));
    }
    let links = cuts
        .iter()
        .filter(|&&(from, to)| from < to || !is_cut(to, from));
    let links = links.map(|&(from, to)| {
        format!(
            "{}{}{}",
            name(from),
            if is_cut(to, from) { '↔' } else { '→' },
            name(to)
        )
    });
    format!("({} cut)", Vec::from_iter(links).join(", "))
}

/// Summarizes the final state of a fault.
pub fn fault_status(fault: &FaultInterval) -> &'static str {
    if fault.at(FaultStep::HealFailed).is_some() {
        "healing failed"
    } else if let Some(rotation) = fault.unproven_rotation() {
        rotation.result()
    } else if fault.is_proven() {
        "effective, healed"
    } else if fault.was_effective() {
        "effective, not healed"
    } else if fault.at(FaultStep::Ineffective).is_some() {
        "no effect"
    } else {
        "armed only"
    }
}

/// Returns the time by which a violation was on disk, or `None` if it concerns no file. That is when the file was
/// copied, unless its node had stopped for good before.
pub fn on_disk_by(evidence: &EvidenceIndex, finding: &Violation, end_ns: u64) -> Option<u64> {
    let file = finding.location.file.as_ref()?;
    let copies = (evidence.collections.iter())
        .filter(|copy| Path::new(file).starts_with(&copy.folder))
        .map(|copy| copy.time_ns);
    let sidecars = (evidence.sidecars.iter())
        .filter(|copy| copy.file.as_ref() == Some(file))
        .map(|copy| copy.time_ns);
    let copied_ns = copies.chain(sidecars).next().unwrap_or(end_ns);
    let last = (evidence.loads.iter())
        .rfind(|process| Some(&process.node) == finding.location.node.as_ref());
    let stopped_ns = last
        .and_then(|process| process.ended_ns)
        .unwrap_or(u64::MAX);
    Some(finding.time_ns.unwrap_or(copied_ns.min(stopped_ns)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_show_their_duplicates() {
        let list = |last| elements(&Vec::from_iter((1..=10).chain(10..=last)));
        assert!(list(30).contains("9, 10, 10, 11"));
        assert!(list(99).ends_with("99], with 10 repeated"));
    }

    #[test]
    fn formats_numbers() {
        assert_eq!(percent(9999, 10_000), "99.9 %");
        assert_eq!(percent(1, 1_000_000), "0.1 %");
        assert_eq!(percent(0, 0), "–");
        assert_eq!(duration_us(999), "999 µs");
        assert_eq!(duration_us(1_234_000), "1.2 s");
        assert_eq!(timestamp(1_002_999_999), "1.002 s");
        assert_eq!(super::rounded_seconds(1_367_178_000), "1.4 s");
    }
}
