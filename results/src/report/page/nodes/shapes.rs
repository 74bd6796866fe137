//! The bars and symbols of the timeline.

use std::ops::Range;

use maud::{Html, html};

/// A period, drawn as a bar.
pub struct LaneBar {
    pub time: Range<u64>,
    /// The class in the style sheet.
    pub class: &'static str,
    /// Alternative labels, longest first.
    pub labels: Vec<String>,
    pub tooltip: String,
}

/// An instant, drawn as a symbol.
pub struct LaneMark {
    pub time_ns: u64,
    pub symbol: LaneSymbol,
    /// Alternative labels, longest first.
    pub labels: Vec<String>,
    pub tooltip: String,
}

/// The kinds of instants, most important first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LaneSymbol {
    Violation,
    Kill,
    Stop,
    Rotation,
    UnprovenRotation,
    Call,
}

impl LaneSymbol {
    /// Half the width of a symbol.
    pub const RADIUS: f64 = 6.0;

    /// Returns the text for the legend.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::Violation => "violation",
            Self::Kill => "kill",
            Self::Stop => "halt, crash or refused start",
            Self::Rotation => "key rotation",
            Self::UnprovenRotation => "no key change seen",
            Self::Call => "admin step",
        }
    }

    /// Renders the symbol around a point.
    pub fn render(self, x: f64, y: f64) -> Html {
        const DIAMOND: &str = "m0 -6l6 6l-6 6l-6 -6z";
        let (class, outline) = match self {
            Self::Violation => ("violation", "m-6 -5h12l-6 11z"),
            Self::Kill => (
                "kill",
                "m0 -2l4 -4l2 2l-4 4l4 4l-2 2l-4 -4l-4 4l-2 -2l4 -4l-4 -4l2 -2z",
            ),
            Self::Stop => ("stop", "m-4.5 -4.5h9v9h-9z"),
            Self::Rotation => ("rotation", DIAMOND),
            Self::UnprovenRotation => ("rotation-unproven", DIAMOND),
            Self::Call => ("call", "m-3.5 0a3.5 3.5 0 1 0 7 0a3.5 3.5 0 1 0 -7 0z"),
        };
        html! { path.(class) d=(format!("M{x:.1} {y:.1}{outline}")) {} }
    }
}
