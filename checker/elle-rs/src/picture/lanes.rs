//! Draws operations as bars, with one lane per process. Time runs from left to right with one column per event, so
//! distances are not to scale.

use std::collections::BTreeMap;

use super::scene::{End, EntryNumbers, Scene, SceneOp, shortened};
use super::svg::{CHARACTER, FAINT, INK, LINE, Svg, width};
use crate::certificate::{Certificate, LINEARIZABILITY, Proof};

const LEFT: i32 = 12;
const BAR: i32 = 22;
const ROW: i32 = 30;
const GAP: i32 = 14;
/// The maximum number of characters in a bar.
const LABEL_CHARS_MAX: usize = 40;

const FIRST: &str = "#f6b8a8";
const SECOND: &str = "#a9cdf2";
const PLAIN: &str = "#eef1f4";

pub(super) fn draw(certificate: &Certificate, scene: &Scene, left_out: usize) -> String {
    let mut svg = Svg::default();
    let part = certificate.parts.first();
    let proof = part.and_then(|part| part.proof.as_ref());
    let key = part.and_then(|part| part.key.as_deref());
    let is_about_order = certificate.kind == LINEARIZABILITY;
    let title = format!(
        "{}: {}{}{}",
        if is_about_order {
            "not linearizable"
        } else {
            "violated"
        },
        proof
            .filter(|_| is_about_order)
            .map_or("", |proof| anomaly(proof, scene)),
        certificate.model,
        key.map(|key| format!(", key {key}")).unwrap_or_default()
    );
    let numbers = EntryNumbers::new(scene);
    let mut top = LEFT + LINE;
    svg.text(LEFT, top, &title, INK, true);
    let why = |proof: &Proof| {
        if is_about_order {
            why(proof)
        } else {
            vec![format!(
                "{}: these operations demonstrate the anomaly",
                proof.pattern
            )]
        }
    };
    for line in proof.map(why).unwrap_or_default() {
        top += LINE;
        svg.text(LEFT, top, &line, INK, false);
    }
    if left_out > 0 {
        top += LINE;
        svg.text(
            LEFT,
            top,
            &format!("operations not shown: {left_out}"),
            FAINT,
            false,
        );
    }
    top += LINE;
    let columns = Columns::new(scene);
    let mut rows = Rows::default();
    for (&position, op) in scene {
        rows.place(position, op);
    }
    let mut tops: BTreeMap<(i64, usize), i32> = BTreeMap::new();
    for (process, row) in rows.ends.keys() {
        tops.insert((*process, *row), top);
        if *row == 0 {
            svg.text(LEFT, top + 15, &format!("process {process}"), FAINT, false);
        }
        top += ROW;
    }
    for (position, column) in marks(proof, scene) {
        if let Some(&x) = columns.at.get(&column) {
            let y = tops[&rows.of[&position]];
            svg.line(&[[x, y], [x, top]], FAINT, true);
        }
    }
    for (&position, op) in scene {
        bar(
            &mut svg,
            &columns,
            (position, op, &numbers),
            tops[&rows.of[&position]],
            colour(proof, position),
        );
    }
    svg.text(
        LEFT,
        top + LINE,
        &format!(
            "time (one column per event), labeled with the {} of the history",
            numbers.words()
        ),
        FAINT,
        false,
    );
    let mut free = 0;
    for (&event, &x) in &columns.at {
        let label = numbers.number(event).to_string();
        if x >= free {
            svg.text(x, top + 2 * LINE, &label, FAINT, false);
            free = x + width(&label) + CHARACTER;
        }
    }
    svg.finish(&title)
}

