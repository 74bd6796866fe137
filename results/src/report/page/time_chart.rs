//! The time chart used by both the report and the run page of `keyquake serve`. It has faults on top, tracks below
//! them, and a single time axis.

use std::ops::Range;

use elle_rs::history::FaultStep;
use keyquake_record::{FaultInterval, fault_number};
use maud::{Html, html};

use super::chart::{self, Scale, WIDTH, round};
use super::labels::{ChartLabels, label_width};
use crate::report::collect::{Collected, Counts};
use crate::report::describe::{fault_title, fault_tooltip, seconds};
use crate::run_info::RunInfo;

/// The space on either side of the tracks.
const LEFT: f64 = 58.0;
const RIGHT_MARGIN: f64 = 22.0;
const AXIS_HEIGHT: f64 = 24.0;
const ROW_HEIGHT: f64 = 22.0;
/// The smallest distance between grid lines.
const GRID_SPACING: f64 = 32.0;

/// The maximum number of faults that get a bar in the report, since more would be indistinguishable. The background is
/// still shaded for every fault.
pub(super) const FAULTS_SHOWN: usize = 200;
/// The number of rows of fault names in the report.
const REPORT_ROWS: usize = 3;

/// A chart of a time range of a run. Callers draw their tracks below [`Self::top`] and pass them to [`Self::render`].
pub struct TimeChart {
    range: Range<u64>,
    width: f64,
    scale: Scale,
    /// Places every text of the chart.
    pub(super) labels: ChartLabels,
    bars: Vec<FaultBar>,
    /// The horizontal spans in which some fault was in effect.
    shaded: Vec<(f64, f64)>,
}

struct FaultBar {
    label: Option<Html>,
    tooltip: String,
    row: usize,
    /// The x coordinates at which the fault was armed, took effect, and ended.
    armed: f64,
    effective: Option<f64>,
    end_x: f64,
}

impl TimeChart {
    /// The height of a [`Self::bar`].
    pub const BAR_HEIGHT: f64 = 16.0;

    /// Returns a chart of the whole run with a bounded height. If there are too many faults, they are labeled by
    /// number only.
    pub(super) fn compact(run: &RunInfo, collected: &Collected) -> Self {
        let chart = |has_names| {
            let chart = Self::empty(Self::whole_run(collected), WIDTH);
            chart.with_faults(Some(run), collected, (FAULTS_SHOWN, REPORT_ROWS), has_names)
        };
        let named = chart(true);
        if named.bars.iter().all(|bar| bar.label.is_some()) {
            named
        } else {
            chart(false)
        }
    }

    pub(super) fn whole_run(collected: &Collected) -> Range<u64> {
        0..collected.end_ns.max(1_000_000_000)
    }

    /// Returns a chart of a time range, given in nanoseconds. It has as many rows as are needed to show the full fault
    /// names.
    pub fn detailed(run: Option<&RunInfo>, collected: &Collected, range: Range<u64>) -> Self {
        Self::empty(range, WIDTH).with_faults(run, collected, (usize::MAX, usize::MAX), true)
    }

    /// Returns a chart without faults.
    pub(super) fn empty(range: Range<u64>, width: f64) -> Self {
        TimeChart {
            scale: Scale::new(
                seconds(range.start),
                seconds(range.end),
                LEFT,
                width - RIGHT_MARGIN,
            ),
            range,
            width,
            labels: ChartLabels::new(width),
            bars: Vec::new(),
            shaded: Vec::new(),
        }
    }

