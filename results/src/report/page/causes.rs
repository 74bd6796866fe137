//! The ordered list of findings that precedes the violations.

use keyquake_judge::RootCause;
use maud::{Html, html};

use super::View;
use crate::report::describe::{
    consequences, rounded_seconds, shortened, violations_of, worst_first,
};

/// The maximum number of characters of an explanation. The violation itself shows the full text.
const EXPLANATION_LENGTH: usize = 500;
/// The maximum number of characters of a log line.
const LOG_LINE_LENGTH: usize = 1000;

/// Renders the causes, each with its consequences.
pub fn list(view: &View) -> Html {
    let causes = &view.judgement.causes;
    html! {
        @if !causes.is_empty() {
            ol.causes {
                @for (index, cause) in worst_first(view.judgement) {
                    li {
                        (entry(cause))
                        @if let Some(lines) = view.sources.backgrounds.get(index).filter(|lines| !lines.is_empty()) {
                            ul.soft { @for line in lines { li.wrap { (line) } } }
                        }
                    }
                }
            }
        }
    }
}

fn entry(cause: &RootCause) -> Html {
    html! {
        @if let Some(name) = &cause.name {
            p.wrap { strong { span.id { (name.id) } ": " (name.title) } " " span.tag { "(" (name.severity) ")" } }
        }
        p.soft {
            (violations_of(cause))
            @if let Some(time) = cause.time_ns { span.tag { " · at " (rounded_seconds(time)) } }
        }
        p.wrap { (shortened(&cause.explanation, EXPLANATION_LENGTH)) }
        @if let Some(excerpt) = &cause.said { (log_excerpt(excerpt)) }
        @if !cause.consequences.is_empty() { p.soft { "Consequences: " (consequences(cause)) "." } }
    }
}

/// Renders an excerpt from the store's own log.
pub fn log_excerpt(excerpt: &str) -> Html {
    html! { pre { "node log: " (shortened(excerpt, LOG_LINE_LENGTH)) } }
}
