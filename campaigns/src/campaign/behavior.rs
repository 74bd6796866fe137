//! Summarizes the behavior of the store in one trial, as far as it is visible from outside.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use elle_rs::history::FaultStep;
use keyquake_record::RecordedRun;
use keyquake_results::RunDir;

/// The number of words in a template. The rest of a long line is mostly data.
const TEMPLATE_WORDS: usize = 10;
/// The number of consecutive events whose order counts as one behavior.
const SEQUENCE_LENGTH: usize = 3;

/// A set of labels for log line templates, error kinds, file names and short sequences of events.
pub type Behavior = BTreeSet<String>;

/// Returns the behavior that a run recorded. Unreadable files are skipped, because the result only guides the search.
pub fn observe(run_dir: &RunDir) -> Behavior {
    let mut behavior = Behavior::new();
    let mut events = Vec::new();
    for log in fs::read_dir(run_dir.logs()).into_iter().flatten().flatten() {
        let bytes = fs::read(log.path()).unwrap_or_default();
        for line in String::from_utf8_lossy(&bytes).lines() {
            // The reference store announces its seeded bugs, which a real store can't do.
            if line.contains("seeded bug") {
                continue;
            }
            behavior.insert(format!("log {}", template(line)));
            if line.contains("snapshot") {
                events.extend(log_time_ns(line).map(|time| (time, "snapshot".to_owned())));
            }
        }
    }
    add_files(&mut behavior, &run_dir.nodes(), "file ");
    if let Ok(run) = RecordedRun::read_timeline(&run_dir.history()) {
        let _ = run.operations(None, |operation| {
            behavior.extend(
                operation
                    .error
                    .map(|error| format!("error {}", template(&error))),
            );
        });
        for fault in run.timeline.faults.values() {
            let start = fault.time_of(FaultStep::Effective);
            events.extend(start.map(|time| (time, fault.facts.kind.clone())));
        }
        let leaders = run.observations.leaders.iter();
        events.extend(leaders.map(|leader| (leader.since_ns, "election".to_owned())));
    }
    events.sort();
    let mut order = Vec::from_iter(events.into_iter().map(|(_, event)| event));
    order.dedup();
    let sequences = order.windows(SEQUENCE_LENGTH);
    behavior.extend(sequences.map(|events| format!("order {}", events.join(", "))));
    behavior
}

/// Returns the first words of a text, without those that contain a digit.
fn template(text: &str) -> String {
    let words = text.split(|c: char| c.is_whitespace() || "=\",/".contains(c));
    let fixed = words.filter(|word| !word.is_empty() && !word.contains(|c: char| c.is_numeric()));
    Vec::from_iter(fixed.take(TEMPLATE_WORDS)).join(" ")
}

/// Returns the time that keyquake wrote in front of a log line.
fn log_time_ns(line: &str) -> Option<u64> {
    let seconds: f64 = line.split_whitespace().next()?.parse().ok()?;
    Some((seconds * 1e9) as u64)
}

fn add_files(behavior: &mut Behavior, dir: &Path, prefix: &str) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().replace('.', " ");
        let label = format!("{prefix}/{}", template(&name));
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            add_files(behavior, &entry.path(), &label);
        }
        behavior.insert(label);
    }
}
