//! The trials under way, on standard error: in a terminal one line that is rewritten, in a log a line with the time of
//! day for each event, and one for each minute without any.

use std::fmt::Display;
use std::io::{self, IsTerminal};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use jiff::ZonedDateTime;
use keyquake_results::counted;
use keyquake_runner::Observer;
use keyquake_terminal::{self as terminal, visible};

/// How often the line of a terminal is rewritten.
const EVERY: Duration = Duration::from_secs(1);
/// When a log names the first trials.
const FIRST: Duration = Duration::from_secs(2);
/// A log names the trials under way after so much time without a line.
const SILENT: Duration = Duration::from_secs(60);
/// A trial that is judged for longer than this does not keep others waiting.
const LONG: Duration = Duration::from_secs(20);

/// The trials of one command while it runs.
pub struct TrialProgress(Arc<Mutex<Shown>>);

struct Shown {
    /// `None` where standard error is no terminal.
    bar: Option<ProgressBar>,
    began: Instant,
    running: Vec<Arc<RunningTrial>>,
    /// The results so far, in a few words.
    results: String,
    /// When a log got its last line.
    told: Instant,
    silence: Duration,
    is_over: bool,
}

/// A trial under way.
pub struct RunningTrial {
    name: String,
    began: Instant,
    judged_since: OnceLock<Instant>,
}

impl Observer for RunningTrial {
    fn judging(&self) {
        self.judged_since.get_or_init(Instant::now);
    }
}

/// Prints a line without the time of day.
pub fn note(text: impl Display) {
    eprintln!("{text}");
}

/// Prints a problem that does not stop the command.
pub fn warn(text: impl Display) {
    eprintln!("warning: {text}");
}

/// Prints a line with the time of day.
pub fn say(text: impl Display) {
    eprintln!("{} {text}", clock());
}

/// Prints a line with the time of day, but not in a terminal.
pub fn log(text: impl Display) {
    if !io::stderr().is_terminal() {
        say(text);
    }
}

fn clock() -> String {
    ZonedDateTime::now().strftime("%H:%M:%S").to_string()
}

impl Default for TrialProgress {
    /// Shows nothing before [`TrialProgress::start`].
    fn default() -> TrialProgress {
        TrialProgress(Arc::new(Mutex::new(Shown {
            bar: None,
            began: Instant::now(),
            running: Vec::new(),
            results: String::new(),
            told: Instant::now(),
            silence: FIRST,
            is_over: false,
        })))
    }
}

impl TrialProgress {
    /// Starts a thread that shows the trials.
    pub fn start(&self) {
        let bar = terminal::bar(ProgressBar::new_spinner(), "{wide_msg}");
        terminal::set_last_line(bar.clone());
        let mut shown = self.shown();
        (shown.bar, shown.began) = (bar, Instant::now());
        drop(shown);
        let shown = self.0.clone();
        thread::spawn(move || {
            while lock(&shown).show() {
                thread::sleep(EVERY);
            }
        });
    }

    /// Adds a trial, which has to be the observer of its run.
    pub fn begin(&self, name: String) -> Arc<RunningTrial> {
        let trial = Arc::new(RunningTrial {
            name,
            began: Instant::now(),
            judged_since: OnceLock::new(),
        });
        self.shown().running.push(trial.clone());
        trial
    }

    pub fn end(&self, trial: &Arc<RunningTrial>) {
        let mut shown = self.shown();
        shown.running.retain(|one| !Arc::ptr_eq(one, trial));
    }

    /// Takes the results so far. A log had a line for the trial that brought them.
    pub fn set_results(&self, results: String) {
        let mut shown = self.shown();
        (shown.results, shown.told) = (results, Instant::now());
    }

    /// The number of trials that are judged for long.
    pub fn long_judgements(&self) -> usize {
        let shown = self.shown();
        let judged = shown.running.iter();
        let judged = judged.filter_map(|trial| trial.judged_since.get());
        judged.filter(|since| since.elapsed() >= LONG).count()
    }

    fn shown(&self) -> MutexGuard<'_, Shown> {
        lock(&self.0)
    }
}

impl Drop for TrialProgress {
    fn drop(&mut self) {
        let mut shown = self.shown();
        shown.is_over = true;
        terminal::set_last_line(None);
        if let Some(bar) = shown.bar.take() {
            bar.finish_and_clear();
        }
    }
}

impl Shown {
    /// False when all is over.
    fn show(&mut self) -> bool {
        if self.is_over {
            return false;
        }
        match &self.bar {
            // Programs that build a store write here between trials.
            Some(bar) if self.running.is_empty() => bar.set_message(""),
            Some(bar) => {
                let passed = passed(self.began);
                let line = format!("{} ({passed})  {}", clock(), self.line());
                bar.set_message(visible(&line).into_owned());
            }
            None if self.running.is_empty() || self.told.elapsed() < self.silence => {}
            None => {
                say(self.line());
                (self.told, self.silence) = (Instant::now(), SILENT);
            }
        }
        true
    }

    /// `3 done; 2 trials under way: kill, pause (0:31), plan.toml (0:50, judged for 0:04)`
    fn line(&self) -> String {
        let running = self.running.iter().map(|trial| {
            let judged = trial.judged_since.get();
            let judged = judged.map_or(String::new(), |since| {
                format!(", judged for {}", passed(*since))
            });
            format!("{} ({}{judged})", trial.name, passed(trial.began))
        });
        let running: Vec<String> = running.collect();
        let results = match self.results.as_str() {
            "" => String::new(),
            results => format!("{results}; "),
        };
        let count = counted(running.len() as u64, "trial");
        format!("{results}{count} under way: {}", running.join(", "))
    }
}

/// The time since then as `0:31` or `1:02:03`.
fn passed(since: Instant) -> String {
    minutes(since.elapsed())
}

/// A time as `0:31` or `1:02:03`.
pub fn minutes(time: Duration) -> String {
    let seconds = time.as_secs();
    let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    match hours {
        0 => format!("{minutes}:{seconds:02}"),
        _ => format!("{hours}:{minutes:02}:{seconds:02}"),
    }
}

fn lock(shown: &Mutex<Shown>) -> MutexGuard<'_, Shown> {
    shown.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_names_each_trial_with_its_time() {
        let progress = TrialProgress::default();
        let one = progress.begin("kill, pause".to_owned());
        let two = progress.begin("plan.toml".to_owned());
        two.judging();
        let line = |progress: &TrialProgress| progress.shown().line();
        let expected = "2 trials under way: kill, pause (0:00), plan.toml (0:00, judged for 0:00)";
        assert_eq!(line(&progress), expected);
        assert_eq!(progress.long_judgements(), 0);
        progress.end(&one);
        progress.set_results("1 done".to_owned());
        let expected = "1 done; 1 trial under way: plan.toml (0:00, judged for 0:00)";
        assert_eq!(line(&progress), expected);
        assert_eq!(minutes(Duration::from_secs(3723)), "1:02:03");
    }
}
