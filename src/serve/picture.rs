//! The timeline of a run: its faults, its leaders, and the operations of all workloads. Links lead to a closer view.

use elle_rs::history::{FaultStep, Kind};
use keyquake_results::chart::{self, Scale, WIDTH};
use keyquake_results::{Completion, FaultLife};
use maud::{Markup, html};

use super::recording::Recording;

const LEFT: f64 = 70.0;
const RIGHT: f64 = 20.0;
const FAULT: f64 = 24.0;
const LEADER: f64 = 20.0;
const WORKLOAD: f64 = 62.0;
const GAP: f64 = 24.0;
const AXIS: f64 = 24.0;
/// Stretches of time; the operations of each are counted together.
const COLUMNS: usize = 180;
/// Parts of the picture that each lead to a closer view.
const PARTS: u64 = 8;
/// The closest view.
const SHORTEST_NS: u64 = 1_000_000_000;
const FONT: f64 = 11.0;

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
        let seconds = |ns: u64| ns as f64 / 1e9;
        let (from, until) = (seconds(self.from_ns), seconds(self.until_ns));
        format!("?from={from:.3}&until={until:.3}#time")
    }

    fn name(self) -> String {
        let clock = |ns: u64| chart::clock(ns as f64 / 1e9);
        format!("{} to {}", clock(self.from_ns), clock(self.until_ns))
    }
}

/// Links to views beside, around and inside the present one.
pub fn links(window: Window, end_ns: u64) -> Markup {
    let whole = Window::whole(end_ns);
    let length = window.length_ns();
    let beside = |from_ns: u64, length: u64| Some(whole.cut(from_ns, length));
    let middle = window.from_ns + length / 2;
    let views = [
        ("whole run", Some(whole)),
        (
            "zoom in",
            beside(middle.saturating_sub(length / 4), length / 2),
        ),
        (
            "zoom out",
            beside(middle.saturating_sub(length), length * 2),
        ),
        (
            "← earlier",
            beside(window.from_ns.saturating_sub(length), length),
        ),
        ("later →", beside(window.until_ns, length)),
    ];
    html! {
        p.pages {
            span.soft { (window.name()) }
            @for (name, view) in views {
                @if let Some(view) = view.filter(|view| *view != window) { a href=(view.link()) { (name) } }
            }
        }
    }
}

/// The picture; `is_linked` if its parts lead to closer views. `moments` are marked.
pub fn picture(run: &Recording, window: Window, moments: &[u64], is_linked: bool) -> Markup {
    let seconds = |ns: u64| ns as f64 / 1e9;
    let time = Scale::new(
        seconds(window.from_ns),
        seconds(window.until_ns),
        LEFT,
        WIDTH - RIGHT,
    );
    let at = |ns: u64| time.at(seconds(ns));
    let is_shown =
        |from_ns: u64, until_ns: u64| from_ns <= window.until_ns && until_ns >= window.from_ns;
    let lanes = lanes(run, &at, &is_shown);
    let leaders_top = lanes.len() as f64 * FAULT + 8.0;
    let top = leaders_top + LEADER + GAP;
    let bottom = top + run.workloads.len() as f64 * (WORKLOAD + GAP) - GAP;
    let bottom = bottom.max(top);
    let label = format!(
        "Faults, leaders and operations from {}: {} faults, {} workloads.",
        window.name(),
        run.collected.faults.len(),
        run.workloads.len()
    );
    let moments = moments.iter().filter(|ns| is_shown(**ns, **ns));
    html! {
        div.scroll {
            svg viewBox=(format!("0 0 {WIDTH} {:.0}", bottom + AXIS)) role="group" aria-label=(label) {
                @for (row, lane) in lanes.iter().enumerate() {
                    @for fault in lane { (bar(fault, row as f64 * FAULT, bottom, &at)) }
                }
                text.tick x="0" y=(leaders_top + 14.0) { "leader" }
                (leaders(run, window, leaders_top, &at))
                @for (row, (name, operations)) in run.workloads.iter().enumerate() {
                    (workload(name, operations, window, top + row as f64 * (WORKLOAD + GAP), &at))
                }
                @for ns in moments { path.named d=(format!("M{:.1} {leaders_top}V{bottom}", at(*ns))) {} }
                (axis(window, bottom, &at))
                @if is_linked && window.length_ns() > SHORTEST_NS { (parts(window, bottom, &at)) }
            }
        }
    }
}

