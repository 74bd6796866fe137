//! `keyquake list`: lists the stored runs, newest first.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;
use keyquake_results::{ListedRun, RunInfo, Runs, invariant_label, size};
use keyquake_terminal::screen::{Screen, Tone, TonedText};
use rayon::iter::{IntoParallelRefIterator, ParallelIterator};
use serde::Serialize;

use super::chosen_runs::chosen;
use crate::cli::ListArgs;
use crate::exit::{Done, Failure};

/// A run with its duration and size, as `--json` prints it.
#[derive(Serialize)]
struct MeasuredRun<'a> {
    #[serde(flatten)]
    run: &'a ListedRun,
    /// The time from cluster start to verdict, or `null` for an interrupted run.
    took_s: Option<f64>,
    /// The disk usage of the run.
    bytes: u64,
}

/// Prints one line per run.
pub fn list(args: &ListArgs) -> Result<Done, Failure> {
    let runs = chosen(&args.results, &args.filter)?;
    let store = Runs::at(&args.results.root);
    let measured = |run| MeasuredRun::of(run, &store);
    if args.json {
        let runs: Vec<_> = runs.par_iter().map(measured).collect();
        println!("{}", serde_json::to_string_pretty(&runs)?);
        return Ok(Done::Fine);
    }
    let root = args.results.root.display();
    match args.filter.is_empty() {
        _ if !runs.is_empty() => {}
        true => println!("no runs in {root}; start one with `keyquake run`"),
        false => println!("no run in {root} matches the filters; `keyquake list` shows all runs"),
    }
    match Screen::of_output().filter(|_| !runs.is_empty()) {
        None => runs.iter().for_each(|run| println!("{}", line(run))),
        Some(mut screen) => {
            let heads = ["run", "started", "duration", "size", "verdict", "store"];
            let rows: Vec<_> = runs.par_iter().map(measured).map(|run| run.row()).collect();
            screen.table(0, &heads, &rows);
            legend(&mut screen, &runs);
            screen.print();
        }
    }
    Ok(Done::Fine)
}

/// Prints the names of the violated invariants. The table has only their IDs, to keep it narrow.
fn legend(screen: &mut Screen, runs: &[ListedRun]) {
    let ids: BTreeSet<&String> = runs.iter().flat_map(|run| &run.violated).collect();
    if !ids.is_empty() {
        let labels = Vec::from_iter(ids.into_iter().map(|id| invariant_label(id)));
        screen.blank();
        screen.hanging(0, &["invariants".into()], labels.join(", "));
    }
}

impl MeasuredRun<'_> {
    fn of<'a>(run: &'a ListedRun, store: &Runs) -> MeasuredRun<'a> {
        let phases = run.run.iter().flat_map(|info| &info.phases);
        let took_ms = phases.map(|phase| phase.ms).sum::<u64>();
        MeasuredRun {
            run,
            took_s: (took_ms > 0).then_some(took_ms as f64 / 1e3),
            bytes: store
                .find(&run.id)
                .map_or(0, |run_dir| run_dir.disk_bytes()),
        }
    }

    /// Returns the run's table row, for a terminal.
    fn row(&self) -> Vec<TonedText> {
        let info = self.run.run.as_ref();
        let started = info.map_or(String::new(), |info| ago(info.started));
        let took = self.took_s.map(Duration::from_secs_f64);
        let tone = self.run.verdict.map_or(Tone::Faint, Tone::Verdict);
        vec![
            self.run.id.as_str().into(),
            started.into(),
            took.map_or("–".to_owned(), minutes).into(),
            size(self.bytes).into(),
            TonedText::new(verdict(self.run), tone),
            format!("{}{}", store(info), remarks(self.run)).into(),
        ]
    }
}

fn line(run: &ListedRun) -> String {
    let (verdict, store) = (verdict(run), store(run.run.as_ref()));
    format!("{}  {verdict:<14}  {store}{}", run.id, remarks(run))
}

fn verdict(run: &ListedRun) -> String {
    match (run.verdict, run.violated.as_slice()) {
        (None, _) => "no verdict".to_owned(),
        (Some(verdict), []) => verdict.to_string(),
        (Some(verdict), violated) => format!("{verdict}: {}", violated.join(", ")),
    }
}

fn store(info: Option<&RunInfo>) -> String {
    info.map_or_else(String::new, |info| {
        let bugs = info.seeded_bugs().map(|bugs| format!(", {bugs}"));
        format!("{}{}", info.store_label(), bugs.unwrap_or_default())
    })
}

fn remarks(run: &ListedRun) -> String {
    let data = if run.has_data { "" } else { "  (data removed)" };
    let error = run
        .trouble
        .as_ref()
        .map_or_else(String::new, |error| format!("  ({error})"));
    format!("{data}{error}")
}

/// Formats the age of a timestamp: `5m ago`, `3d ago`.
fn ago(timestamp: Timestamp) -> String {
    let minutes = (Timestamp::now() - timestamp).as_secs().max(0) / 60;
    match minutes {
        0 => "just now".to_owned(),
        1..60 => format!("{minutes}m ago"),
        60..2880 => format!("{}h ago", minutes / 60),
        _ => format!("{}d ago", minutes / 1440),
    }
}

/// Formats a duration in whole seconds: `12s`, `3m 20s`.
fn minutes(time: Duration) -> String {
    let seconds = Duration::from_secs(time.as_secs_f64().round() as u64);
    humantime::format_duration(seconds).to_string()
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;

    use super::*;

    #[test]
    fn formats_sizes_and_times() {
        assert_eq!(size(12_345), "12 kB");
        assert_eq!(size(999_600_000), "1.0 GB");
        assert_eq!(minutes(Duration::from_millis(200_400)), "3m 20s");
        let since = |hours| ago(Timestamp::now() - SignedDuration::from_hours(hours));
        assert_eq!(
            [since(0), since(47), since(49)],
            ["just now", "47h ago", "2d ago"]
        );
    }
}