    fn with_faults(
        mut self,
        run: Option<&RunInfo>,
        collected: &Collected,
        (max_bars, max_rows): (usize, usize),
        has_names: bool,
    ) -> Self {
        let end_ns = |fault: &FaultInterval| fault.end_ns().unwrap_or(collected.end_ns);
        let mut faults: Vec<&FaultInterval> = (collected.faults())
            .filter(|fault| self.overlaps(fault.start_ns(), end_ns(fault)))
            .collect();
        faults.sort_by_key(|fault| fault.start_ns());
        // For each row, the x coordinate at which its free space starts.
        let mut free = vec![f64::MIN; max_rows.min(faults.len())];
        for (position, fault) in faults.into_iter().enumerate() {
            let (armed, end_x) = (self.x(fault.start_ns()), self.x(end_ns(fault)));
            let effective = (fault.time_of(FaultStep::Effective))
                .filter(|_| fault.was_effective())
                .map(|ns| self.x(ns));
            self.shaded.extend(effective.map(|from| (from, end_x)));
            if position >= max_bars {
                continue;
            }
            let name = if has_names {
                fault_title(run, fault)
            } else {
                fault_number(fault.position).to_string()
            };
            let width = label_width(&name) + 1.0;
            let left = armed.min(self.width - width);
            let free_row = free.iter().position(|x| *x <= left);
            let label = free_row.and_then(|row| {
                free[row] = end_x.max(left + width) + 6.0;
                let baseline = row as f64 * ROW_HEIGHT + 12.0;
                self.labels
                    .within("band-name", &[&name], left..left + width, baseline)
            });
            self.bars.push(FaultBar {
                label,
                tooltip: fault_tooltip(run, fault),
                row: free_row.unwrap_or(free.len() - 1),
                armed,
                effective,
                end_x,
            });
        }
        self.shaded = merged(self.shaded);
        self
    }

    /// Returns the x coordinate of a time. Times outside the range map to the nearest edge.
    pub fn x(&self, ns: u64) -> f64 {
        self.scale.at(seconds(ns))
    }

    /// Whether any part of this interval is in the chart.
    pub fn overlaps(&self, from_ns: u64, until_ns: u64) -> bool {
        from_ns <= self.range.end && until_ns >= self.range.start
    }

    /// Returns the length of the range in seconds.
    pub(super) fn duration_s(&self) -> f64 {
        seconds(self.range.end - self.range.start)
    }

    /// Returns the y coordinate below the names of the faults.
    pub fn top(&self) -> f64 {
        let rows = self.bars.iter().map(|bar| bar.row + 1).max();
        rows.unwrap_or(0) as f64 * ROW_HEIGHT + 8.0
    }

    /// Renders the faults, the `tracks` that fill the vertical range `y`, and the time axis.
    ///
    /// The ARIA `role` must be `group` if the tracks contain links, because `img` hides them from screen readers.
    pub fn render(&self, role: &str, label: &str, y: Range<f64>, tracks: &Html) -> Html {
        let duration = self.duration_s();
        let step = chart::time_ticks(duration * (WIDTH / self.width).max(1.0))
            .get(1)
            .copied()
            .unwrap_or(duration);
        let first = (seconds(self.range.start) / step).ceil() as u64;
        let last = (seconds(self.range.end) / step).floor() as u64;
        html! {
            div.scroll {
                svg viewBox=(format!("0 0 {} {:.0}", self.width, y.end + AXIS_HEIGHT)) role=(role) aria-label=(label) {
                    @for (from, to) in &self.shaded {
                        rect.band x=(round(*from)) y=(y.start) width=(round((to - from).max(1.0))) height=(round(y.end - y.start)) {}
                    }
                    @for bar in &self.bars { (bar.render()) }
                    (tracks)
                    (self.rule("axis", y.end))
                    @for tick in (first..=last).map(|tick| tick as f64 * step) {
                        @let x = self.scale.at(tick);
                        (chart::tick(x, y.end, self.labels.centered("tick", &chart::clock(tick), x, y.end + 18.0)))
                    }
                }
            }
        }
    }

    /// Renders a horizontal line across the tracks.
    pub(super) fn rule(&self, class: &str, y: f64) -> Html {
        html! { path.(class) d=(format!("M{LEFT} {y:.1}H{}", self.width - RIGHT_MARGIN)) {} }
    }

    /// Renders a label to the left of the tracks, centered on `y`.
    pub fn label(&self, text: &str, y: f64) -> Html {
        self.labels
            .before("tick", text, LEFT - 7.0, y + 4.0)
            .unwrap_or_default()
    }

