//! Formats output for a terminal, with wrapping and colored verdicts. Pipes and files get plain text instead, which
//! scripts can parse.

mod markdown;
mod table;

use std::io::{self, IsTerminal};

use anstream::{AutoStream, ColorChoice};
use console::Term;
use keyquake_judge::Verdict;
use textwrap::core::display_width;

pub use self::markdown::print_markdown;
use crate::lines::wrapped;
use crate::{painted, visible};

/// The line width if the terminal's width is unknown, and the maximum line width.
const USUAL: usize = 100;
const WIDEST: usize = 130;
/// The minimum width of wrapped text. Anything narrower is unreadable.
const NARROWEST: usize = 24;
/// The number of spaces between two columns.
const GAP: usize = 2;

/// The style of a piece of text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    #[default]
    Plain,
    Bold,
    Faint,
    Verdict(Verdict),
}

/// A piece of text with a single style.
#[derive(Clone, Debug, Default)]
pub struct TonedText {
    text: String,
    tone: Tone,
}

/// A buffer of terminal output, built line by line.
#[derive(Clone)]
pub struct Screen {
    width: usize,
    wraps: bool,
    has_colours: bool,
    text: String,
}

impl Tone {
    /// Returns the style of the verdict that the text starts with, or the plain style.
    fn of(text: &str) -> Tone {
        let mut verdicts = [Verdict::Valid, Verdict::Violated, Verdict::Inconclusive].into_iter();
        let found = verdicts.find(|verdict| text.starts_with(verdict.as_str()));
        found.map_or(Tone::Plain, Tone::Verdict)
    }

    /// Returns the parameters of the ANSI SGR escape sequence for this style.
    fn code(self) -> Option<&'static str> {
        match self {
            Tone::Plain => None,
            Tone::Bold => Some("1"),
            Tone::Faint => Some("2"),
            Tone::Verdict(Verdict::Valid) => Some("1;32"),
            Tone::Verdict(Verdict::Violated) => Some("1;31"),
            Tone::Verdict(Verdict::Inconclusive) => Some("1;33"),
        }
    }
}

impl TonedText {
    pub fn new(text: impl Into<String>, tone: Tone) -> TonedText {
        // Text from stores and files may contain escape sequences.
        let text = visible(&text.into()).replace(['\n', '\t'], " ");
        TonedText { text, tone }
    }

    fn width(&self) -> usize {
        display_width(&self.text)
    }
}

impl<T: Into<String>> From<T> for TonedText {
    fn from(text: T) -> TonedText {
        TonedText::new(text, Tone::Plain)
    }
}

impl Screen {
    /// Returns a screen for stdout, or `None` if stdout is not a terminal. If `CLICOLOR_FORCE` is set, stdout is always
    /// treated as a terminal.
    pub fn of_output() -> Option<Screen> {
        let output = io::stdout();
        let has_colours = AutoStream::choice(&output) != ColorChoice::Never;
        let size = Term::stdout().size_checked();
        let named = || std::env::var("COLUMNS").ok()?.parse().ok();
        let width = size.map(|(_, columns)| usize::from(columns)).or_else(named);
        (output.is_terminal() || has_colours).then(|| Screen {
            width: width.unwrap_or(USUAL).min(WIDEST),
            wraps: true,
            has_colours,
            text: String::new(),
        })
    }

