//! The part of a finding's page that leads to the logs and the timeline of its run.

use std::collections::BTreeSet;

use maud::{Html, html};

use super::super::layout::{Medium, segment};
use super::super::log_lines;
use super::super::site::OpenRun;
use super::super::zoom_chart::Window;
use super::run_url;

/// Renders the log lines around the time of a finding. The static export has no logs.
pub fn logs(open: &OpenRun, time_ns: Option<u64>, medium: Medium) -> Html {
    let (run, end_ns) = (&open.run, open.recording.collected.end_ns);
    let time_ns = time_ns.unwrap_or(end_ns);
    let timeline = run_url(run.id(), 1);
    if medium == Medium::Files {
        return html! { p { a href={ (timeline) "#time" } { "Show the timeline" } } };
    }
    let files = std::fs::read_dir(run.dir.logs())
        .into_iter()
        .flatten()
        .flatten();
    let files = BTreeSet::from_iter(files.filter_map(|file| file.file_name().into_string().ok()));
    let nodes = log_lines::around(&run.dir, time_ns);
    html! {
        h2 { "Logs around " (format!("{:.1} s", time_ns as f64 / 1e9)) }
        nav aria-label="Logs" {
            a href={ (timeline) (Window::around(time_ns, end_ns).link()) } { "Show the timeline at this time" }
            @for file in &files { a href={ "../runs/" (segment(run.id())) "/logs/" (segment(file)) } { (file) } }
        }
        @for node in &nodes {
            h3 { (node.node) }
            pre.log { (node.lines.join("\n")) }
        }
        @if nodes.is_empty() { p { "No node logged anything at that time, or the logs were removed." } }
    }
}
