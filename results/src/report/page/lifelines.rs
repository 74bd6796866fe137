//! A diagram of the operations of a finding, with one lane per process and one bar per operation. The order is
//! accurate, but long gaps are compressed, because operations may last only milliseconds yet be a minute apart.

use std::collections::BTreeMap;

use elle_rs::history::{Kind, words};
use maud::{Html, html};

use super::chart::{self, WIDTH, round, text_width};
use super::labels::ChartLabels;
use crate::report::collect::Involved;
use crate::report::describe::{node_name, shortened, timestamp};
use crate::run_info::RunInfo;

const LEFT: f64 = 108.0;
const RIGHT: f64 = 20.0;
const ROW_HEIGHT: f64 = 40.0;
const BAR_HEIGHT: f64 = 12.0;
const AXIS: f64 = 26.0;
const TEXT_SIZE: f64 = 12.0;

/// The maximum number of characters of an operation's label. The table has the full text.
const NAME_LENGTH: usize = 60;

struct Bar {
    class: &'static str,
    from: f64,
    to: f64,
    name: String,
    name_at: f64,
}

/// A lane whose bars and labels do not overlap.
struct Row {
    process: u32,
    bars: Vec<Bar>,
    taken: f64,
}

/// Renders the operations of a finding, which must be in the order of their invocations.
pub fn counterexample(run: Option<&RunInfo>, involved: &[&Involved]) -> Html {
    if involved.is_empty() {
        return html! {};
    }
    let axis = Axis::of(involved);
    let rows = rows(run, involved, &axis);
    let bottom = rows.len() as f64 * ROW_HEIGHT + 6.0;
    let label = format!(
        "Timeline of {} by process, as listed below.",
        crate::counted(involved.len() as u64, "operation")
    );
    html! {
        div.scroll.from-end {
            svg viewBox=(format!("0 0 {WIDTH} {:.0}", bottom + AXIS)) role="img" aria-label=(label) {
                @for (x, _) in &axis.marks { path.lane d=(format!("M{x:.1} 0V{bottom}")) {} }
                @for (position, row) in rows.iter().enumerate() { (lane(row, position as f64 * ROW_HEIGHT)) }
                path.axis d=(format!("M{LEFT} {bottom}H{}", WIDTH - RIGHT)) {}
                (axis.labels(bottom))
            }
        }
    }
}

fn rows(run: Option<&RunInfo>, involved: &[&Involved], axis: &Axis) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for op in involved {
        let process = op.process;
        let (bar, width) = bar(run, op, axis);
        let (start, end) = (
            bar.from.min(bar.name_at),
            bar.to.max(bar.name_at + width) + 10.0,
        );
        match rows
            .iter_mut()
            .find(|row| row.process == process && row.taken <= start)
        {
            Some(row) => {
                row.taken = end;
                row.bars.push(bar);
            }
            None => rows.push(Row {
                process,
                bars: vec![bar],
                taken: end,
            }),
        }
    }
    // If a process needs a second lane, place it directly below the first.
    let order: Vec<u32> = rows.iter().map(|row| row.process).collect();
    rows.sort_by_key(|row| order.iter().position(|process| *process == row.process));
    rows
}

/// Returns the bar of an operation and the width of its label.
fn bar(run: Option<&RunInfo>, op: &Involved, axis: &Axis) -> (Bar, f64) {
    let from = axis.at(op.began_ns);
    let (class, to, outcome) = match &op.completion {
        Some(done) if done.kind == Kind::Ok => ("op-ok", axis.at(done.time_ns), ""),
        Some(done) if done.kind == Kind::Fail => ("op-fail", axis.at(done.time_ns), " (fail)"),
        // An indeterminate operation may take effect at any later time, so its bar extends to the right edge.
        Some(_) => ("op-info", WIDTH - RIGHT, " (info)"),
        None => ("op-info", WIDTH - RIGHT, " (no response)"),
    };
    let node = op
        .node
        .map(|node| format!("{}: ", node_name(run, node)))
        .unwrap_or_default();
    let name = format!("{node}{}{outcome}", shortened(&op.action, NAME_LENGTH));
    let width = text_width(&name, TEXT_SIZE);
    let to = to.max(from + 3.0);
    // On a phone, the diagram is initially scrolled to its right end, so put the label of a long bar there.
    let is_long = to - from > WIDTH / 2.0;
    let name_at = if is_long { to - width } else { from };
    let name_at = name_at.min(WIDTH - RIGHT - width).max(LEFT);
    (
        Bar {
            class,
            from,
            to,
            name,
            name_at,
        },
        width,
    )
}

