//! The zoomable timeline of a run: its faults, its leaders, and the throughput of each workload.

use keyquake_results::chart::{self, round};
use keyquake_results::{Completion, Counts, RunInfo, TimeChart, seconds};
use maud::{Html, html};

use super::recording::Recording;

const WORKLOAD: f64 = 64.0;
const GAP: f64 = 24.0;
/// The number of time bins in which operations are counted.
const COLUMNS: u64 = 180;
/// The number of clickable regions, each of which zooms in.
const PARTS: u64 = 8;
/// The length of the window at maximum zoom.
const SHORTEST_NS: u64 = 1_000_000_000;

/// The time range of a run that is displayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    pub from_ns: u64,
    pub until_ns: u64,
}

impl Window {
    pub fn full(end_ns: u64) -> Window {
        Window {
            from_ns: 0,
            until_ns: end_ns.max(SHORTEST_NS),
        }
    }

    /// Parses a query such as `?from=2.5&until=4`, in seconds. The window is clamped to the run.
    pub fn of_query(query: &[(String, String)], end_ns: u64) -> Window {
        let full = Window::full(end_ns);
        let parse_time = |name: &str| {
            let value = query.iter().find(|(key, _)| key == name)?;
            let seconds: f64 = value.1.parse().ok()?;
            // The cast saturates, so any float is safe.
            Some((seconds * 1e9) as u64)
        };
        let from_ns = parse_time("from").unwrap_or(0);
        let until_ns = parse_time("until").unwrap_or(full.until_ns);
        full.cut(from_ns, until_ns.saturating_sub(from_ns))
    }

    /// Returns a window that shows a point in time and the events leading up to it.
    pub fn around(time_ns: u64, end_ns: u64) -> Window {
        let full = Window::full(end_ns);
        full.cut(time_ns.saturating_sub(2 * SHORTEST_NS), 4 * SHORTEST_NS)
    }

    /// Returns a window of this length, shifted or shortened to fit inside `self`.
    fn cut(self, from_ns: u64, length_ns: u64) -> Window {
        let length = length_ns.clamp(SHORTEST_NS, self.until_ns);
        let from_ns = from_ns.min(self.until_ns - length);
        Window {
            from_ns,
            until_ns: from_ns + length,
        }
    }

    fn length_ns(self) -> u64 {
        self.until_ns - self.from_ns
    }

    pub fn link(self) -> String {
        let (from, until) = (seconds(self.from_ns), seconds(self.until_ns));
        format!("?from={from:.3}&until={until:.3}#time")
    }

    fn name(self) -> String {
        let clock = |ns: u64| chart::clock(seconds(ns));
        format!("{} to {}", clock(self.from_ns), clock(self.until_ns))
    }
}

/// Renders the links for zooming and panning.
pub fn links(window: Window, end_ns: u64) -> Html {
    let full = Window::full(end_ns);
    let length = window.length_ns();
    let middle = window.from_ns + length / 2;
    let views = [
        ("whole run", full),
        (
            "zoom in",
            full.cut(middle.saturating_sub(length / 4), length / 2),
        ),
        (
            "zoom out",
            full.cut(middle.saturating_sub(length), length * 2),
        ),
        (
            "← earlier",
            full.cut(window.from_ns.saturating_sub(length), length),
        ),
        ("later →", full.cut(window.until_ns, length)),
    ];
    html! {
        p.pages {
            span.soft { (window.name()) }
            @for (name, view) in views {
                @if view != window { a href=(view.link()) { (name) } }
            }
        }
    }
}

