//! Draws transactions as a column of boxes. For a cycle, each edge is labeled with its reason, and the last edge
//! leads back to the first box. For other anomalies, the boxes are the transactions that demonstrate the anomaly.

use std::collections::BTreeMap;

use super::scene::{End, EntryNumbers, Scene, SceneOp, shortened};
use super::svg::{CHARACTER, FAINT, INK, LINE, Svg, width};
use crate::certificate::{Certificate, Hop};

const LEFT: i32 = 12;
/// The distance between two boxes.
const BETWEEN: i32 = 44;
/// The display limits: steps per transaction, and characters per step.
const STEPS: usize = 12;
const LABEL_CHARS_MAX: usize = 72;

const FILL: &str = "#f3f6fa";
const SHOWN: &str = "#fdf0ec";
const DATA: &str = "#b4321b";
const TIME: &str = "#2b5fa3";

pub(super) fn draw(certificate: &Certificate, scene: &Scene, left_out: usize) -> String {
    let mut svg = Svg::default();
    let anomaly = certificate.anomaly.as_deref().unwrap_or("an anomaly");
    let level = certificate.level.as_deref().unwrap_or("");
    let title = format!("not {level}: {anomaly} ({})", certificate.model);
    let mut y = LEFT + LINE;
    svg.text(LEFT, y, &title, INK, true);
    if left_out > 0 {
        y += LINE;
        svg.text(
            LEFT,
            y,
            &format!("transactions not shown: {left_out}"),
            FAINT,
            false,
        );
    }
    y += LINE;
    let numbers = EntryNumbers::new(scene);
    match (&certificate.cycle, &certificate.shows) {
        (Some(cycle), _) => round(&mut svg, scene, (cycle, &certificate.names), y),
        (None, Some(shows)) => {
            svg.text(
                LEFT,
                y,
                &seen(anomaly, &shows.values, &certificate.names),
                INK,
                false,
            );
            y += LINE;
            let keys: Vec<i64> = match anomaly {
                "long-fork" => shows.values.clone(),
                _ => shows.key.into_iter().collect(),
            };
            for (nth, index) in shows.ops.iter().enumerate() {
                // The same operation may appear twice, in different roles.
                if shows.ops[..nth].contains(index) {
                    continue;
                }
                let name = role(anomaly, nth, shows.ops.len());
                let content = content((*index, &scene[index], &numbers), &name, &keys);
                y = boxed(&mut svg, (*index, &scene[index]), &content, y, SHOWN).1 + LINE;
            }
        }
        (None, None) => {}
    }
    svg.finish(&title)
}

fn round(svg: &mut Svg, scene: &Scene, (cycle, names): (&[Hop], &Names), mut y: i32) {
    let numbers = EntryNumbers::new(scene);
    let reason = |hop: &Hop| reason(hop, names, &numbers);
    let count = cycle.len();
    let mut edges: Vec<[i32; 3]> = Vec::new();
    let mut right = 0;
    let scene_ops = cycle
        .iter()
        .take_while(|hop| scene.contains_key(&hop.before));
    for (at, hop) in scene_ops.enumerate() {
        let before = &cycle[(at + count - 1) % count];
        let keys: Vec<i64> = before.key.into_iter().chain(hop.key).collect();
        let position = hop.before;
        let name = format!("T{}", at + 1);
        let content = content((position, &scene[&position], &numbers), &name, &keys);
        let (end, bottom) = boxed(svg, (position, &scene[&position]), &content, y, FILL);
        edges.push([y, bottom, end]);
        right = right.max(end);
        if at + 1 < count {
            let ink = ink(hop);
            svg.line(
                &[[LEFT + 40, bottom], [LEFT + 40, bottom + BETWEEN]],
                ink,
                false,
            );
            svg.head([LEFT + 40, bottom + BETWEEN], [0, 1], ink);
            svg.text(
                LEFT + 54,
                bottom + BETWEEN / 2 + 4,
                &reason(hop),
                ink,
                false,
            );
            right = right.max(LEFT + 54 + width(&reason(hop)));
        }
        y = bottom + BETWEEN;
    }
    let (Some([first, _, end]), Some(&[_, bottom, _]), Some(hop)) =
        (edges.first(), edges.last(), cycle.last())
    else {
        return;
    };
    // The edge back to the first box runs to the right of all others.
    let (x, to, ink) = (right + 30, first + LINE, ink(hop));
    svg.line(
        &[
            [LEFT + 60, bottom],
            [LEFT + 60, bottom + 14],
            [x, bottom + 14],
        ],
        ink,
        false,
    );
    svg.line(&[[x, bottom + 14], [x, to], [*end, to]], ink, false);
    svg.head([*end, to], [-1, 0], ink);
    svg.text(x + CHARACTER, (to + bottom) / 2, &reason(hop), ink, false);
}

/// The lines of a box, each with a flag that selects bold text.
type Content = Vec<(String, bool)>;

