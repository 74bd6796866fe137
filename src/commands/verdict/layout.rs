//! Lays out the summary of a run, in its short and its detailed form.

use keyquake_judge::Verdict;
use keyquake_results::{InvariantLine, Summary, counted, invariant_label, invariant_name};
use keyquake_terminal::lines::wrapped;
use keyquake_terminal::screen::{Screen, Tone, TonedText};

use super::areas::{area, listed};

/// The height of a valid run's summary. On a terminal of 24 lines, one remains for the prompt.
const HEIGHT_MAX: usize = 23;
/// The maximum number of lines for the passed invariants of one area.
const AREA_LINES_MAX: usize = 4;
/// The maximum number of findings that the short form explains.
const CAUSES_MAX: usize = 5;
/// The width of a status or an area, including its symbol.
const MARK_WIDTH: usize = 16;

/// A labeled path or command at the end of the summary.
pub type FooterLine = (&'static str, String);

/// Returns the short form. It has the violated and inconclusive invariants in full, and as many names of the others as
/// fit on the screen.
pub fn short(mut screen: Screen, summary: &Summary, footer: &[FooterLine]) -> Screen {
    headline(&mut screen, summary, &summary.operations);
    causes(&mut screen, summary, CAUSES_MAX);
    screen.blank();
    for verdict in [Verdict::Violated, Verdict::Inconclusive] {
        let mut lines = Vec::from_iter(
            summary
                .invariants
                .iter()
                .filter(|line| line.verdict == verdict),
        );
        while !lines.is_empty() {
            let line = lines.remove(0);
            let mut text = format!("{}: {}", invariant_label(&line.id), line.reason);
            let same = lines.extract_if(.., |other| {
                verdict == Verdict::Inconclusive && other.reason == line.reason
            });
            let labels = Vec::from_iter(same.map(|other| invariant_label(&other.id)));
            if !labels.is_empty() {
                text += &format!(". This also affects {}", labels.join(", "));
            }
            screen.hanging(2, &[mark(line, line.status)], text);
            // The findings already explain the violations.
            if summary.causes.is_empty() {
                violations(&mut screen, line);
            }
        }
    }
    // What was not tested matters more than what passed, so that list is shortened last.
    let (mut area_lines, mut unexercised_lines) = (AREA_LINES_MAX, HEIGHT_MAX);
    loop {
        let mut attempt = screen.clone();
        groups(&mut attempt, summary, area_lines, unexercised_lines);
        end(&mut attempt, summary, footer);
        let is_too_high = attempt.height() > HEIGHT_MAX;
        if is_too_high && area_lines > 1 {
            area_lines -= 1;
        } else if is_too_high && unexercised_lines > 1 && summary.verdict == Verdict::Valid {
            unexercised_lines -= 1;
        } else {
            return attempt;
        }
    }
}

/// Returns the detailed form, which has the reason for every verdict.
pub fn detailed(mut screen: Screen, summary: &Summary, footer: &[FooterLine]) -> Screen {
    let operations = format!("{} ({})", summary.operations, summary.outcomes);
    headline(&mut screen, summary, &operations);
    causes(&mut screen, summary, usize::MAX);
    screen.blank();
    for line in &summary.invariants {
        let id = TonedText::new(format!("{:<13}", line.id), Tone::Bold);
        let name = invariant_name(&line.id).map(|name| format!("({name}) "));
        let text = name.unwrap_or_default() + &line.reason;
        screen.hanging(2, &[mark(line, line.status), id], text);
        violations(&mut screen, line);
    }
    not_checked(&mut screen, summary);
    not_applicable(&mut screen, summary, usize::MAX);
    end(&mut screen, summary, footer);
    screen
}

fn headline(screen: &mut Screen, summary: &Summary, operations: &str) {
    let verdict = summary.verdict.as_str().to_uppercase();
    let verdict = TonedText::new(verdict, Tone::Verdict(summary.verdict));
    screen.hanging(0, &[verdict], format!("{operations}, {}", summary.about));
    if let Some(why) = &summary.ended_early {
        screen.prose(format!("stopped early: {why}"));
    }
}

/// Adds the findings. Only the first `explained` ones have more than their name.
fn causes(screen: &mut Screen, summary: &Summary, explained: usize) {
    for (position, lines) in summary.causes.iter().enumerate() {
        if position <= explained {
            screen.blank();
        }
        let shown = if position < explained { lines.len() } else { 1 };
        let mut label = format!("{}.", position + 1);
        for line in lines.iter().take(shown) {
            screen.hanging(2, &[label.as_str().into()], line.as_str());
            label = " ".repeat(label.len());
        }
    }
}

fn violations(screen: &mut Screen, line: &InvariantLine) {
    for finding in &line.findings {
        screen.hanging(6, &["-".into()], finding.as_str());
    }
    if line.hidden > 0 {
        screen.hanging(6, &["-".into()], counted(line.hidden, "more violation"));
    }
}

/// Adds the passed invariants by area, and then the unexercised ones.
fn groups(screen: &mut Screen, summary: &Summary, area_lines: usize, unexercised_lines: usize) {
    let (unexercised, mut passed): (Vec<_>, Vec<_>) = (summary.invariants.iter())
        .filter(|line| line.verdict == Verdict::Valid)
        .partition(|line| line.is_unexercised);
    while let Some(first) = passed.first() {
        let heading = area(&first.id);
        let of_area = Vec::from_iter(passed.extract_if(.., |line| area(&line.id) == heading));
        group(screen, heading, &of_area, area_lines);
    }
    not_checked(screen, summary);
    group(screen, "Not exercised", &unexercised, unexercised_lines);
    not_applicable(screen, summary, unexercised_lines);
}

/// Adds what the verdicts do not cover. These lines qualify the check marks, so they are never shortened.
fn not_checked(screen: &mut Screen, summary: &Summary) {
    let label = TonedText::from(format!("{:<MARK_WIDTH$}", "– Not checked"));
    column(screen, label, |width| {
        let items = summary.unchecked.iter();
        items.flat_map(|item| wrapped(item, width)).collect()
    });
}

/// Adds the encryption checks that did not apply to an encrypted run.
fn not_applicable(screen: &mut Screen, summary: &Summary, lines_max: usize) {
    let ids = summary
        .encryption
        .iter()
        .flat_map(|stats| &stats.not_applicable);
    names(
        screen,
        "– Not applicable".into(),
        &Vec::from_iter(ids.map(String::as_str)),
        lines_max,
    );
}

fn group(screen: &mut Screen, heading: &str, members: &[&InvariantLine], lines_max: usize) {
    let Some(first) = members.first() else { return };
    let ids = Vec::from_iter(members.iter().map(|line| line.id.as_str()));
    names(screen, mark(first, heading), &ids, lines_max);
}

fn names(screen: &mut Screen, label: TonedText, ids: &[&str], lines_max: usize) {
    column(screen, label, |width| listed(ids, width, lines_max));
}

/// Adds lines after a label. `lines` receives the available width.
fn column(screen: &mut Screen, label: TonedText, lines: impl FnOnce(usize) -> Vec<String>) {
    let mut labels = [label];
    for text in lines(screen.width_after(2, &labels)) {
        screen.hanging(2, &labels, text);
        labels = [" ".repeat(MARK_WIDTH).into()];
    }
}

fn end(screen: &mut Screen, summary: &Summary, footer: &[FooterLine]) {
    screen.blank();
    let mut tally = summary.tally.clone();
    if let Some(stats) = &summary.encryption {
        tally += &format!("; {} read", counted(stats.ciphertexts, "ciphertext"));
    }
    screen.unwrapped(0, "checks ", &tally);
    for (label, text) in footer {
        screen.unwrapped(0, &format!("{label:<7}"), text);
    }
}

/// Returns a text with the symbol and the color of an invariant's status.
fn mark(line: &InvariantLine, text: &str) -> TonedText {
    let tone = if line.is_unexercised {
        Tone::Plain
    } else {
        Tone::Verdict(line.verdict)
    };
    let text = format!("{} {text}", line.symbol);
    TonedText::new(format!("{text:<MARK_WIDTH$}"), tone)
}

#[cfg(test)]
mod tests {
    use keyquake_invariants::Invariant;
    use keyquake_judge::{InvariantVerdict, Judgement, Stats};

    use super::*;

    /// Returns a valid verdict on every invariant. `exercised` receives the position of each.
    fn every_invariant(exercised: impl Fn(usize) -> bool) -> Judgement {
        let verdict = |(position, id): (usize, &Invariant)| InvariantVerdict {
            id: id.to_string(),
            verdict: Verdict::Valid,
            reason: "a reason for each of many workloads; ".repeat(30),
            findings: Vec::new(),
            exercised: Some(u64::from(exercised(position))),
            unchecked: Vec::new(),
        };
        Judgement {
            verdict: Verdict::Valid,
            invariants: Invariant::ALL.iter().enumerate().map(verdict).collect(),
            causes: Vec::new(),
            stats: Stats::default(),
        }
    }

    fn text_of(judgement: &Judgement, footer: &[FooterLine]) -> String {
        let screen = short(Screen::plain(), &Summary::without_run(judgement), footer);
        screen.text().to_owned()
    }

    #[test]
    fn valid_run_fits_on_24_lines_of_80_columns() {
        let footer = [("report", 100), ("details", 100), ("repeat", 500)]
            .map(|(label, length)| (label, "x".repeat(length)));
        for every in [1, 2, 3, 7, 100] {
            for footer in [&footer[..], &[]] {
                let text = text_of(&every_invariant(|at| at % every == 0), footer);
                let rows = |line: &str| line.chars().count().div_ceil(80).max(1);
                assert!(text.lines().map(rows).sum::<usize>() < 24, "{text}");
                assert!(text.contains("✓ Consistency     linearizability"), "{text}");
            }
        }
    }

    #[test]
    fn unexercised_invariant_is_not_among_the_passed() {
        let text = text_of(&every_invariant(|at| at > 0), &[]);
        assert!(
            text.contains("– Not exercised   linearizability\n"),
            "{text}"
        );
        assert!(text.contains("✓ Consistency     strict"), "{text}");
        let tally = format!("{} passed, 1 not exercised", Invariant::ALL.len() - 1);
        assert!(text.contains(&tally), "{text}");
    }

    #[test]
    fn unchecked_items_survive_a_merge_and_appear_once() {
        let mut judgement = every_invariant(|_| true);
        let mut other = judgement.invariants[0].clone();
        other.unchecked.push("3 reads (a reason)".to_owned());
        judgement.merge(other.clone());
        judgement.merge_history(other);
        let summary = Summary::without_run(&judgement);
        let details = detailed(Screen::plain(), &summary, &[]).text().to_owned();
        for text in [text_of(&judgement, &[]), details, summary.to_string()] {
            assert_eq!(text.matches("– Not checked").count(), 1, "{text}");
            assert!(
                text.contains("LIN (Linearizability): 3 reads (a reason)"),
                "{text}"
            );
        }
    }

    #[test]
    fn shared_inconclusive_reason_appears_once() {
        let mut judgement = every_invariant(|_| true);
        for one in &mut judgement.invariants[..3] {
            (one.verdict, one.reason) = (Verdict::Inconclusive, "unknown format".to_owned());
        }
        let text = text_of(&judgement, &[]);
        assert_eq!(text.matches("unknown format").count(), 1, "{text}");
        for one in &judgement.invariants[..3] {
            assert!(text.contains(&invariant_label(&one.id)), "{text}");
        }
    }

    #[test]
    fn violated_and_inconclusive_invariants_appear_in_full() {
        let mut judgement = every_invariant(|_| true);
        judgement.verdict = Verdict::Violated;
        for (at, one) in judgement.invariants[..10].iter_mut().enumerate() {
            one.verdict = [Verdict::Violated, Verdict::Inconclusive][at % 2];
            one.reason += &one.id;
        }
        let text = text_of(&judgement, &[]);
        for one in &judgement.invariants[..10] {
            let full = format!("{}: {}", invariant_label(&one.id), one.reason.trim());
            assert!(text.contains(&full), "{text}");
        }
    }
}