/// Renders the chart, with a marker at each of the `timestamps`. If `is_linked` is set, clicking a region zooms in.
pub fn render(
    info: Option<&RunInfo>,
    run: &Recording,
    window: Window,
    timestamps: &[u64],
    is_linked: bool,
) -> Html {
    let time = TimeChart::detailed(info, &run.collected, window.from_ns..window.until_ns);
    let leaders_top = time.top();
    let top = leaders_top + TimeChart::BAR_HEIGHT + GAP;
    let bottom = top.max(top + run.workloads.len() as f64 * (WORKLOAD + GAP) - GAP);
    let label = format!(
        "Faults, leaders and operations from {}: {}, {}.",
        window.name(),
        keyquake_results::counted(run.collected.faults().len() as u64, "fault"),
        keyquake_results::counted(run.workloads.len() as u64, "workload")
    );
    let tracks = html! {
        (leaders(run, &time, leaders_top))
        @for (row, (name, operations)) in run.workloads.iter().enumerate() {
            (workload(name, operations, window, &time, top + row as f64 * (WORKLOAD + GAP)))
        }
        @for ns in timestamps.iter().filter(|ns| time.overlaps(**ns, **ns)) {
            path.named d=(format!("M{:.1} {leaders_top}V{bottom}", time.x(*ns))) {}
        }
        @if is_linked && window.length_ns() > SHORTEST_NS { (parts(window, &time, bottom)) }
    };
    time.render("group", &label, leaders_top..bottom, &tracks)
}

fn leaders(run: &Recording, time: &TimeChart, top: f64) -> Html {
    let ends = run.leaders.iter().skip(1).map(|(since, _)| *since);
    html! {
        (time.label("leader", top + TimeChart::BAR_HEIGHT / 2.0))
        @for ((since, node), until) in run.leaders.iter().zip(ends.chain([run.collected.end_ns])) {
            @if time.overlaps(*since, until) {
                @let tooltip = format!("{node} is the leader from {}", chart::clock(seconds(*since)));
                (time.bar("load", node, &tooltip, *since..until, top))
            }
        }
    }
}

/// Renders the throughput of a workload. The report's bins are too coarse for zooming, so the window is binned again.
fn workload(
    name: &str,
    operations: &[Completion],
    window: Window,
    time: &TimeChart,
    top: f64,
) -> Html {
    let column_ns = window.length_ns() / COLUMNS;
    let mut columns = [Counts::default(); COLUMNS as usize];
    for operation in operations {
        let offset_ns = operation.ended_ns.checked_sub(window.from_ns);
        if let Some(counts) = offset_ns.and_then(|ns| columns.get_mut((ns / column_ns) as usize)) {
            counts.add(operation.outcome);
        }
    }
    time.rates(&columns, column_ns, top..top + WORKLOAD, |highest| {
        format!("{name}, up to {highest:.0} responses per second")
    })
}

/// Renders the transparent links that cover the chart, each of which zooms in on its region.
fn parts(window: Window, time: &TimeChart, bottom: f64) -> Html {
    let length = window.length_ns() / PARTS;
    html! {
        @for from_ns in (0..PARTS).map(|number| window.from_ns + number * length) {
            @let part = Window { from_ns, until_ns: from_ns + length };
            @let (from, to) = (time.x(part.from_ns), time.x(part.until_ns));
            @let longer = Window::full(window.until_ns).cut(part.from_ns, length);
            a.zoom href=(longer.link()) aria-label={ "Zoom to " (part.name()) } {
                rect x=(round(from)) y="0" width=(round(to - from)) height=(round(bottom)) {
                    title { "Zoom to " (part.name()) }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clamps_window_to_run() {
        let second = 1_000_000_000;
        let window = |from: &str, until: &str| {
            let query = [("from", from), ("until", until)]
                .map(|(key, value)| (key.to_owned(), value.to_owned()));
            let window = Window::of_query(&query, 40 * second);
            (window.from_ns / second, window.until_ns / second)
        };
        assert_eq!(window("2", "5"), (2, 5));
        assert_eq!(window("39", "99"), (0, 40));
        assert_eq!(window("38", "39"), (38, 39));
        assert_eq!(window("39.5", "39.6"), (39, 40));
        for nonsense in [("-1", "x"), ("NaN", "inf"), ("1e99", "0"), ("", "")] {
            let (from, until) = window(nonsense.0, nonsense.1);
            assert!(from < until && until <= 40, "{nonsense:?}");
        }
        let short = Window::of_query(&[], 3);
        assert_eq!(short.until_ns, second);
    }
}