fn content(
    (position, op, numbers): (u64, &SceneOp, &EntryNumbers),
    name: &str,
    keys: &[i64],
) -> Content {
    let number = |position| numbers.number(position);
    let (unit, units) = (numbers.word(), numbers.words());
    let start_label = number(position);
    let until = match op.end {
        End::Ok(end) => format!("{units} {start_label} to {}", number(end)),
        End::Failed(end) => format!("{units} {start_label} to {}, failed", number(end)),
        End::Open => format!("from {unit} {start_label}, no response"),
    };
    let mut lines = vec![(format!("{name}: process {}, {until}", op.process), true)];
    let matters = |key: Option<i64>| key.is_some_and(|key| keys.contains(&key));
    let any = op.steps.iter().any(|step| matters(step.key));
    let shown_steps = op.steps.iter().filter(|step| !any || matters(step.key));
    for step in shown_steps.take(STEPS) {
        lines.push((shortened(&step.told, LABEL_CHARS_MAX), false));
    }
    if op.steps.is_empty() {
        let response = op.answer.as_deref().unwrap_or("?");
        lines.push((
            shortened(&format!("{} → {response}", op.call), LABEL_CHARS_MAX),
            false,
        ));
    }
    let left_out = op.steps.len().saturating_sub(lines.len() - 1);
    if left_out > 0 && !op.steps.is_empty() {
        lines.push((format!("… and {left_out} more"), false));
    }
    lines
}

/// Draws a box, and returns the coordinates of its right and bottom edges.
fn boxed(
    svg: &mut Svg,
    (position, op): (u64, &SceneOp),
    lines: &Content,
    y: i32,
    fill: &str,
) -> (i32, i32) {
    let widest = lines.iter().map(|(line, _)| width(line)).max().unwrap_or(0);
    let (w, h) = (widest + 2 * CHARACTER, LINE * lines.len() as i32 + 8);
    let steps: Vec<&str> = op.steps.iter().map(|step| step.told.as_str()).collect();
    svg.operation(position, [LEFT, y, w, h], fill, &steps.join(" "));
    for (nth, (line, bold)) in lines.iter().enumerate() {
        let base = y + LINE * (nth as i32 + 1);
        svg.text(LEFT + CHARACTER, base, line, INK, *bold);
    }
    (LEFT + w, y + h)
}

fn ink(hop: &Hop) -> &'static str {
    match hop.kind.as_str() {
        "process" | "realtime" => TIME,
        _ => DATA,
    }
}

/// The original names of non-numeric keys and values, keyed by the numbers that represent them.
type Names = BTreeMap<i64, String>;

/// Formats a number, using its name if it has one. Old certificates have no names.
fn number(value: i64, names: &Names) -> String {
    match (names.get(&value), value.checked_sub(i64::MIN)) {
        (Some(name), _) => shortened(name, LABEL_CHARS_MAX / 2),
        (None, Some(nth)) if nth < 1 << 32 => format!("word #{nth}"),
        _ => value.to_string(),
    }
}

/// Returns the label for an edge of a cycle.
fn reason(hop: &Hop, names: &Names, numbers: &EntryNumbers) -> String {
    let number = |value| number(value, names);
    let format_value = |value: Option<i64>| value.map_or_else(|| "nothing".to_owned(), number);
    let (value, next) = (format_value(hop.value), format_value(hop.next));
    let key = format_value(hop.key);
    let rule = match hop.rule.as_deref() {
        None | Some("read") => String::new(),
        Some(rule) => format!(" ({rule})"),
    };
    match hop.kind.as_str() {
        "wr" => format!("wr: its write of {value} to key {key} was read"),
        "ww" => format!("ww: wrote {value} to key {key}, then {next} was written{rule}"),
        "rw" => format!("rw: read key {key} at version {value}, and missed {next}{rule}"),
        "process" => "process: one process ran them in this order".to_owned(),
        _ => format!(
            "realtime: {} {} started after this transaction completed",
            numbers.word(),
            numbers.number(hop.after)
        ),
    }
}

/// Describes an anomaly in terms of its values.
fn seen(anomaly: &str, values: &[i64], names: &Names) -> String {
    let value = |at: usize| {
        values
            .get(at)
            .map_or_else(String::new, |&value| number(value, names))
    };
    let (first, second) = (value(0), value(1));
    match anomaly {
        "internal" => {
            "a read contradicts an earlier read or write of the same transaction".to_owned()
        }
        "thin-air" => format!("{first} was read, but no transaction wrote it"),
        "G1a" => format!("{first} was read, but the transaction that wrote it failed"),
        "G1b" => format!("{first} was read, but its writer had overwritten it with {second}"),
        "dirty-update" => {
            format!(
                "{second} was written after {first}, although the transaction that wrote {first} failed"
            )
        }
        "lost-update" => {
            "both transactions read the same version and then wrote, so one missed the other's write".to_owned()
        }
        "cyclic-versions" => "each of these transactions overwrote a value that another of them had written".to_owned(),
        "duplicate-elements" => format!("{first} appears in the list more than once"),
        "incompatible-order" if values.is_empty() => {
            "neither list is a prefix of the other".to_owned()
        }
        "incompatible-order" => {
            format!(
                "{first} was appended before {second}, but a read returned them in the opposite order"
            )
        }
        "lost-append" => format!("{first} and {second} were appended, but only {second} was read"),
        "future-read" => format!("a transaction read {first} before it wrote that value itself"),
        "long-fork" => {
            format!(
                "one transaction observed the write to key {first} but not to key {second}, and the other observed the \
                 reverse"
            )
        }
        "wrong-total" => "the totals differ".to_owned(),
        "negative-balance" => "a balance is negative".to_owned(),
        other => other.to_owned(),
    }
}

fn role(anomaly: &str, nth: usize, count: usize) -> String {
    let roles: [&str; 2] = match anomaly {
        "G1a" | "G1b" | "lost-append" => ["writer", "reader"],
        "dirty-update" => ["failed", "next"],
        _ => ["first", "second"],
    };
    match roles.get(nth) {
        Some(role) if count == 2 => (*role).to_owned(),
        _ if count > 2 => format!("T{}", nth + 1),
        _ => "here".to_owned(),
    }
}