/// Faults that do not overlap, with their names, share a lane.
fn lanes<'a>(
    run: &'a Recording,
    at: &impl Fn(u64) -> f64,
    is_shown: &impl Fn(u64, u64) -> bool,
) -> Vec<Vec<&'a FaultLife>> {
    let mut lanes: Vec<(f64, Vec<&FaultLife>)> = Vec::new();
    let mut faults: Vec<&FaultLife> = run.collected.faults.iter().collect();
    faults.sort_by_key(|fault| fault.began_ns());
    for fault in faults {
        if !is_shown(fault.began_ns(), end(fault)) {
            continue;
        }
        let (from, until) = (at(fault.began_ns()), at(end(fault)));
        let until = until.max(from + chart::text_width(&title(fault), FONT)) + 8.0;
        match lanes.iter_mut().find(|(taken, _)| *taken <= from) {
            Some((taken, lane)) => {
                *taken = until;
                lane.push(fault);
            }
            None => lanes.push((until, vec![fault])),
        }
    }
    lanes.into_iter().map(|(_, lane)| lane).collect()
}

fn bar(fault: &FaultLife, top: f64, bottom: f64, at: &impl Fn(u64) -> f64) -> Markup {
    let (armed, end) = (at(fault.began_ns()), at(end(fault)));
    let effective = fault.time_of(FaultStep::Effective).map(at);
    let title = title(fault);
    let is_at_right = armed + chart::text_width(&title, FONT) > WIDTH - RIGHT;
    let (x, anchor) = match is_at_right {
        true => (WIDTH - RIGHT, "end"),
        false => (armed, "start"),
    };
    let width = |from: f64, to: f64| format!("{:.1}", (to - from).max(2.0));
    html! {
        g {
            title { (title) ", " (fault.outcome()) }
            @if let Some(effective) = effective {
                rect.band x=(round(effective)) y=(top + 14.0) width=(width(effective, end)) height=(bottom - top - 14.0) {}
            }
            rect.band-armed x=(round(armed)) y=(top + 14.0) height="5" width=(width(armed, effective.unwrap_or(end))) {}
            @if let Some(effective) = effective {
                rect.band-bar x=(round(effective)) y=(top + 14.0) height="5" width=(width(effective, end)) {}
            }
            text.band-name x=(round(x)) y=(top + 11.0) text-anchor=(anchor) { (title) }
        }
    }
}

fn leaders(run: &Recording, window: Window, top: f64, at: &impl Fn(u64) -> f64) -> Markup {
    let ends = run.leaders.iter().skip(1).map(|(since, _)| *since);
    let spans = run.leaders.iter().zip(ends.chain([run.collected.end_ns]));
    let spans =
        spans.filter(|((since, _), until)| *since <= window.until_ns && *until >= window.from_ns);
    html! {
        @for ((since, node), until) in spans {
            @let (from, to) = (at(*since), at(until));
            g {
                title { (node) " leads from " (chart::clock(*since as f64 / 1e9)) }
                rect.load x=(round(from)) y=(top) width=(round((to - from).max(1.0))) height=(LEADER) {}
                @if to - from > chart::text_width(node, FONT) + 6.0 {
                    text.bar-name x=(round(from + 5.0)) y=(top + 14.0) { (node) }
                }
            }
        }
    }
}

