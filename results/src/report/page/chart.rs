//! Helpers that all charts share: scales, ticks and SVG paths.

use std::fmt::Write;

use maud::{Html, html};

/// The default width of a chart in SVG units. The browser scales it to fit.
pub const WIDTH: f64 = 1000.0;

/// A linear mapping from values to coordinates.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    from: f64,
    to: f64,
    start: f64,
    end: f64,
}

impl Scale {
    /// Maps `from..to` onto `start..end`. An empty input range is widened to one unit.
    pub fn new(from: f64, to: f64, start: f64, end: f64) -> Self {
        let to = if to > from { to } else { from + 1.0 };
        Scale {
            from,
            to,
            start,
            end,
        }
    }

    /// Returns the coordinate of a value, clamped to the output range.
    pub fn at(&self, number: f64) -> f64 {
        let share = ((number - self.from) / (self.to - self.from)).clamp(0.0, 1.0);
        self.start + share * (self.end - self.start)
    }
}

/// Returns about `count` ticks from 0 to at least `max`, with a step of 1, 2 or 5 × 10ⁿ.
pub fn ticks(max: f64, count: f64) -> Vec<f64> {
    let rough = (max / count).max(f64::MIN_POSITIVE);
    let power = 10_f64.powf(rough.log10().floor());
    let step = [1.0, 2.0, 5.0, 10.0]
        .into_iter()
        .map(|times| times * power)
        .find(|step| *step >= rough);
    let step = step.unwrap_or(power * 10.0);
    let steps = (max / step).ceil().clamp(1.0, 100.0) as u32;
    (0..=steps).map(|n| f64::from(n) * step).collect()
}

/// Returns about a dozen ticks for a time axis of this length, at round seconds, minutes or hours.
pub fn time_ticks(seconds: f64) -> Vec<f64> {
    const STEPS: [f64; 17] = [
        0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 15.0, 30.0, 60.0, 120.0, 300.0, 600.0, 900.0, 1800.0,
        3600.0, 7200.0,
    ];
    let rough = seconds / 12.0;
    let step = STEPS
        .into_iter()
        .find(|step| *step >= rough)
        .unwrap_or_else(|| (rough / 7200.0).ceil() * 7200.0);
    let steps = (seconds / step).floor() as u32;
    (0..=steps.min(100)).map(|n| f64::from(n) * step).collect()
}

/// Formats a time as an axis label.
pub fn clock(seconds: f64) -> String {
    let rounded = seconds.round() as u64;
    if seconds < 120.0 {
        return format!("{} s", (seconds * 100.0).round() / 100.0);
    }
    match rounded / 3600 {
        0 => format!("{}:{:02} min", rounded / 60, rounded % 60),
        hours => format!("{hours}:{:02} h", rounded / 60 % 60),
    }
}

/// Returns an SVG path through the points, with a gap wherever a value is missing. An isolated point becomes a
/// zero-length segment, which round line caps render as a dot.
pub fn line(points: impl Iterator<Item = (f64, Option<f64>)>) -> String {
    let mut path = String::new();
    let mut pen_down = false;
    let mut points = points.peekable();
    while let Some((x, y)) = points.next() {
        let Some(y) = y else {
            pen_down = false;
            continue;
        };
        let alone = !pen_down && !matches!(points.peek(), Some((_, Some(_))));
        // Writing to a `String` cannot fail.
        let _ = write!(path, "{}{x:.1} {y:.1}", if pen_down { 'L' } else { 'M' });
        if alone {
            path.push_str("h0");
        }
        pen_down = true;
    }
    path
}

/// Returns a single SVG path for adjacent bars, given as `(left, right, bottom, top)`. Neighboring bars get exactly
/// the same edge coordinate, so that no seam is visible.
pub fn boxes(boxes: impl Iterator<Item = (f64, f64, f64, f64)>) -> String {
    let mut path = String::new();
    for (left, right, bottom, top) in boxes {
        if bottom > top && right > left {
            let _ = write!(
                path,
                "M{left:.1} {bottom:.1}V{top:.1}H{right:.1}V{bottom:.1}z"
            );
        }
    }
    path
}

/// Formats a coordinate with one decimal, which keeps pages small.
pub fn round(coordinate: f64) -> String {
    format!("{coordinate:.1}")
}

/// Renders a tick below a horizontal axis, if its label could be placed.
pub fn tick(x: f64, y: f64, label: Option<Html>) -> Html {
    html! { @if let Some(label) = label { path.axis d=(format!("M{x:.1} {y}v5")) {} (label) } }
}

/// Renders a shape of up to 22 by 12 units for a legend.
pub fn legend_icon(shape: &Html) -> Html {
    html! { svg viewBox="0 0 22 12" width="22" height="12" aria-hidden="true" { (shape) } }
}

/// Renders a sample of a fill style for a legend.
pub fn swatch(class: &str) -> Html {
    legend_icon(&html! { rect.(class) x="4" y="0" width="14" height="12" {} })
}

/// Returns an upper bound for the width of a text at this font size. The figures are those of DejaVu Sans, the widest
/// font in the style sheet, rounded up.
pub fn text_width(text: &str, size: f64) -> f64 {
    let width = |ch| match ch {
        'i' | 'j' | 'l' | ' ' | '.' | ',' | ':' | ';' => 0.34,
        'f' | 'r' | 't' | '-' | '(' | ')' | '[' | ']' => 0.44,
        'm' | 'w' | 'M' | 'W' | '%' | '@' => 1.0,
        'a'..='z' | '0'..='9' | 'µ' => 0.65,
        '!'..='~' => 0.85,
        _ => 1.0,
    };
    text.chars().map(width).sum::<f64>() * size
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_round_and_cover_range() {
        assert_eq!(ticks(100.0, 4.0), [0.0, 50.0, 100.0]);
        assert_eq!(ticks(7.0, 4.0), [0.0, 2.0, 4.0, 6.0, 8.0]);
        assert_eq!(ticks(0.0, 4.0).len(), 2);
        assert!(time_ticks(36.0).len() <= 13);
        assert_eq!(time_ticks(0.0), [0.0]);
        assert!(time_ticks(1e9).len() <= 101);
    }

    #[test]
    fn line_has_gaps_and_isolated_points() {
        let points = [
            (0.0, Some(1.0)),
            (1.0, None),
            (2.0, Some(1.0)),
            (3.0, Some(2.0)),
        ];
        assert_eq!(line(points.into_iter()), "M0.0 1.0h0M2.0 1.0L3.0 2.0");
    }

    #[test]
    fn formats_axis_times() {
        assert_eq!(clock(0.0), "0 s");
        assert_eq!(clock(0.25), "0.25 s");
        assert_eq!(clock(150.0), "2:30 min");
        assert_eq!(clock(7260.0), "2:01 h");
    }
}
