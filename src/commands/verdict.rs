//! Prints the verdict of a run for `run` and `report`: a short form on a terminal, and the full form elsewhere.

use keyquake_check::JudgedRun;
use keyquake_invariants::Invariant;
use keyquake_judge::{InvariantVerdict, Judgement, Verdict};
use keyquake_results::{
    InvariantLine, RunDir, Summary, invariant_label, invariant_name, shell_quote, symbol,
};
use keyquake_runner::with_causes;
use keyquake_terminal::lines::beginning;
use keyquake_terminal::screen::{Screen, Tone, TonedText, from_here};

use crate::cli::results_root;
use crate::exit::Done;

/// The maximum number of findings that the short form prints. The same limit applies to the reasons why invariants are
/// inconclusive.
const SHOWN: usize = 3;
/// The maximum number of characters of an explanation in the short form.
const TEXT: usize = 230;

/// The invariants that a scenario's summary lists individually, each with the text to print if it holds.
const MAIN_CHECKS: [(Invariant, &str); 10] = [
    (Invariant::Lin, "registers are linearizable"),
    (Invariant::Sser, "transactions are strictly serializable"),
    (Invariant::Dur, "no acknowledged write was lost"),
    (
        Invariant::Avail,
        "the cluster recovered from each fault in time",
    ),
    (
        Invariant::RolHalt,
        "a node that could not apply a key change halted",
    ),
    (
        Invariant::RolRecover,
        "the halted node caught up after its upgrade",
    ),
    (Invariant::Conv, "all replicas match"),
    (
        Invariant::EncPlain,
        "no value written after encryption was enabled is on disk in plaintext",
    ),
    (Invariant::EncNonce, "no nonce was reused"),
    (
        Invariant::EncOpen,
        "every envelope decrypts with the key that it names",
    ),
];

/// The level of detail on a terminal.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    Short,
    /// The short form, with a line for each of the [`MAIN_CHECKS`] that holds.
    Checks,
    Details,
}

/// Prints warnings about certificates and files that could not be written to the run directory.
pub fn print_notes(run: &JudgedRun) {
    for text in &run.uncertified {
        eprintln!("{text}");
    }
    for error in &run.unwritten {
        eprintln!("warning: {}", with_causes(error));
    }
}

/// Prints the verdict as text. A terminal gets the short form unless `with_details` is set.
pub fn print(run: &JudgedRun, with_details: bool) {
    print_as(
        run,
        if with_details {
            Form::Details
        } else {
            Form::Short
        },
    );
}

/// Like the short form of [`print`], but also describes the main checks.
pub fn print_with_checks(run: &JudgedRun) {
    print_as(run, Form::Checks);
}

/// Prints one line per invariant, including its name, and then the overall verdict.
pub fn print_check_result(check_result: &Judgement) {
    let mut text = String::new();
    for invariant in &check_result.invariants {
        let line = InvariantVerdict {
            id: invariant.id.clone(),
            verdict: invariant.verdict,
            reason: with_name(&invariant.id, &invariant.reason),
            findings: Vec::new(),
            exercised: None,
        };
        text += &format!("{line}\n");
    }
    println!("{text}{}", check_result.verdict);
}

/// Prefixes the reason for a verdict with the short name of its invariant.
fn with_name(id: &str, reason: &str) -> String {
    invariant_name(id).map_or_else(|| reason.to_owned(), |name| format!("({name}) {reason}"))
}

fn print_as(run: &JudgedRun, form: Form) {
    let with_details = form == Form::Details;
    match (&run.summary, Screen::of_output()) {
        (None, _) => print_check_result(&run.judgement),
        (Some(summary), None) => print!("{summary}"),
        (Some(summary), Some(mut screen)) => {
            headline(&mut screen, summary, with_details);
            match form {
                Form::Short => few_lines(&mut screen, summary, &[]),
                Form::Checks => few_lines(&mut screen, summary, &MAIN_CHECKS),
                Form::Details => details(&mut screen, summary),
            }
            screen.blank();
            if let Some(page) = &summary.report {
                screen.unwrapped(2, "report ", &from_here(&page.display().to_string()));
            }
            if !with_details {
                let command = format!("keyquake report {} --details", name_of(&run.folder));
                screen.unwrapped(2, "details", &command);
            }
            screen.unwrapped(2, "repeat ", &from_here(&summary.command));
            screen.print();
        }
    }
}

