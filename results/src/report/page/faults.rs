//! The table of faults and their evidence.

use elle_rs::history::{FaultEvent, FaultStep, OutcomeEvent};
use keyquake_record::FaultInterval;
use maud::{Html, html};

use super::View;
use super::time_chart::FAULTS_SHOWN;
use crate::report::counted;
use crate::report::describe::{fault_status, fault_title, shortened, timestamp};

/// The maximum number of characters of one piece of evidence.
const EVIDENCE_LENGTH: usize = 1200;

/// Renders each fault with the observations that prove it took effect.
pub fn section(view: &View) -> Html {
    let faults = &view.collected.events.faults;
    html! {
        section aria-labelledby="faults" {
            h2 id="faults" { "Faults" }
            @if faults.is_empty() {
                p { "No fault was injected." }
            } @else {
                div.scroll {
                    table {
                        caption { "A fault is proven only if keyquake observed both its effect and its healing." }
                        thead { tr {
                            th scope="col" { "Fault" }
                            th scope="col" { "Outcome" }
                            th scope="col" { "Evidence" }
                        } }
                        tbody { @for fault in faults.values().take(FAULTS_SHOWN) { (row(view, fault)) } }
                    }
                }
                @if let Some(hidden @ 1..) = faults.len().checked_sub(FAULTS_SHOWN) {
                    p.soft { "And " (counted(hidden as u64, "more fault")) " in the history." }
                }
            }
        }
    }
}

fn row(view: &View, fault: &FaultInterval) -> Html {
    let outcomes = view.collected.events.outcomes.iter().map(|one| &one.event);
    let outcomes = Vec::from_iter(outcomes.filter(|event| event.fault == fault.position));
    let proven = fault.is_proven();
    html! {
        tr {
            th.nowrap scope="row" { (fault_title(Some(view.run), fault)) }
            td.nowrap {
                span.verdict.(if proven { "valid" } else { "inconclusive" }) {
                    span aria-hidden="true" { (if proven { "✓ " } else { "? " }) } (fault_status(fault))
                }
            }
            td.wrap {
                @if let Some(rotation) = &fault.facts.rotation { strong { "Rotation: " (rotation) } }
                ol { @for event in &fault.events { li.wrap { (step(event)) } } }
                @if !outcomes.is_empty() {
                    ol { @for event in outcomes { li.wrap { (outcome(event)) } } }
                }
            }
        }
    }
}

/// Renders the observed and expected outcomes of an operator step, without judging whether they match. That is the
/// checker's job.
fn outcome(event: &OutcomeEvent) -> Html {
    html! {
        span.soft { (timestamp(event.time_ns)) } " " strong { (event.subject) } ": " (event.observed)
        span.soft { " [" (crate::invariant_label(&event.invariant)) " expects: "
            (event.expected.join(" or ")) "; " (event.because) "]" }
        @if !event.evidence.is_empty() { ": " (shortened(&event.evidence, EVIDENCE_LENGTH)) }
    }
}

fn step(event: &FaultEvent) -> Html {
    let name = match event.step {
        FaultStep::Armed => "armed",
        FaultStep::Effective => "effective",
        FaultStep::Ineffective => "no effect",
        FaultStep::Healed => "healed",
        FaultStep::HealFailed => "healing failed",
    };
    html! {
        span.soft { (timestamp(event.time_ns)) } " " strong { (name) }
        @if !event.evidence.is_empty() { ": " (shortened(&event.evidence, EVIDENCE_LENGTH)) }
    }
}
