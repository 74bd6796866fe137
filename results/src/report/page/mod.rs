//! The report as a single self-contained HTML file. It has no scripts, so it opens anywhere and text from a store
//! cannot execute. A Content Security Policy enforces this.

mod causes;
pub mod chart;
mod faults;
mod findings;
mod labels;
mod lifelines;
mod nodes;
mod operations;
mod overtime;
mod paint;
mod run;
mod time_chart;
mod verdict;

use keyquake_judge::Judgement;
use maud::{DOCTYPE, Html, html};

use super::collect::Collected;
use super::sources::ReportSources;
use crate::escape;
use crate::run_info::RunInfo;
pub use lifelines::counterexample;
pub use time_chart::TimeChart;
pub use verdict::{invariant_cells, verdict_badge};

/// The style sheet of all pages.
pub const STYLE: &str = include_str!("style.css");

/// The data available to every section of the page.
pub struct View<'a> {
    pub run: &'a RunInfo,
    pub plan: &'a str,
    /// The data collected from the histories.
    pub collected: &'a Collected,
    pub judgement: &'a Judgement,
    pub sources: &'a ReportSources,
}

pub fn render(view: &View) -> String {
    let View { run, judgement, .. } = view;
    let title = format!("{} – keyquake run {}", judgement.verdict, run.id);
    document(
        &title,
        &html! {
            (verdict::header(view))
            main {
                (findings::section(view))
                (verdict::invariants(view))
                (overtime::section(view))
                (faults::section(view))
                (operations::section(view))
                (run::section(view))
            }
            footer {
                p { "keyquake " (run.suite_version) ", run " (run.id) }
            }
        },
    )
}

/// Wraps a body in a standalone HTML document without scripts.
pub fn document(title: &str, body: &Html) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'";
                title { (title) }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body { (body) }
        }
    };
    paint::painted(&escape::html(page))
}
