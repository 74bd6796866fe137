//! Selects the violations that `keyquake check --model` prints as text. The shortest proofs come first, and violations
//! that follow from them or exceed one screen are only counted.

use std::collections::{BTreeMap, HashSet};
use std::sync::LazyLock;

use keyquake_judge::Violation;
use keyquake_terminal::lines::wrapped;

/// The maximum total length of the explanations, in bytes. The first one is printed regardless of its length.
const LENGTH_MAX: usize = 750;

/// The width of stdout, if it is a terminal.
static WIDTH: LazyLock<Option<u16>> =
    LazyLock::new(|| Some(console::Term::stdout().size_checked()?.1));

/// A violation with its key in EDN.
type Keyed<'a> = (&'a Violation, Option<&'a String>);

/// Returns the lines that describe the violations. `keys` holds the key of each violation.
pub fn lines(violations: &[Violation], keys: &[Option<String>]) -> Vec<String> {
    let key = |at: usize| keys.get(at).and_then(Option::as_ref);
    let mut ranked = Vec::from_iter(violations.iter().zip((0..).map(key)));
    ranked.sort_by_key(|(violation, _)| {
        (
            !is_missed_write(violation),
            is_cycle(violation).then_some(violation.ops.len()),
        )
    });
    // An example of each anomaly is more useful than the same anomaly on another key.
    let mut anomalies = HashSet::new();
    let (examples, repeats): (Vec<_>, Vec<_>) = ranked
        .into_iter()
        .partition(|(violation, _)| anomalies.insert(&violation.anomaly));

    // Each printed violation, with the other anomalies of the same operations.
    let mut shown: Vec<(Keyed<'_>, Vec<&str>)> = Vec::new();
    let (mut consequences, mut omitted, mut length) = (Vec::new(), Vec::new(), 0);
    for keyed @ (violation, _) in examples.into_iter().chain(repeats) {
        let name = violation.anomaly.as_str();
        let is_alias = |other: &Violation| is_cycle(violation) && other.ops == violation.ops;
        if shown.iter().any(|&(cause, _)| follows_from(keyed, cause)) {
            consequences.push(name);
        } else if let Some((_, aliases)) = shown.iter_mut().find(|((other, _), _)| is_alias(other))
        {
            aliases.push(name);
        } else if shown.is_empty() || length + violation.explanation.len() <= LENGTH_MAX {
            length += violation.explanation.len();
            shown.push((keyed, Vec::new()));
        } else {
            omitted.push(name);
        }
    }

    let mut lines = Vec::new();
    for ((violation, _), aliases) in shown {
        let mut text = format!("{}: {}", violation.anomaly, violation.explanation);
        if !aliases.is_empty() {
            text += &format!("; this is also {}", aliases.join(", "));
        }
        lines.push(indented(&text));
    }
    for (label, names) in [
        ("consequences", consequences),
        ("other violations", omitted),
    ] {
        if !names.is_empty() {
            lines.push(indented(&format!(
                "{label} (see --json): {}",
                tally(&names)
            )));
        }
    }
    lines
}

fn is_missed_write(violation: &Violation) -> bool {
    matches!(violation.anomaly.as_str(), "lost-append" | "stale-read")
}

fn is_cycle(violation: &Violation) -> bool {
    ["G0", "G1c", "G-", "G2"]
        .iter()
        .any(|kind| violation.anomaly.starts_with(kind))
}

/// Returns whether a violation is a conflict of order that involves the transactions or the key of a missed write.
fn follows_from((violation, key): Keyed<'_>, (cause, cause_key): Keyed<'_>) -> bool {
    let is_conflict = is_cycle(violation)
        || matches!(
            violation.anomaly.as_str(),
            "incompatible-order" | "lost-update"
        );
    is_conflict
        && is_missed_write(cause)
        && (key == cause_key || violation.ops.iter().any(|op| cause.ops.contains(op)))
}

/// Formats anomalies with their counts, such as "G0, 12 × stale-read".
fn tally(names: &[&str]) -> String {
    let mut counts = BTreeMap::new();
    for &name in names {
        *counts.entry(name).or_insert(0) += 1;
    }
    let entries = counts.into_iter().map(|(name, count)| match count {
        1 => name.to_owned(),
        _ => format!("{count} × {name}"),
    });
    Vec::from_iter(entries).join(", ")
}

/// Indents a violation. It is wrapped only on a terminal, so that scripts receive one violation per line.
fn indented(text: &str) -> String {
    match *WIDTH {
        Some(width) => format!(
            "  {}",
            wrapped(text, usize::from(width).saturating_sub(4)).join("\n    ")
        ),
        None => format!("  {text}"),
    }
}