    /// Renders the caption above a track that starts at `top`, and a labeled grid line for each mark.
    pub(super) fn grid(
        &self,
        caption: &str,
        top: f64,
        marks: impl Iterator<Item = (f64, String)>,
    ) -> Html {
        html! {
            (self.labels.within("tick", &[caption], LEFT..self.width, top - 5.0).unwrap_or_default())
            @for (y, text) in marks { (self.rule("grid", y)) (self.label(&text, y)) }
        }
    }

    /// Renders an interval as a bar with its name inside, if it fits.
    pub fn bar(&self, class: &str, name: &str, tooltip: &str, time: Range<u64>, top: f64) -> Html {
        let from = self.x(time.start);
        let width = (self.x(time.end) - from).max(1.5);
        let label = self
            .labels
            .within("bar-name", &[name], from + 4.0..from + width, top + 12.0);
        html! {
            g {
                title { (tooltip) }
                rect.(class) x=(round(from)) y=(top) width=(round(width)) height=(Self::BAR_HEIGHT) {}
                (label.unwrap_or_default())
            }
        }
    }

    /// Renders completions per second, stacked by outcome, in the vertical range `y`.
    ///
    /// The `bins` are `width_ns` wide and start at the left edge of the chart. `caption` receives the highest rate.
    pub fn rates(
        &self,
        bins: &[Counts],
        width_ns: u64,
        y: Range<f64>,
        caption: impl FnOnce(f64) -> String,
    ) -> Html {
        let width = seconds(width_ns);
        // The last bin is cut short by the end of the run. Treat it as at least half a bin wide, so that a single
        // operation does not appear as a high rate.
        let covered =
            |bin: usize| (self.duration_s() - bin as f64 * width).clamp(width / 2.0, width);
        let rate = |bin: usize, count: u64| count as f64 / covered(bin);
        let highest = (bins.iter().enumerate())
            .map(|(bin, counts)| rate(bin, counts.total()))
            .fold(0.0, f64::max);
        let marks = chart::ticks(highest, ((y.end - y.start) / GRID_SPACING).floor());
        let scale = Scale::new(0.0, marks.last().copied().unwrap_or(1.0), y.end, y.start);
        let edge = |bin: usize| {
            self.scale
                .at(seconds(self.range.start) + bin as f64 * width)
        };
        let area = |layer: usize| {
            chart::boxes(bins.iter().enumerate().map(|(bin, counts)| {
                let sums = [0, counts.ok, counts.ok + counts.fail, counts.total()];
                let height = |layer: usize| scale.at(rate(bin, sums[layer]));
                (edge(bin), edge(bin + 1), height(layer), height(layer + 1))
            }))
        };
        html! {
            (self.grid(&caption(highest), y.start, marks.iter().map(|mark| (scale.at(*mark), short(*mark)))))
            path.area-ok d=(area(0)) {}
            path.area-fail d=(area(1)) {}
            path.area-info d=(area(2)) {}
            (self.rule("axis", y.end))
        }
    }
}

impl FaultBar {
    fn render(&self) -> Html {
        let y = self.row as f64 * ROW_HEIGHT + 15.0;
        html! {
            g {
                title { (self.tooltip) }
                rect.band-armed x=(round(self.armed)) y=(y) height="5"
                    width=(round((self.effective.unwrap_or(self.end_x) - self.armed).max(1.0))) {}
                @if let Some(effective) = self.effective {
                    rect.band-bar x=(round(effective)) y=(y) height="5" width=(round((self.end_x - effective).max(2.0))) {}
                }
                @if let Some(label) = &self.label { (label) }
            }
        }
    }
}

/// Merges spans that overlap or are less than a pixel apart, which bounds the size of the page.
fn merged(mut spans: Vec<(f64, f64)>) -> Vec<(f64, f64)> {
    spans.sort_by(|a, b| a.0.total_cmp(&b.0));
    let mut merged: Vec<(f64, f64)> = Vec::new();
    for (from, to) in spans {
        match merged.last_mut() {
            Some((_, end)) if from < *end + 1.0 => *end = end.max(to),
            _ => merged.push((from, to)),
        }
    }
    merged
}

fn short(number: f64) -> String {
    match number {
        _ if number >= 10_000.0 => format!("{}k", number / 1000.0),
        _ => format!("{}", (number * 100.0).round() / 100.0),
    }
}