/// Returns the ID of a run, or its path if it is not in the default results directory.
fn name_of(run: &RunDir) -> String {
    let usual = results_root().join(run.id());
    if usual.canonicalize().ok() == run.path().canonicalize().ok() {
        run.id().to_owned()
    } else {
        shell_quote(run.path().as_os_str())
    }
}

pub fn done(run: &JudgedRun) -> Done {
    if run.is_stored {
        Done::Stored(run.judgement.verdict)
    } else {
        Done::Judged(run.judgement.verdict)
    }
}

fn headline(screen: &mut Screen, summary: &Summary, with_details: bool) {
    let verdict = summary.verdict.as_str().to_uppercase();
    let verdict = TonedText::new(verdict, Tone::Verdict(summary.verdict));
    let outcomes = if with_details {
        format!(" ({})", summary.outcomes)
    } else {
        String::new()
    };
    let text = format!("{}{outcomes}, {}", summary.operations, summary.about);
    screen.hanging(0, &[verdict], text);
    if let Some(why) = &summary.ended_early {
        screen.hanging(0, &["stopped early".into()], why.as_str());
    }
}

/// Prints the findings, and then the invariants grouped by verdict. Each valid invariant in `described` gets its own
/// line.
fn few_lines(screen: &mut Screen, summary: &Summary, described: &[(Invariant, &str)]) {
    causes(screen, summary, SHOWN, TEXT);
    screen.blank();
    for verdict in [Verdict::Violated, Verdict::Inconclusive, Verdict::Valid] {
        let of_verdict = |line: &&InvariantLine| line.verdict == verdict;
        let lines: Vec<&InvariantLine> = summary.invariants.iter().filter(of_verdict).collect();
        // Only inconclusive invariants need their reason here, because the findings above already explain the violated
        // ones.
        let (detailed, named) = match verdict {
            Verdict::Inconclusive => lines.split_at(lines.len().min(SHOWN)),
            _ => (&[][..], &lines[..]),
        };
        for line in detailed {
            let reason = beginning(&line.reason, TEXT);
            screen.hanging(
                2,
                &[mark(verdict)],
                format!("{}: {reason}", invariant_label(&line.id)),
            );
        }
        let mut ids: Vec<&str> = named.iter().map(|line| line.id.as_str()).collect();
        for (id, meaning) in described {
            if verdict == Verdict::Valid && ids.contains(&id.as_str()) {
                ids.retain(|other| other != id);
                screen.hanging(2, &[mark(verdict)], format!("{id}: {meaning}"));
            }
        }
        if !ids.is_empty() {
            let labels: Vec<String> = ids.into_iter().map(invariant_label).collect();
            screen.hanging(2, &[mark(verdict)], labels.join(", "));
        }
    }
}

/// Prints the detailed summary, which has the same content as redirected output.
fn details(screen: &mut Screen, summary: &Summary) {
    causes(screen, summary, usize::MAX, usize::MAX);
    screen.blank();
    for line in &summary.invariants {
        let id = TonedText::new(format!("{:<13}", line.id), Tone::Bold);
        screen.hanging(
            2,
            &[mark(line.verdict), id],
            with_name(&line.id, &line.reason),
        );
        for finding in &line.findings {
            screen.hanging(6, &["-".into()], finding.as_str());
        }
        if line.hidden > 0 {
            let text = format!("{} more in the report", line.hidden);
            screen.hanging(6, &["-".into()], text);
        }
    }
}

fn causes(screen: &mut Screen, summary: &Summary, most: usize, length: usize) {
    for (number, lines) in summary.causes.iter().take(most).enumerate() {
        screen.blank();
        let number = format!("{}.", number + 1);
        for (at, line) in lines.iter().enumerate() {
            let label = if at == 0 { &number } else { "  " };
            let text = beginning(line, length);
            screen.hanging(2, &[label.into()], text);
        }
    }
    if let Some(hidden @ 1..) = summary.causes.len().checked_sub(most) {
        screen.blank();
        screen.hanging(2, &[], format!("and {hidden} more in the report"));
    }
}

fn mark(verdict: Verdict) -> TonedText {
    let text = format!("{} {:<12}", symbol(verdict), verdict.as_str());
    TonedText::new(text, Tone::Verdict(verdict))
}