fn lane(row: &Row, top: f64) -> Html {
    let middle = top + 26.0;
    html! {
        path.lane d=(format!("M{LEFT} {middle}H{}", WIDTH - RIGHT)) {}
        text.tick x="0" y=(middle + 4.0) { "process " (row.process) }
        @for bar in &row.bars {
            rect.(bar.class) x=(round(bar.from)) y=(middle - BAR_HEIGHT / 2.0) rx="2"
                width=(round(bar.to - bar.from)) height=(BAR_HEIGHT) {}
            text.op-name x=(round(bar.name_at)) y=(middle - 11.5) { (bar.name) }
        }
    }
}

/// A time axis that preserves order but compresses distances.
struct Axis {
    /// The x coordinate and the time of each invocation and completion.
    marks: Vec<(f64, u64)>,
    by_time: BTreeMap<u64, f64>,
}

impl Axis {
    fn of(involved: &[&Involved]) -> Self {
        let ends = involved
            .iter()
            .filter_map(|one| one.completion.as_ref())
            .map(|done| done.time_ns);
        let mut timestamps: Vec<u64> = involved
            .iter()
            .map(|one| one.began_ns)
            .chain(ends)
            .collect();
        timestamps.sort_unstable();
        timestamps.dedup();
        let gaps: Vec<u64> = timestamps
            .windows(2)
            .map(|pair| pair[1] - pair[0])
            .collect();
        let least = gaps.iter().copied().min().unwrap_or(1).max(1);
        // Use a logarithmic scale. The shortest gap between two events is one unit wide, and a gap grows by one unit
        // for each factor of ten.
        let weight = |gap: u64| 1.0 + (gap as f64 / least as f64).log10();
        let all: f64 = gaps.iter().map(|gap| weight(*gap)).sum();
        // Leave space on the right for operations that never completed.
        let width = WIDTH - RIGHT - LEFT - 60.0;
        let mut x = LEFT + 8.0;
        let mut marks = Vec::with_capacity(timestamps.len());
        for (position, time_ns) in timestamps.iter().enumerate() {
            if position > 0 {
                x += width * weight(gaps[position - 1]) / all;
            }
            marks.push((x, *time_ns));
        }
        let by_time = marks.iter().map(|(x, time_ns)| (*time_ns, *x)).collect();
        Axis { marks, by_time }
    }

    fn at(&self, time_ns: u64) -> f64 {
        self.by_time.get(&time_ns).copied().unwrap_or(LEFT)
    }

    /// Renders as many time labels as fit. They have microsecond precision if two events are less than a millisecond
    /// apart.
    fn labels(&self, y: f64) -> Html {
        let exact = self
            .marks
            .windows(2)
            .any(|pair| pair[1].1 - pair[0].1 < 1_000_000);
        let text = |ns| {
            if exact {
                words::time(ns).to_string()
            } else {
                timestamp(ns)
            }
        };
        let labels = ChartLabels::new(WIDTH);
        html! {
            (labels.within("tick", &["not to scale"], 0.0..LEFT, y + 18.0).unwrap_or_default())
            @for &(x, ns) in &self.marks { (chart::tick(x, y, labels.centered("tick", &text(ns), x, y + 18.0))) }
        }
    }
}
