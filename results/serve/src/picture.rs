//! The timeline of a run: its faults, its leaders, and the operations of all workloads. Links lead to a closer view.

use keyquake_results::chart::{self, round};
use keyquake_results::{Completion, Counts, RunInfo, TimeChart, seconds};
use maud::{Markup, html};

use super::recording::Recording;

const WORKLOAD: f64 = 64.0;
const GAP: f64 = 24.0;
/// Stretches of time; the operations of each are counted together.
const COLUMNS: u64 = 180;
/// Parts of the picture that each lead to a closer view.
const PARTS: u64 = 8;
/// The closest view.
const SHORTEST_NS: u64 = 1_000_000_000;

/// The part of a run that is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    pub from_ns: u64,
    pub until_ns: u64,
}

impl Window {
    pub fn whole(end_ns: u64) -> Window {
        Window {
            from_ns: 0,
            until_ns: end_ns.max(SHORTEST_NS),
        }
    }

    /// `?from=2.5&until=4` in seconds. What is not inside the run is cut off.
    pub fn of_query(query: &[(String, String)], end_ns: u64) -> Window {
        let whole = Window::whole(end_ns);
        let moment = |name: &str| {
            let value = query.iter().find(|(key, _)| key == name)?;
            let seconds: f64 = value.1.parse().ok()?;
            // A conversion from a float keeps to the range of the type.
            Some((seconds * 1e9) as u64)
        };
        let from_ns = moment("from").unwrap_or(0);
        let until_ns = moment("until").unwrap_or(whole.until_ns);
        whole.cut(from_ns, until_ns.saturating_sub(from_ns))
    }

    /// The window around a moment that shows what led to it.
    pub fn around(moment_ns: u64, end_ns: u64) -> Window {
        let whole = Window::whole(end_ns);
        whole.cut(moment_ns.saturating_sub(2 * SHORTEST_NS), 4 * SHORTEST_NS)
    }

    /// A window of this length inside of this one.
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

/// Links to views beside, around and inside the present one.
pub fn links(window: Window, end_ns: u64) -> Markup {
    let whole = Window::whole(end_ns);
    let length = window.length_ns();
    let middle = window.from_ns + length / 2;
    let views = [
        ("whole run", whole),
        (
            "zoom in",
            whole.cut(middle.saturating_sub(length / 4), length / 2),
        ),
        (
            "zoom out",
            whole.cut(middle.saturating_sub(length), length * 2),
        ),
        (
            "← earlier",
            whole.cut(window.from_ns.saturating_sub(length), length),
        ),
        ("later →", whole.cut(window.until_ns, length)),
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

/// The picture; `is_linked` if its parts lead to closer views. `moments` are marked.
pub fn picture(
    info: Option<&RunInfo>,
    run: &Recording,
    window: Window,
    moments: &[u64],
    is_linked: bool,
) -> Markup {
    let time = TimeChart::detailed(info, &run.collected, window.from_ns..window.until_ns);
    let leaders_top = time.top();
    let top = leaders_top + TimeChart::BAR_HEIGHT + GAP;
    let bottom = top.max(top + run.workloads.len() as f64 * (WORKLOAD + GAP) - GAP);
    let label = format!(
        "Faults, leaders and operations from {}: {} faults, {} workloads.",
        window.name(),
        run.collected.faults().len(),
        run.workloads.len()
    );
    let tracks = html! {
        (leaders(run, &time, leaders_top))
        @for (row, (name, operations)) in run.workloads.iter().enumerate() {
            (workload(name, operations, window, &time, top + row as f64 * (WORKLOAD + GAP)))
        }
        @for ns in moments.iter().filter(|ns| time.overlaps(**ns, **ns)) {
            path.named d=(format!("M{:.1} {leaders_top}V{bottom}", time.x(*ns))) {}
        }
        @if is_linked && window.length_ns() > SHORTEST_NS { (parts(window, &time, bottom)) }
    };
    time.draw("group", &label, leaders_top..bottom, &tracks)
}

fn leaders(run: &Recording, time: &TimeChart, top: f64) -> Markup {
    let ends = run.leaders.iter().skip(1).map(|(since, _)| *since);
    html! {
        (time.label("leader", top + TimeChart::BAR_HEIGHT / 2.0))
        @for ((since, node), until) in run.leaders.iter().zip(ends.chain([run.collected.end_ns])) {
            @if time.overlaps(*since, until) {
                @let tooltip = format!("{node} leads from {}", chart::clock(seconds(*since)));
                (time.bar("load", node, &tooltip, *since..until, top))
            }
        }
    }
}

/// Renders the throughput of a workload. The report's bins are too coarse for zooming, so this counts the window again.
fn workload(
    name: &str,
    operations: &[Completion],
    window: Window,
    time: &TimeChart,
    top: f64,
) -> Markup {
    let column_ns = window.length_ns() / COLUMNS;
    let mut columns = [Counts::default(); COLUMNS as usize];
    for operation in operations {
        let offset_ns = operation.ended_ns.checked_sub(window.from_ns);
        if let Some(counts) = offset_ns.and_then(|ns| columns.get_mut((ns / column_ns) as usize)) {
            counts.add(operation.outcome);
        }
    }
    time.rates(&columns, column_ns, top..top + WORKLOAD, |highest| {
        format!("{name}, up to {highest:.0} answers per second")
    })
}

/// Links over the picture, each to a closer view of its part.
fn parts(window: Window, time: &TimeChart, bottom: f64) -> Markup {
    let length = window.length_ns() / PARTS;
    html! {
        @for from_ns in (0..PARTS).map(|number| window.from_ns + number * length) {
            @let part = Window { from_ns, until_ns: from_ns + length };
            @let (from, to) = (time.x(part.from_ns), time.x(part.until_ns));
            @let longer = Window::whole(window.until_ns).cut(part.from_ns, length);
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
    fn a_window_stays_inside_the_run() {
        let second = 1_000_000_000;
        let window = |from: &str, until: &str| {
            let query = [("from", from), ("until", until)];
            let query = query.map(|(key, value)| (key.to_owned(), value.to_owned()));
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
