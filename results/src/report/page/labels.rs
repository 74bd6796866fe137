//! Places the texts of a chart. A text is omitted if it would overlap an earlier one or leave the chart, so charts
//! place their most important texts first, and repeat the others in tooltips.

use std::cell::RefCell;
use std::ops::Range;

use maud::{Html, html};

use super::chart::{round, text_width};

/// The font size of all labels. It must match the style sheet.
const SIZE: f64 = 11.0;
/// The minimum distance between the baselines of two labels.
const LINE_HEIGHT: f64 = 13.0;
/// The minimum horizontal distance between two labels.
const GAP: f64 = 4.0;

/// The space that is taken in one chart.
pub struct ChartLabels {
    chart_width: f64,
    /// The horizontal extent and the baseline of each label and symbol.
    taken: RefCell<Vec<(Range<f64>, f64)>>,
}

/// Returns an upper bound for the width of a label.
pub fn label_width(text: &str) -> f64 {
    text_width(text, SIZE)
}

impl ChartLabels {
    pub fn new(chart_width: f64) -> Self {
        let taken = RefCell::default();
        Self { chart_width, taken }
    }

    /// Keeps later labels away from a symbol.
    pub fn reserve(&self, x: Range<f64>, baseline: f64) {
        self.taken.borrow_mut().push((x, baseline));
    }

    /// Renders the first of the `texts` that fits between these x coordinates, as far left as possible.
    pub fn within(
        &self,
        class: &str,
        texts: &[&str],
        x: Range<f64>,
        baseline: f64,
    ) -> Option<Html> {
        let mut texts = texts.iter().filter(|text| !text.is_empty());
        texts.find_map(|text| {
            let left = self.claim(label_width(text), x.clone(), baseline)?;
            Some(html! { text.(class) x=(round(left)) y=(round(baseline)) { (text) } })
        })
    }

    /// Renders a text that ends at `x`.
    pub fn before(&self, class: &str, text: &str, x: f64, baseline: f64) -> Option<Html> {
        let width = label_width(text);
        self.claim(width, x - width..x + 0.1, baseline)?;
        Some(html! { text.(class) x=(round(x)) y=(round(baseline)) text-anchor="end" { (text) } })
    }

    /// Renders a text that is centered on `x`.
    pub fn centered(&self, class: &str, text: &str, x: f64, baseline: f64) -> Option<Html> {
        let half = label_width(text) / 2.0;
        self.claim(2.0 * half, x - half..x + half + 0.1, baseline)?;
        Some(
            html! { text.(class) x=(round(x)) y=(round(baseline)) text-anchor="middle" { (text) } },
        )
    }

    /// Takes the leftmost free space of this width in `x`, and returns its left edge.
    fn claim(&self, width: f64, x: Range<f64>, baseline: f64) -> Option<f64> {
        let mut taken = self.taken.borrow_mut();
        let mut left = x.start.max(0.0);
        while left + width <= x.end.min(self.chart_width) {
            let obstacle = taken.iter().find(|(other, y)| {
                (y - baseline).abs() < LINE_HEIGHT
                    && left < other.end + GAP
                    && other.start < left + width + GAP
            });
            let Some((other, _)) = obstacle else {
                taken.push((left..left + width, baseline));
                return Some(left);
            };
            left = other.end + GAP;
        }
        None
    }
}