fn bar(
    svg: &mut Svg,
    columns: &Columns,
    (position, op, numbers): (u64, &SceneOp, &EntryNumbers),
    y: i32,
    fill: &str,
) {
    let x = columns.at[&position];
    let end = match op.end {
        End::Ok(end) | End::Failed(end) if end != position => columns.at[&end],
        // A completion without an invocation has no duration, so make the bar as wide as its text.
        End::Ok(_) | End::Failed(_) => x + min_bar_width(op),
        End::Open => columns.end,
    };
    let (unit, number) = (numbers.word(), numbers.number(position));
    let all = format!("process {}, {unit} {number}: {}", op.process, whole(op));
    svg.operation(position, [x, y, end - x, BAR], fill, &all);
    svg.text(x + CHARACTER, y + 15, &caption(op), INK, false);
    if op.end == End::Open {
        // Draw a jagged edge for an indeterminate operation.
        let steps = (0..=4).map(|at| [end + if at % 2 == 0 { 0 } else { 5 }, y + at * BAR / 4]);
        svg.line(&steps.collect::<Vec<_>>(), INK, false);
    }
}

fn whole(op: &SceneOp) -> String {
    match &op.answer {
        Some(response) => format!("{} → {response}", op.call),
        None => format!("{} → ?", op.call),
    }
}

fn caption(op: &SceneOp) -> String {
    shortened(&whole(op), LABEL_CHARS_MAX)
}

/// Returns the minimum width of an operation's bar.
fn min_bar_width(op: &SceneOp) -> i32 {
    width(&caption(op)) + 2 * CHARACTER
}

/// The x coordinates of events, spaced so that each operation is wide enough for its text.
struct Columns {
    at: BTreeMap<u64, i32>,
    /// The right edge of operations without a completion.
    end: i32,
}

impl Columns {
    fn new(scene: &Scene) -> Columns {
        let mut invocations: BTreeMap<u64, Option<u64>> = BTreeMap::new();
        for (&position, op) in scene {
            invocations.insert(position, None);
            if let End::Ok(end) | End::Failed(end) = op.end
                && end != position
            {
                invocations.insert(end, Some(position));
            }
        }
        let processes = scene
            .values()
            .map(|op| width(&format!("process {}", op.process)));
        let mut x = LEFT + processes.max().unwrap_or(0) + GAP;
        let mut columns = Columns {
            at: BTreeMap::new(),
            end: 0,
        };
        for (event, invoked) in invocations {
            if let Some(position) = invoked {
                x = x.max(columns.at[&position] + min_bar_width(&scene[&position]));
            }
            columns.at.insert(event, x);
            x += GAP;
            if let Some(op) = scene.get(&event)
                && matches!(op.end, End::Ok(end) | End::Failed(end) if end == event)
            {
                x += min_bar_width(op);
            }
        }
        let open = scene.iter().filter(|(_, op)| op.end == End::Open);
        let needed = open
            .map(|(position, op)| columns.at[position] + min_bar_width(op))
            .max();
        columns.end = x.max(needed.unwrap_or(0)) + GAP;
        columns
    }
}

/// The rows of each process. A process needs more than one row only if it continues after an indeterminate operation.
#[derive(Default)]
struct Rows {
    of: BTreeMap<u64, (i64, usize)>,
    /// The end of the last operation in each row.
    ends: BTreeMap<(i64, usize), u64>,
}

impl Rows {
    fn place(&mut self, position: u64, op: &SceneOp) {
        let mut row = 0;
        while self
            .ends
            .get(&(op.process, row))
            .is_some_and(|&end| end > position)
        {
            row += 1;
        }
        let end = match op.end {
            End::Ok(end) | End::Failed(end) => end,
            End::Open => u64::MAX,
        };
        self.ends.insert((op.process, row), end);
        self.of.insert(position, (op.process, row));
    }
}

/// Returns the conventional name of the anomaly, if the operations are enough to identify it.
fn anomaly(proof: &Proof, scene: &Scene) -> &'static str {
    let is_read = |nth: usize| {
        let position = proof.ops.get(nth).copied().flatten();
        let op = position.and_then(|position| scene.get(&position));
        op.is_some_and(|op| op.call.starts_with("read") || op.call.starts_with("get"))
    };
    match proof.pattern.as_str() {
        "crossed" if is_read(3) || is_read(1) => "stale read, ",
        "backwards" if is_read(0) => "stale read, ",
        "replaced-twice" => "lost update, ",
        _ => "",
    }
}

