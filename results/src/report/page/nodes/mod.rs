//! The timeline on the report's first screen, with a lane per node.
//!
//! [`lanes`] and [`processes`] derive what happened from the run's records, and [`draw`] lays it out.

mod draw;
mod events;
mod lanes;
mod processes;
mod shapes;
mod violations;

use maud::{Html, html};

use self::lanes::RunLanes;
use super::View;

/// The widths of the two renderings, of which the style sheet shows one. Scaling the wide one down to a phone would
/// make its labels unreadable.
const WIDE: f64 = 1100.0;
const NARROW: f64 = 470.0;

pub fn section(view: &View) -> Html {
    let lanes = RunLanes::of(view);
    html! {
        figure id="timeline" aria-label="Timeline" {
            div.when-wide { (draw::chart(view, &lanes, WIDE)) }
            div.when-narrow hidden { (draw::chart(view, &lanes, NARROW)) }
            (draw::legend(&lanes))
            (events::details(view))
        }
    }
}
