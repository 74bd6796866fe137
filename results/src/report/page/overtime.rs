//! Throughput and latency of each workload, with the faults, on one time axis.

use maud::{Html, html};

use super::View;
use super::chart::{self, Scale, swatch};
use super::time_chart::TimeChart;
use crate::report::collect::{Bin, Counts, TimeSeries, Workload};
use crate::report::describe::{duration_us, grouped};

const RATE_HEIGHT: f64 = 130.0;
const LATENCY_HEIGHT: f64 = 140.0;
const GAP: f64 = 34.0;

pub fn section(view: &View) -> Html {
    html! {
        section aria-labelledby="time" {
            h2 id="time" { "Over time" }
            @if view.collected.timelines.is_empty() { p { "No operation was recorded." } }
            @for (workload, timeline) in &view.collected.timelines { (figure(view, *workload, timeline)) }
        }
    }
}

fn figure(view: &View, workload: Workload, timeline: &TimeSeries) -> Html {
    let totals = timeline.totals;
    html! {
        figure {
            figcaption {
                h3 { (workload.name()) }
                span.soft {
                    "Top: completions per second, stacked by outcome. Bottom: latency of successful operations, by \
                     start time. "
                    "Bin width: " (chart::clock(timeline.width_ns() as f64 / 1e9)) ". Shaded areas mark active faults."
                }
            }
            ul.legend {
                li { (swatch("area-ok")) "ok " (grouped(totals.ok)) }
                li { (swatch("area-fail")) "fail " (grouped(totals.fail)) }
                li { (swatch("area-info")) "info " (grouped(totals.info)) }
                li { (stroke("line-p50")) "p50" }
                li { (stroke("line-p99")) "p99" }
                li { (stroke("line-max")) "max" }
            }
            (diagram(view, workload, timeline))
            details {
                summary { "Chart data" }
                div.scroll { (numbers(timeline)) }
            }
        }
    }
}

fn stroke(class: &str) -> Html {
    chart::legend_icon(&html! { path.(class) d="M1 6H21" {} })
}

fn diagram(view: &View, workload: Workload, timeline: &TimeSeries) -> Html {
    let time = TimeChart::compact(view.run, view.collected);
    let rate_top = time.top() + 12.0;
    let rate_bottom = rate_top + RATE_HEIGHT;
    let latency_top = rate_bottom + GAP;
    let latency_bottom = latency_top + LATENCY_HEIGHT;
    let name = format!(
        "{}: throughput and latency over {}, with {}. The table below has the same data.",
        workload.name(),
        chart::clock(time.duration_s()),
        crate::counted(view.collected.faults().len() as u64, "fault")
    );
    let bins: Vec<Counts> = timeline.bins().iter().map(|bin| bin.counts).collect();
    let tracks = html! {
        (time.rates(&bins, timeline.width_ns(), rate_top..rate_bottom, |_| "operations per second".to_owned()))
        (latencies(timeline, &time, latency_top, latency_bottom))
        (phases(view, &time, rate_top, latency_bottom))
    };
    time.render("img", &name, rate_top..latency_bottom, &tracks)
}

/// Renders a dashed line at the start of the final reads.
fn phases(view: &View, time: &TimeChart, top: f64, bottom: f64) -> Html {
    html! {
        @if let Some(ns) = view.collected.events.final_ns {
            @let x = time.x(ns);
            path.phase d=(format!("M{x:.1} {top}V{bottom}")) {}
            (time.labels.before("tick", "final reads →", x, top - 5.0).unwrap_or_default())
        }
    }
}

fn latencies(timeline: &TimeSeries, time: &TimeChart, top: f64, bottom: f64) -> Html {
    let width_ns = timeline.width_ns() as f64;
    let all = |quantile: f64| {
        timeline
            .bins()
            .iter()
            .filter_map(move |bin| bin.latency_us(quantile))
    };
    // Extend the axis to the enclosing powers of ten.
    let low = all(0.5).min().unwrap_or(1).max(1).ilog10();
    let high = all(1.0).max().unwrap_or(10).max(1).ilog10() + 1;
    let scale = Scale::new(f64::from(low), f64::from(high), bottom, top);
    let marks = (low..=high).map(|power| (scale.at(f64::from(power)), power_of_ten(power)));
    let line = |quantile: f64| {
        chart::line(timeline.bins().iter().enumerate().map(|(at, bin)| {
            let x = time.x(((at as f64 + 0.5) * width_ns) as u64);
            (
                x,
                bin.latency_us(quantile)
                    .map(|us| scale.at((us.max(1) as f64).log10())),
            )
        }))
    };
    html! {
        (time.grid("latency (log scale)", top, marks))
        path.line-max d=(line(1.0)) {}
        path.line-p99 d=(line(0.99)) {}
        path.line-p50 d=(line(0.5)) {}
    }
}

fn power_of_ten(power: u32) -> String {
    let (number, unit) = match power {
        0..=2 => (10_u64.pow(power), "µs"),
        3..=5 => (10_u64.pow(power - 3), "ms"),
        _ => (10_u64.pow(power.min(20) - 6), "s"),
    };
    format!("{number} {unit}")
}

fn numbers(timeline: &TimeSeries) -> Html {
    let width = timeline.width_ns() as f64 / 1e9;
    let latency = |bin: &Bin, quantile| {
        bin.latency_us(quantile)
            .map_or_else(|| "–".to_owned(), duration_us)
    };
    html! {
        table {
            thead { tr {
                th.num scope="col" { "From" }
                th.num scope="col" { "ok" } th.num scope="col" { "fail" } th.num scope="col" { "info" }
                th.num scope="col" { "p50" } th.num scope="col" { "p99" } th.num scope="col" { "max" }
            } }
            tbody {
                @for (at, bin) in timeline.bins().iter().enumerate() {
                    tr {
                        td.num { (format!("{:.2} s", at as f64 * width)) }
                        td.num { (bin.counts.ok) } td.num { (bin.counts.fail) } td.num { (bin.counts.info) }
                        td.num { (latency(bin, 0.5)) } td.num { (latency(bin, 0.99)) } td.num { (latency(bin, 1.0)) }
                    }
                }
            }
        }
    }
}