/// The answers of a workload in each column, stacked by outcome.
fn workload(
    name: &str,
    operations: &[Completion],
    window: Window,
    top: f64,
    at: &impl Fn(u64) -> f64,
) -> Markup {
    let column_ns = window.length_ns() as f64 / COLUMNS as f64;
    let mut counts = [[0_u32; 3]; COLUMNS];
    for operation in operations {
        let ended = operation.ended_ns.checked_sub(window.from_ns);
        let column = ended.map_or(COLUMNS, |ns| (ns as f64 / column_ns) as usize);
        if let Some(counts) = counts.get_mut(column) {
            counts[match operation.outcome {
                Kind::Ok => 0,
                Kind::Fail => 1,
                _ => 2,
            }] += 1;
        }
    }
    let highest = counts.iter().map(|counts| counts.iter().sum::<u32>());
    let highest = highest.max().unwrap_or_default().max(1);
    let bottom = top + WORKLOAD;
    let height = Scale::new(0.0, f64::from(highest), bottom, top);
    let stack = |outcome: usize| {
        chart::boxes(counts.iter().enumerate().map(|(column, counts)| {
            let edge = |column: usize| at(window.from_ns + (column as f64 * column_ns) as u64);
            let below: u32 = counts[..outcome].iter().sum();
            let (low, high) = (f64::from(below), f64::from(below + counts[outcome]));
            (
                edge(column),
                edge(column + 1),
                height.at(low),
                height.at(high),
            )
        }))
    };
    let per_second = f64::from(highest) / (column_ns / 1e9);
    html! {
        text.tick x=(LEFT) y=(top - 6.0) { (name) ", up to " (format!("{per_second:.0}")) " answers per second" }
        path.area-ok d=(stack(0)) {}
        path.area-fail d=(stack(1)) {}
        path.area-info d=(stack(2)) {}
        path.axis d=(format!("M{LEFT} {bottom}H{}", WIDTH - RIGHT)) {}
    }
}

fn axis(window: Window, bottom: f64, at: &impl Fn(u64) -> f64) -> Markup {
    let (from, length) = (window.from_ns as f64 / 1e9, window.length_ns() as f64 / 1e9);
    let step = chart::time_ticks(length).get(1).copied().unwrap_or(length);
    let first = (from / step).ceil() as u64;
    let last = ((from + length) / step).floor() as u64;
    html! {
        @for tick in first..=last {
            @let seconds = tick as f64 * step;
            @let x = round(at((seconds * 1e9) as u64));
            path.axis d=(format!("M{x} {bottom}v5")) {}
            text.tick x=(x) y=(bottom + 18.0) text-anchor="middle" { (chart::clock(seconds)) }
        }
    }
}

/// Links over the picture, each to a closer view of its part.
fn parts(window: Window, bottom: f64, at: &impl Fn(u64) -> f64) -> Markup {
    let length = window.length_ns() / PARTS;
    let part = |number: u64| {
        let from_ns = window.from_ns + number * length;
        Window {
            from_ns,
            until_ns: from_ns + length,
        }
    };
    html! {
        @for part in (0..PARTS).map(part) {
            @let (from, to) = (at(part.from_ns), at(part.until_ns));
            @let longer = Window::whole(window.until_ns).cut(part.from_ns, length);
            a.zoom href=(longer.link()) aria-label={ "Zoom to " (part.name()) } {
                rect x=(round(from)) y="0" width=(round(to - from)) height=(round(bottom)) {
                    title { "Zoom to " (part.name()) }
                }
            }
        }
    }
}

/// Returns the name of a fault with its nodes: "kill n1, n2".
pub fn title(fault: &FaultLife) -> String {
    let nodes: Vec<String> = (fault.nodes.iter())
        .map(|node| format!("n{}", u32::from(*node) + 1))
        .collect();
    format!("{} {}", fault.name, nodes.join(", "))
        .trim_end()
        .to_owned()
}

/// An operator's step has no end, and lasts as long as it takes to have an effect.
fn end(fault: &FaultLife) -> u64 {
    let last = fault.ended_ns().or(fault.time_of(FaultStep::Effective));
    last.unwrap_or(fault.began_ns())
}

fn round(number: f64) -> String {
    format!("{number:.1}")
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
