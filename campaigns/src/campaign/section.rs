//! Renders the tables of a summary as Markdown and HTML.

use std::fmt::Write;

use keyquake_judge::Verdict;
use keyquake_results::document;
use keyquake_results::escape::markdown::inline;
use maud::{Html, ToHtml, html};

/// A table with a heading. An empty table is not rendered.
pub struct Section {
    pub title: &'static str,
    pub heads: &'static [&'static str],
    pub rows: Vec<Vec<LinkedText>>,
}

/// The text of a cell, which may link to a report.
pub struct LinkedText {
    pub text: String,
    /// Whether the text is the ID of a run that has a report.
    is_run: bool,
}

impl LinkedText {
    /// Creates a cell with a run ID that links to the run's report.
    pub fn run(id: impl Into<String>) -> LinkedText {
        let text = id.into();
        LinkedText { text, is_run: true }
    }
}

impl<T: Into<String>> From<T> for LinkedText {
    fn from(text: T) -> LinkedText {
        let (text, is_run) = (text.into(), false);
        LinkedText { text, is_run }
    }
}

/// Renders an HTML page with the verdict, `lines` and `main`.
pub fn page_with(
    (title, heading): (&str, &str),
    verdict: Verdict,
    lines: &Html,
    main: &Html,
) -> String {
    let body = html! {
        header {
            h1 { (heading) }
            div class={ "banner " (verdict.as_str()) } {
                p class="word" { (verdict.as_str()) }
                (lines)
            }
        }
        main { (main) }
    };
    document(title, &body)
}

/// Returns the URL of a run's report, for a page in a directory next to the runs.
pub fn report_url(run: &str) -> String {
    format!("../{run}/report.html")
}

impl LinkedText {
    pub fn html(&self) -> Html {
        self.linked(&|run| Some(report_url(run)))
    }

    fn linked(&self, run_url: &dyn Fn(&str) -> Option<String>) -> Html {
        match self.is_run.then(|| run_url(&self.text)).flatten() {
            Some(url) => html! { a href=(url) { (self.text) } },
            None => html! { (self.text) },
        }
    }
}

impl Section {
    pub fn new<C: Into<LinkedText>>(
        title: &'static str,
        heads: &'static [&'static str],
        rows: impl Iterator<Item = Vec<C>>,
    ) -> Section {
        let row = |row: Vec<C>| row.into_iter().map(Into::into).collect();
        let rows = rows.map(row).collect();
        Section { title, heads, rows }
    }

    /// Removes the links to runs that have no report.
    pub fn unlink(&mut self, has_report: impl Fn(&str) -> bool) {
        for cell in self.rows.iter_mut().flatten() {
            cell.is_run &= has_report(&cell.text);
        }
    }

    pub fn markdown(&self) -> String {
        if self.rows.is_empty() {
            return String::new();
        }
        let cell = |cell: &LinkedText| inline(&cell.text);
        let mut text = format!("\n## {}\n\n", self.title);
        let _ = writeln!(text, "| {} |", self.heads.join(" | "));
        let _ = writeln!(text, "|{}", "---|".repeat(self.heads.len()));
        for row in &self.rows {
            let cells: Vec<String> = row.iter().map(cell).collect();
            let _ = writeln!(text, "| {} |", cells.join(" | "));
        }
        text
    }

    pub fn html(&self) -> Html {
        table(self.title, self.heads, &self.rows, &|run| {
            Some(report_url(run))
        })
    }
}

/// Renders a table with its heading, unless it is empty.
pub fn table(
    title: &str,
    heads: &[impl ToHtml],
    rows: &[Vec<LinkedText>],
    run_url: &dyn Fn(&str) -> Option<String>,
) -> Html {
    html! {
        @if !rows.is_empty() {
            h2 { (title) }
            (rows_only(heads, rows, run_url))
        }
    }
}

/// Renders a table without a heading.
pub fn rows_only(
    heads: &[impl ToHtml],
    rows: &[Vec<LinkedText>],
    run_url: &dyn Fn(&str) -> Option<String>,
) -> Html {
    html! {
        table class="rows" {
            thead { tr { @for head in heads { th scope="col" { (head) } } } }
            tbody {
                @for row in rows {
                    tr {
                        @for (at, (head, cell)) in heads.iter().zip(row).enumerate() {
                            td class=[(at == 0 && row.len() > 1).then_some("id")] data-name=[(at > 0).then_some(head)] { (cell.linked(run_url)) }
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_markdown_cells() {
        let rows = [vec!["open <path>:\na|b"]].into_iter();
        let table = Section::new("Findings", &["title"], rows).markdown();
        assert!(table.ends_with("| open \\<path>: a\\|b |\n"), "{table}");
    }
}