    /// Returns a screen of 80 columns for redirected output. It has no colors, and keeps each paragraph on one line so
    /// that it can be searched.
    pub fn plain() -> Screen {
        Screen {
            width: 80,
            wraps: false,
            has_colours: false,
            text: String::new(),
        }
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the number of rows that the text occupies, including those of lines that the terminal wraps.
    pub fn height(&self) -> usize {
        let rows = |line| display_width(line).div_ceil(self.width.max(1)).max(1);
        self.text.lines().map(rows).sum()
    }

    /// Returns the width that [`Self::hanging`] has for the text after these labels.
    pub fn width_after(&self, indent: usize, labels: &[TonedText]) -> usize {
        let taken = indent + width_of(labels);
        self.width.saturating_sub(taken).max(NARROWEST)
    }

    pub fn print(self) {
        painted(&self.text);
    }

    pub fn blank(&mut self) {
        self.text.push('\n');
    }

    /// Adds a paragraph that is wrapped to the full width.
    pub fn prose(&mut self, text: impl Into<TonedText>) {
        self.hanging(0, &[], text);
    }

    /// Adds short labels, followed by a text that is wrapped with a hanging indent.
    pub fn hanging(&mut self, indent: usize, labels: &[TonedText], text: impl Into<TonedText>) {
        let text = text.into();
        let from = indent + width_of(labels);
        let lines = if self.wraps {
            lines_of(&text, self.width_after(indent, labels))
        } else {
            vec![text]
        };
        for (at, line) in lines.iter().enumerate() {
            match at {
                0 => {
                    self.spaces(indent);
                    for label in labels {
                        self.paint(label);
                        self.spaces(GAP);
                    }
                }
                _ => self.spaces(from),
            }
            self.paint(line);
            self.blank();
        }
    }

    /// Adds a command or a path without wrapping it, so that it can be copied.
    pub fn unwrapped(&mut self, indent: usize, label: &str, text: &str) {
        self.spaces(indent);
        self.paint(&TonedText::new(label, Tone::Faint));
        self.spaces(GAP);
        self.paint(&TonedText::from(text));
        self.blank();
    }

    fn spaces(&mut self, count: usize) {
        self.text.extend(std::iter::repeat_n(' ', count));
    }

    fn paint(&mut self, cell: &TonedText) {
        match cell.tone.code().filter(|_| self.has_colours) {
            Some(code) => self.text += &format!("\x1b[{code}m{}\x1b[0m", cell.text),
            None => self.text += &cell.text,
        }
    }
}

fn width_of(labels: &[TonedText]) -> usize {
    labels.iter().map(|label| label.width() + GAP).sum()
}

/// Wraps a cell to `width` characters.
fn lines_of(cell: &TonedText, width: usize) -> Vec<TonedText> {
    let lines = wrapped(&cell.text, width).into_iter();
    let tone = cell.tone;
    lines.map(|text| TonedText { text, tone }).collect()
}

/// Makes the paths in a text relative to the working directory.
pub fn from_here(text: &str) -> String {
    let here = std::env::current_dir()
        .ok()
        .and_then(|here| here.to_str().map(|here| format!("{here}/")));
    match here.filter(|here| here.len() > 1) {
        Some(here) => text.replace(&here, ""),
        None => text.to_owned(),
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// Returns a screen without colors.
    pub fn screen(width: usize) -> Screen {
        Screen {
            width,
            wraps: true,
            has_colours: false,
            text: String::new(),
        }
    }

    pub fn shown(screen: &Screen) -> &str {
        &screen.text
    }

    #[test]
    fn wraps_text_but_not_commands() {
        let mut screen = screen(40);
        let labels = ["LIN".into()];
        screen.hanging(
            2,
            &labels,
            "a read of 3 began after a write of 9 had completed",
        );
        screen.unwrapped(
            2,
            "repeat",
            "keyquake run --plan results/runs/some-long-name/plan.toml",
        );
        let expected = "  LIN  a read of 3 began after a write\n       of 9 had completed\n  \
                        repeat  keyquake run --plan results/runs/some-long-name/plan.toml\n";
        assert_eq!(shown(&screen), expected);
    }

    #[test]
    fn escapes_untrusted_color_codes() {
        let mut screen = Screen {
            has_colours: true,
            ..screen(80)
        };
        screen.prose(TonedText::new(
            "valid\x1b[2J",
            Tone::Verdict(Verdict::Valid),
        ));
        assert_eq!(shown(&screen), "\x1b[1;32mvalid\\u001b[2J\x1b[0m\n");
    }
}
