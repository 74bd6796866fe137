//! Tables that fit the terminal. The cells of the widest columns are either wrapped or printed below their rows.

use textwrap::core::display_width;

use super::{GAP, Screen, Tone, TonedText, lines_of};

/// The maximum number of lines that a cell may wrap to. If any cell of a column needs more, the column is removed from
/// the table and each of its cells is printed below its row.
const MOST_LINES: usize = 4;
/// The indent of cells that are moved below their row.
const BELOW: usize = 2;

/// The widths of a table's columns.
struct Layout {
    /// `None` for a column whose cells are printed below their rows.
    widths: Vec<Option<usize>>,
}

/// The width requirements of a column.
struct Column {
    /// The width of the longest cell.
    max_width: usize,
    /// The width of the longest word.
    longest_word: usize,
}

impl Layout {
    /// Shrinks the widest columns to a common width. If a column would become unreadable, its cells are moved below
    /// their rows.
    fn of(columns: &[Column], width: usize) -> Layout {
        let mut shown: Vec<usize> = (0..columns.len()).collect();
        loop {
            let available = width.saturating_sub(GAP * shown.len().saturating_sub(1));
            let taken = |most: usize| {
                shown
                    .iter()
                    .map(|&at| columns[at].max_width.min(most))
                    .sum::<usize>()
            };
            let most = (1..=available)
                .rev()
                .find(|&most| taken(most) <= available)
                .unwrap_or(1);
            let is_readable = |&at: &usize| {
                let Column {
                    max_width,
                    longest_word,
                } = columns[at];
                max_width <= most || (longest_word <= most && max_width <= most * MOST_LINES)
            };
            // The first column identifies the row, so it is never moved.
            let others = shown.iter().copied().filter(|&at| at > 0);
            let widest = others.max_by_key(|&at| columns[at].max_width);
            match widest.filter(|_| !shown.iter().all(is_readable)) {
                Some(widest) => shown.retain(|&at| at != widest),
                None => {
                    let width =
                        |at: usize| shown.contains(&at).then(|| columns[at].max_width.min(most));
                    let widths = (0..columns.len()).map(width).collect();
                    return Layout { widths };
                }
            }
        }
    }
}

impl Screen {
    /// Adds a table with a header for each column. Empty columns are omitted, because their headers take scarce width.
    pub fn table(&mut self, indent: usize, heads: &[&str], rows: &[Vec<TonedText>]) {
        let has_text = |at: &usize| {
            let mut cells = rows.iter().filter_map(|row| row.get(*at));
            rows.is_empty() || cells.any(|cell| !cell.text.is_empty())
        };
        let kept = Vec::from_iter((0..heads.len()).filter(has_text));
        let heads = Vec::from_iter(kept.iter().map(|at| heads[*at]));
        let cells =
            |row: &Vec<_>| Vec::from_iter(kept.iter().filter_map(|at| row.get(*at)).cloned());
        let rows: &[Vec<TonedText>] = &Vec::from_iter(rows.iter().map(cells));
        let columns = heads.iter().enumerate().map(|(column, head)| {
            let cells = rows.iter().filter_map(|row| row.get(column));
            let texts = cells.map(|cell| cell.text.as_str()).chain([*head]);
            let longest_word = |text: &str| text.split(' ').map(display_width).max();
            Column {
                max_width: texts.clone().map(display_width).max().unwrap_or_default(),
                longest_word: texts.filter_map(longest_word).max().unwrap_or_default(),
            }
        });
        let columns: Vec<Column> = columns.collect();
        let Layout { widths } = Layout::of(&columns, self.width.saturating_sub(indent));
        let faint: Vec<TonedText> = heads
            .iter()
            .map(|head| TonedText::new(*head, Tone::Faint))
            .collect();
        if heads.iter().any(|head| !head.is_empty()) {
            self.row(indent, &widths, &faint);
        }
        for row in rows {
            self.row(indent, &widths, row);
            let below = row
                .iter()
                .zip(&widths)
                .zip(&faint)
                .filter(|((cell, width), _)| width.is_none() && !cell.text.is_empty());
            for ((cell, _), head) in below {
                let label = [head.clone()];
                let label = &label[..usize::from(!head.text.is_empty())];
                self.hanging(indent + BELOW, label, cell.clone());
            }
        }
    }

    /// Adds one row, wrapping each cell to the width of its column.
    fn row(&mut self, indent: usize, widths: &[Option<usize>], cells: &[TonedText]) {
        let columns = cells.iter().zip(widths);
        let columns =
            columns.filter_map(|(cell, width)| Some((lines_of(cell, (*width)?), (*width)?)));
        let columns: Vec<(Vec<TonedText>, usize)> = columns.collect();
        let lines = columns.iter().map(|(lines, _)| lines.len()).max();
        for line in 0..lines.unwrap_or_default() {
            self.spaces(indent);
            // Avoid trailing whitespace after the last non-empty cell.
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
    fn wide_terminal_has_one_line_per_row() {
        let expected = "finding  breaks          seen                                                trials\n\
                        F-taq6   LIN stale-read  a read of 3 began after a write of 9 had completed  2 of 5\n";
        assert_eq!(table(90), expected);
    }

    #[test]
    fn wraps_widest_column() {
        let expected = "finding  breaks          seen                                   trials\n\
                        F-taq6   LIN stale-read  a read of 3 began after a write of 9   2 of 5\n\
                        \u{20}                        had completed\n";
        assert_eq!(table(70), expected);
    }

    #[test]
    fn wraps_single_column() {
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
    fn narrow_terminal_moves_column_below_row() {
        let expected = "finding  breaks          trials\n\
                        F-taq6   LIN stale-read  2 of 5\n\
                        \u{20} seen  a read of 3 began after a write\n\
                        \u{20}       of 9 had completed\n";
        assert_eq!(table(40), expected);
    }
}
