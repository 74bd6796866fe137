//! Renders the Markdown summaries of commands such as `campaign` and `gate` on a terminal.

use keyquake_results::escape::markdown::unescaped;
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use super::{Screen, Tone, TonedText};

/// Prints Markdown unchanged to a pipe or file, or formatted to fit the width of a terminal.
pub fn print_markdown(text: &str) {
    match Screen::of_output() {
        None => println!("{text}"),
        Some(mut screen) => {
            screen.markdown(text);
            screen.print();
        }
    }
}

impl Screen {
    fn markdown(&mut self, text: &str) {
        let mut rows: Vec<Vec<TonedText>> = Vec::new();
        let (mut is_code, mut depth, mut is_first) = (false, 0, true);
        for (event, range) in Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter() {
            // Inline markup stays as it is, because paths and commands contain its characters.
            let source = text[range].trim();
            if depth == 0 && !std::mem::take(&mut is_first) {
                self.prose("");
            }
            match &event {
                Event::Start(Tag::CodeBlock(_)) => is_code = true,
                Event::End(TagEnd::CodeBlock) => is_code = false,
                // A command must stay on one line, so that it can be copied.
                Event::Text(code) if is_code => {
                    code.lines().for_each(|line| self.unwrapped(0, "", line))
                }
                Event::Start(Tag::TableHead | Tag::TableRow) => rows.push(Vec::new()),
                Event::Start(Tag::TableCell) => {
                    let text = unescaped(source);
                    let cell = TonedText::new(&text, Tone::of(&text));
                    rows.last_mut().expect("a cell is in a row").push(cell);
                }
                Event::End(TagEnd::Table) => {
                    let heads = Vec::from_iter(rows[0].iter().map(|head| &*head.text));
                    self.table(2, &heads, &rows[1..]);
                    rows.clear();
                }
                Event::Start(Tag::Table(_)) => {}
                Event::Start(Tag::Heading { .. }) => {
                    self.heading_line(source.trim_start_matches('#'))
                }
                Event::Start(_) if depth == 0 => match source.strip_circumfix("**", "**") {
                    Some(bold) => self.heading_line(bold),
                    None => source.lines().for_each(|line| self.prose(unescaped(line))),
                },
                _ => {}
            }
            match event {
                Event::Start(_) => depth += 1,
                Event::End(_) => depth -= 1,
                _ => {}
            }
        }
    }

    fn heading_line(&mut self, source: &str) {
        let text = unescaped(source.trim());
        let tone = match Tone::of(&text) {
            Tone::Plain => Tone::Bold,
            tone => tone,
        };
        self.prose(TonedText::new(text, tone));
    }
}

#[cfg(test)]
mod tests {
    use keyquake_results::escape::markdown::inline;

    use super::super::tests::{screen, shown};

    #[test]
    fn renders_summary_without_markup() {
        let text = "# Campaign of today\n\n**violated: 1 open finding**\n\n## Findings\n\n\
                    | finding | seen |\n|---|---|\n| F-taq6 | a\\|b |\n\n1 of 2 crashes are valid\n";
        let mut screen = screen(80);
        screen.markdown(text);
        let expected = "Campaign of today\n\nviolated: 1 open finding\n\nFindings\n\n  finding  seen\n  \
                        F-taq6   a|b\n\n1 of 2 crashes are valid\n";
        assert_eq!(shown(&screen), expected);
    }

    #[test]
    fn shows_escaped_text_literally() {
        let text = r"# Vec<T> \| `a` http://n1 **";
        let mut screen = screen(80);
        screen.markdown(&"# X\nX\n\n| h |\n|---|\n| X |".replace('X', &inline(text)));
        assert_eq!(shown(&screen), "X\n\nX\n\n  h\n  X\n".replace('X', text));
    }

    #[test]
    fn shows_code_blocks_and_paths_literally() {
        let mut screen = screen(80);
        screen.markdown("```text\n| a |\n# b\n```\n\n    c \\*\n\nreport /_d_/*e*");
        assert_eq!(
            shown(&screen),
            "  | a |\n  # b\n\n  c \\*\n\nreport /_d_/*e*\n"
        );
    }
}