fn why(proof: &Proof) -> Vec<String> {
    let explanation = match (proof.pattern.as_str(), &proof.ops[..]) {
        ("crossed", &[None, ..]) => {
            return vec![
                "the red operation observed the initial value,".to_owned(),
                "but the blue operation had replaced it before the red one started".to_owned(),
            ];
        }
        ("crossed", &[_, _, None, _]) => {
            return vec![
                "the blue operation observed the initial value,".to_owned(),
                "but the red operation had replaced it before the blue one started".to_owned(),
            ];
        }
        ("crossed", &[red, _, _, last]) if red == last => {
            return vec![
                "the observed values imply that the blue operations are adjacent,".to_owned(),
                "but the red operation started after one of them completed, and completed before another started"
                    .to_owned(),
            ];
        }
        ("crossed", &[_, blue, first, _]) if blue == first => {
            return vec![
                "the observed values imply that the red operations are adjacent,".to_owned(),
                "but the blue operation started after one of them completed, and completed before another started"
                    .to_owned(),
            ];
        }
        (pattern, _) => pattern,
    };
    let explanation = match explanation {
        "thin-air" => {
            &["the red operation observed a value that no operation could have written"][..]
        }
        "replaced-twice" => &["the red and blue operations both replaced the same value"],
        "circle" => &[
            "these operations form a cycle in which each observed the value that the previous one wrote",
        ],
        "backwards" => &[
            "the observed values imply that the red operation precedes the blue one,",
            "but the blue one completed before the red one started",
        ],
        "crossed" => &[
            "the observed values imply that the operations of each color are adjacent,",
            "but a red one completed before a blue one started, and a blue one before a red one",
        ],
        "taken-twice" => &["both operations dequeued a value that was enqueued only once"],
        "overtaken" => &["the value that was enqueued first was not dequeued first"],
        "never-free" => {
            &["throughout the red operation, the queue held a value that contradicts its result"]
        }
        "twice" => &["the red operation returned an element twice"],
        "apart" => &["the red and blue operations each returned an element that the other did not"],
        "no-multiple" | "out-of-bounds" => {
            &["no combination of the additions produces the observed value"]
        }
        "crowded" => &[
            "acquires and releases must alternate, starting with an acquire, but real time allows no such order",
        ],
        "search" => &["no order of these operations allows the result of the red one"],
        _ => &["no order of these operations explains their results"],
    };
    explanation.iter().map(|&line| line.to_owned()).collect()
}

/// Returns the color of an operation. The color shows which side of a conflict the operation is on, or marks it as the
/// operation with the impossible result.
fn colour(proof: Option<&Proof>, position: u64) -> &'static str {
    let Some(proof) = proof else { return PLAIN };
    let at = proof.ops.iter().position(|&op| op == Some(position));
    match (proof.pattern.as_str(), at) {
        ("crossed", Some(0 | 3)) | (_, Some(0)) => FIRST,
        ("crossed", Some(1 | 2)) => SECOND,
        ("backwards" | "replaced-twice" | "taken-twice" | "apart" | "overtaken", Some(1)) => SECOND,
        ("circle", Some(at)) => [FIRST, SECOND][at % 2],
        _ => PLAIN,
    }
}

/// Returns the operations whose completion times matter to the proof, as the positions of their invocations and
/// completions. The diagram marks each such completion with a vertical line.
fn marks(proof: Option<&Proof>, scene: &Scene) -> Vec<(u64, u64)> {
    let Some(proof) = proof else {
        return Vec::new();
    };
    let completes = |nth: usize| {
        let position = proof.ops.get(nth).copied().flatten()?;
        match scene.get(&position)?.end {
            End::Ok(end) => Some((position, end)),
            End::Failed(_) | End::Open => None,
        }
    };
    let nths: &[usize] = match proof.pattern.as_str() {
        "crossed" => &[0, 2],
        "backwards" => &[1],
        "search" => &[0],
        _ => &[],
    };
    nths.iter().filter_map(|&nth| completes(nth)).collect()
}
