//! Tables that fit the terminal: the widest column is broken into lines, or stands below its row.

use textwrap::core::display_width;

use super::{GAP, Screen, Tone, TonedText, lines_of};

/// Most lines of a text in its column; a column with longer ones stands below its rows.
const MOST_LINES: usize = 4;
/// How far texts below their row are set in.
const BELOW: usize = 2;

/// The widths of a table's columns, by position.
struct Layout {
    /// `None`: the texts of this column stand below their rows.
    widths: Vec<Option<usize>>,
}

/// What a column needs.
struct Column {
    /// To have each text in one line.
    whole: usize,
    /// To have each word in one line.
    word: usize,
}

impl Layout {
    /// Narrows the widest columns alike. Those that would be hard to read then stand below their rows.
    fn of(columns: &[Column], width: usize) -> Layout {
        let mut shown: Vec<usize> = (0..columns.len()).collect();
        loop {
            let room = width.saturating_sub(GAP * shown.len().saturating_sub(1));
            let taken = |most: usize| {
                shown
                    .iter()
                    .map(|&at| columns[at].whole.min(most))
                    .sum::<usize>()
            };
            let most = (1..=room).rev().find(|&most| taken(most) <= room);
            let most = most.unwrap_or(1);
            let is_readable = |&at: &usize| {
                let Column { whole, word } = columns[at];
                whole <= most || (word <= most && whole <= most * MOST_LINES)
            };
            // The first column names the row, so it stays.
            let others = shown.iter().copied().filter(|&at| at > 0);
            let widest = others.max_by_key(|&at| columns[at].whole);
            match widest.filter(|_| !shown.iter().all(is_readable)) {
                Some(widest) => shown.retain(|&at| at != widest),
                None => {
                    let width =
                        |at: usize| shown.contains(&at).then(|| columns[at].whole.min(most));
                    let widths = (0..columns.len()).map(width).collect();
                    return Layout { widths };
                }
            }
        }
    }
}

impl Screen {
    /// A table with a head for each column.
    pub fn table(&mut self, indent: usize, heads: &[&str], rows: &[Vec<TonedText>]) {
        let columns = heads.iter().enumerate().map(|(column, head)| {
            let cells = rows.iter().filter_map(|row| row.get(column));
            let texts = cells.map(|cell| cell.text.as_str()).chain([*head]);
            let word = |text: &str| text.split(' ').map(display_width).max();
            Column {
                whole: texts.clone().map(display_width).max().unwrap_or_default(),
                word: texts.filter_map(word).max().unwrap_or_default(),
            }
        });
        let columns: Vec<Column> = columns.collect();
        let Layout { widths } = Layout::of(&columns, self.width.saturating_sub(indent));
        let faint = heads.iter().map(|head| TonedText::new(*head, Tone::Faint));
        let faint: Vec<TonedText> = faint.collect();
        if heads.iter().any(|head| !head.is_empty()) {
            self.row(indent, &widths, &faint);
        }
        for row in rows {
            self.row(indent, &widths, row);
            let below = row.iter().zip(&widths).zip(&faint);
            let below = below.filter(|((cell, width), _)| width.is_none() && !cell.text.is_empty());
            for ((cell, _), head) in below {
                let label = [head.clone()];
                let label = &label[..usize::from(!head.text.is_empty())];
                self.hanging(indent + BELOW, label, cell.clone());
            }
        }
    }

    /// The cells side by side, each in as many lines as it needs.
    fn row(&mut self, indent: usize, widths: &[Option<usize>], cells: &[TonedText]) {
        let columns = cells.iter().zip(widths);
        let columns =
            columns.filter_map(|(cell, width)| Some((lines_of(cell, (*width)?), (*width)?)));
        let columns: Vec<(Vec<TonedText>, usize)> = columns.collect();
        let lines = columns.iter().map(|(lines, _)| lines.len()).max();
        for line in 0..lines.unwrap_or_default() {
            self.spaces(indent);
            // Nothing follows the last text of a line.
            let last = columns
                .iter()
                .rposition(|(lines, _)| lines.get(line).is_some_and(|one| !one.text.is_empty()));
            for (at, (lines, width)) in columns
                .iter()
                .enumerate()
                .take(last.map_or(0, |last| last + 1))
            {
                let cell = lines.get(line).cloned().unwrap_or_default();
                self.paint(&cell);
                if Some(at) != last {
                    self.spaces(width.saturating_sub(cell.width()) + GAP);
                }
            }
            self.blank();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{screen, shown};
    use super::*;

    fn table(width: usize) -> String {
        let mut screen = screen(width);
        let what = "a read of 3 began after a write of 9 had completed";
        let row = ["F-taq6", "LIN stale-read", what, "2 of 5"].map(TonedText::from);
        screen.table(0, &["finding", "breaks", "seen", "trials"], &[row.to_vec()]);
        shown(&screen).to_owned()
    }

    #[test]
    fn a_wide_terminal_has_one_line_for_each_row() {
        let expected = "finding  breaks          seen                                                trials\n\
                        F-taq6   LIN stale-read  a read of 3 began after a write of 9 had completed  2 of 5\n";
        assert_eq!(table(90), expected);
    }

    #[test]
    fn the_widest_column_is_broken_into_lines() {
        let expected = "finding  breaks          seen                                   trials\n\
                        F-taq6   LIN stale-read  a read of 3 began after a write of 9   2 of 5\n\
                        \u{20}                        had completed\n";
        assert_eq!(table(70), expected);
    }

    #[test]
    fn a_column_alone_is_broken_into_lines_too() {
        let mut screen = screen(32);
        screen.table(
            2,
            &["why"],
            &[vec!["there was no time to repeat a trial".into()]],
        );
        let expected = "  why\n  there was no time to repeat a\n  trial\n";
        assert_eq!(shown(&screen), expected);
    }

    #[test]
    fn on_a_narrow_terminal_it_stands_below_the_row() {
        let expected = "finding  breaks          trials\n\
                        F-taq6   LIN stale-read  2 of 5\n\
                        \u{20} seen  a read of 3 began after a write\n\
                        \u{20}       of 9 had completed\n";
        assert_eq!(table(40), expected);
    }
}
