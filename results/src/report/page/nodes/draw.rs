//! Lays out the timeline as SVG.

use std::collections::BTreeSet;

use maud::{Html, html};

use super::lanes::{KEY_CLASSES, NodeLane, RunLanes};
use super::shapes::{LaneBar, LaneMark, LaneSymbol};
use crate::report::counted;
use crate::report::page::View;
use crate::report::page::chart::{self, round, swatch};
use crate::report::page::labels::label_width;
use crate::report::page::time_chart::TimeChart;

/// The height of a row that has labels, and of one that is too thin for them.
const ROW: f64 = 16.0;
const THIN_ROW: f64 = 6.0;
/// The maximum number of rows for the violations, for the steps of the cluster, and for the faults of one node.
const ROWS_MAX: usize = 3;
/// The lanes are made compact if the chart would be higher than this, which is what the first screen has room for.
const HEIGHT_MAX: f64 = 500.0;
/// A row with more shapes than this keeps only one of each kind per few pixels, which bounds the size of the page.
const SHAPES_MAX: usize = 200;

/// Labels avoid up to this many vertical lines. More lines would leave no room for them.
const AVOIDED_LINES_MAX: usize = 12;

/// A chart that is drawn from top to bottom.
struct LaneCanvas {
    time: TimeChart,
    is_compact: bool,
    /// The top of the next row.
    y: f64,
    bars: Vec<Html>,
    /// The class, the x coordinate and the top of each vertical line.
    lines: Vec<(&'static str, f64, f64)>,
    /// The symbols and the labels, which cover the bars and lines.
    foreground: Vec<Html>,
}

pub fn chart(view: &View, lanes: &RunLanes, width: f64) -> Html {
    let mut canvas = LaneCanvas::drawn(view, lanes, width, false);
    if canvas.y > HEIGHT_MAX {
        canvas = LaneCanvas::drawn(view, lanes, width, true);
    }
    let name = format!(
        "Releases, leaders, keys and faults of {} over {}.",
        counted(lanes.nodes.len(), "node"),
        chart::clock(canvas.time.duration_s())
    );
    let tracks = html! {
        @for bar in &canvas.bars { (bar) }
        @for (class, x, top) in &canvas.lines { path.(class) d=(format!("M{x:.1} {top}V{}", canvas.y)) {} }
        @for shape in &canvas.foreground { (shape) }
    };
    canvas.time.render("img", &name, 0.0..canvas.y, &tracks)
}

/// Explains the bars and symbols that occur in the chart.
pub fn legend(lanes: &RunLanes) -> Html {
    let bars = lanes.nodes.iter().flat_map(|lane| {
        let keys = lane.keys.iter().flat_map(|(_, bars)| bars);
        keys.chain(&lane.faults).chain(&lane.processes)
    });
    let classes = BTreeSet::from_iter(bars.map(|bar| bar.class));
    let stops = lanes.nodes.iter().flat_map(|lane| &lane.stops);
    let marks = stops.chain(&lanes.violations).chain(&lanes.cluster);
    let meanings = [
        ("running", "running"),
        ("leader", "leader"),
        ("fault", "fault"),
        ("step", "step"),
        ("band-armed", "no effect"),
        (KEY_CLASSES[0], "key (one color each)"),
        ("key-unused", "not encrypting yet"),
    ];
    html! {
        ul.legend {
            @for (class, meaning) in meanings { @if classes.contains(class) { li { (swatch(class)) (meaning) } } }
            @for symbol in BTreeSet::from_iter(marks.map(|mark| mark.symbol)) {
                li { (chart::legend_icon(&symbol.render(11.0, 6.0))) (symbol.meaning()) }
            }
        }
    }
}

impl LaneCanvas {
    fn drawn(view: &View, lanes: &RunLanes, width: f64, is_compact: bool) -> Self {
        let mut canvas = LaneCanvas {
            time: TimeChart::empty(TimeChart::whole_run(view.collected), width),
            is_compact,
            y: 2.0,
            bars: Vec::new(),
            lines: Vec::new(),
            foreground: Vec::new(),
        };
        canvas.labeled_marks("finding", "violation-name", &lanes.violations);
        canvas.labeled_marks("cluster", "band-name", &lanes.cluster);
        for lane in &lanes.nodes {
            canvas.lane(lane);
        }
        canvas
    }

    fn baseline(&self) -> f64 {
        self.y + 11.5
    }

    /// Names the next row in the left margin.
    fn caption(&mut self, class: &str, text: &str) {
        let x = self.time.x(0) - 8.0;
        self.foreground
            .extend(self.time.labels.before(class, text, x, self.baseline()));
    }

    /// Draws rows of marks, each with its label next to it.
    fn labeled_marks(&mut self, caption: &str, class: &str, marks: &[LaneMark]) {
        if marks.is_empty() {
            return;
        }
        self.caption("tick", caption);
        let mut marks = Vec::from_iter(marks);
        marks.sort_by_key(|mark| mark.time_ns);
        let rows_max = if self.is_compact { 2 } else { ROWS_MAX };
        let rows = packed(marks, rows_max, |mark| {
            let x = self.time.x(mark.time_ns);
            let label = mark.labels.first().map_or(0.0, |text| label_width(text));
            (x, x + label + 4.0 * LaneSymbol::RADIUS)
        });
        for row in rows {
            for mark in self.symbols(row) {
                let x = self.time.x(mark.time_ns) + LaneSymbol::RADIUS + 4.0;
                let (labels, baseline) = (&self.time.labels, self.baseline());
                let label = mark.labels.iter().find_map(|text| {
                    let after =
                        labels.within(class, &[text], x..x + label_width(text) + 1.0, baseline);
                    // Elsewhere, a label on the left could be mistaken for that of the previous mark.
                    let is_at_edge = x + label_width(text) > self.time.x(u64::MAX);
                    let left = x - 2.0 * LaneSymbol::RADIUS - 9.0;
                    after.or_else(|| {
                        is_at_edge.then(|| labels.before(class, text, left, baseline))?
                    })
                });
                self.foreground.extend(label);
            }
            self.y += ROW;
        }
        self.y += 3.0;
    }

    /// Draws the symbols of marks in the next row. Returns the marks that were drawn.
    fn symbols<'a>(&mut self, mut marks: Vec<&'a LaneMark>) -> Vec<&'a LaneMark> {
        thin_out(&mut marks, |mark| (mark.symbol, self.time.x(mark.time_ns)));
        for mark in &marks {
            let (x, y) = (self.time.x(mark.time_ns), self.y + 7.5);
            self.time.labels.reserve(
                x - LaneSymbol::RADIUS..x + LaneSymbol::RADIUS,
                self.baseline(),
            );
            self.foreground
                .push(html! { g { title { (mark.tooltip) } (mark.symbol.render(x, y)) } });
            match mark.symbol {
                LaneSymbol::Violation => self.lines.push(("violation-line", x, y)),
                LaneSymbol::Rotation | LaneSymbol::UnprovenRotation => {
                    self.lines.push(("rotation-line", x, y))
                }
                _ => {}
            }
        }
        marks
    }

    fn lane(&mut self, lane: &NodeLane) {
        let (padding, fault_rows, key_height) = if self.is_compact {
            (2.0, 1, THIN_ROW)
        } else {
            (6.0, ROWS_MAX, ROW)
        };
        self.bars.push(self.time.rule("lane", self.y));
        self.y += padding;
        let extent = |bar: &&LaneBar| (self.time.x(bar.time.start), self.time.x(bar.time.end));
        for row in packed(Vec::from_iter(&lane.faults), fault_rows, extent)
            .into_iter()
            .rev()
        {
            self.row(row, ROW, true);
        }
        self.caption("node-name", &lane.name);
        self.bars.push(self.time.rule("down", self.y + 7.5));
        self.symbols(Vec::from_iter(&lane.stops));
        self.row(Vec::from_iter(&lane.processes), ROW, false);
        for (name, bars) in &lane.keys {
            if !self.is_compact {
                self.caption("tick", name);
            }
            self.row(Vec::from_iter(bars), key_height, false);
        }
        self.y += padding;
    }

    /// Draws a row of bars. If `may_overflow` is set, a label may extend beyond its bar, up to the next one.
    fn row(&mut self, mut bars: Vec<&LaneBar>, height: f64, may_overflow: bool) {
        thin_out(&mut bars, |bar| (bar.class, self.time.x(bar.time.end)));
        if height == ROW && self.lines.len() <= AVOIDED_LINES_MAX {
            for (_, x, _) in &self.lines {
                self.time.labels.reserve(*x..*x, self.baseline());
            }
        }
        for (index, bar) in bars.iter().enumerate() {
            let left = self.time.x(bar.time.start);
            // The gap separates adjacent bars of the same color.
            let width = (self.time.x(bar.time.end) - left - 1.0).max(2.0);
            self.bars.push(html! {
                rect.(bar.class) x=(round(left)) y=(self.y) width=(round(width)) height=(height - 1.0) rx="2" {
                    title { (bar.tooltip) }
                }
            });
            if height < ROW {
                continue;
            }
            let next = bars
                .get(index + 1)
                .map_or(f64::MAX, |next| self.time.x(next.time.start));
            let inside = left + 3.0..next.min(left + width) - 1.0;
            let class = if bar.class == "leader" {
                "leader-name"
            } else {
                "bar-name"
            };
            let label = bar.labels.iter().find_map(|text| {
                let right = left + width + 3.0;
                let after = right..(next - 8.0).min(right + label_width(text) + 6.0);
                let place = |x| self.time.labels.within(class, &[text], x, self.baseline());
                place(inside.clone()).or_else(|| may_overflow.then(|| place(after.clone()))?)
            });
            self.foreground.extend(label);
        }
        self.y += height;
    }
}

/// Distributes items, which are ordered by their left edge, over as few rows as possible. They overlap only if
/// `rows_max` rows are not enough.
fn packed<T>(items: Vec<T>, rows_max: usize, extent: impl Fn(&T) -> (f64, f64)) -> Vec<Vec<T>> {
    let mut rows = Vec::from_iter((0..rows_max).map(|_| (f64::MIN, Vec::new())));
    for item in items {
        let (left, right) = extent(&item);
        // All rows with free space compare as equal, so the first of them is chosen.
        let best = rows
            .iter_mut()
            .min_by(|a, b| a.0.max(left).total_cmp(&b.0.max(left)));
        if let Some((end, row)) = best {
            *end = right.max(*end);
            row.push(item);
        }
    }
    rows.into_iter()
        .map(|(_, row)| row)
        .filter(|row| !row.is_empty())
        .collect()
}

/// Applies [`SHAPES_MAX`]. `key` returns the kind and the x coordinate of a shape.
fn thin_out<T, K: Ord>(shapes: &mut Vec<T>, key: impl Fn(&T) -> (K, f64)) {
    if shapes.len() > SHAPES_MAX {
        let mut seen = BTreeSet::new();
        shapes.retain(|shape| {
            let (kind, x) = key(shape);
            seen.insert((kind, (x / 4.0) as u32))
        });
    }
}
