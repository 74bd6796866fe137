//! Displays the running trials on stderr. On a terminal, a single line is updated in place. Otherwise, a timestamped
//! line is printed for each event, and after every minute without an event.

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

/// How often the status line on a terminal is redrawn.
const EVERY: Duration = Duration::from_secs(1);
/// The delay before the first status line when stderr is not a terminal.
const FIRST: Duration = Duration::from_secs(2);
/// When stderr is not a terminal, a status line is printed after this long without output.
const SILENT: Duration = Duration::from_secs(60);
/// If checking a trial takes longer than this, another trial may start in its place.
const LONG: Duration = Duration::from_secs(20);

/// The progress display for the trials of one command.
pub struct TrialProgress(Arc<Mutex<Shown>>);

struct Shown {
    /// `None` if stderr is not a terminal.
    bar: Option<ProgressBar>,
    started: Instant,
    running: Vec<Arc<RunningTrial>>,
    /// A short summary of the results so far.
    results: String,
    /// When the last line was written to the log.
    last_logged: Instant,
    silence: Duration,
    is_over: bool,
}

/// A running trial.
pub struct RunningTrial {
    name: String,
    started: Instant,
    checking_since: OnceLock<Instant>,
}

impl Observer for RunningTrial {
    fn shows_progress(&self) -> bool {
        false
    }

    fn judging(&self) {
        self.checking_since.get_or_init(Instant::now);
    }
}

/// Prints a line without a timestamp.
pub fn note(text: impl Display) {
    eprintln!("{text}");
}

/// Prints a warning about a problem that does not stop the command.
pub fn warn(text: impl Display) {
    eprintln!("warning: {text}");
}

/// Prints a line with a timestamp.
pub fn print_timestamped(text: impl Display) {
    eprintln!("{} {text}", clock());
}

/// Prints a line with a timestamp, unless stderr is a terminal.
pub fn log(text: impl Display) {
    if !io::stderr().is_terminal() {
        print_timestamped(text);
    }
}

fn clock() -> String {
    ZonedDateTime::now().strftime("%H:%M:%S").to_string()
}

impl Default for TrialProgress {
    /// Returns a display that prints nothing until [`TrialProgress::start`] is called.
    fn default() -> TrialProgress {
        TrialProgress(Arc::new(Mutex::new(Shown {
            bar: None,
            started: Instant::now(),
            running: Vec::new(),
            results: String::new(),
            last_logged: Instant::now(),
            silence: FIRST,
            is_over: false,
        })))
    }
}

impl TrialProgress {
    /// Starts the thread that displays the trials.
    pub fn start(&self) {
        let bar = terminal::bar(ProgressBar::new_spinner(), "{wide_msg}");
        terminal::set_last_line(bar.clone());
        let mut shown = self.shown();
        (shown.bar, shown.started) = (bar, Instant::now());
        drop(shown);
        let shown = self.0.clone();
        thread::spawn(move || {
            while lock(&shown).show() {
                thread::sleep(EVERY);
            }
        });
    }

    /// Adds a trial. The caller must install the returned value as the observer of the run.
    pub fn add_trial(&self, name: String) -> Arc<RunningTrial> {
        let trial = Arc::new(RunningTrial {
            name,
            started: Instant::now(),
            checking_since: OnceLock::new(),
        });
        self.shown().running.push(trial.clone());
        trial
    }

    pub fn end(&self, trial: &Arc<RunningTrial>) {
        let mut shown = self.shown();
        shown.running.retain(|one| !Arc::ptr_eq(one, trial));
    }

    /// Updates the summary of results. This also postpones the next periodic status line, because the finished trial
    /// was just logged.
    pub fn set_results(&self, results: String) {
        let mut shown = self.shown();
        (shown.results, shown.last_logged) = (results, Instant::now());
    }

    /// Returns the number of trials whose checker has been running for longer than `LONG`.
    pub fn long_checks(&self) -> usize {
        let shown = self.shown();
        let checking = shown
            .running
            .iter()
            .filter_map(|trial| trial.checking_since.get());
        checking.filter(|since| since.elapsed() >= LONG).count()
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
    /// Updates the display. Returns false once the command has finished.
    fn show(&mut self) -> bool {
        if self.is_over {
            return false;
        }
        match &self.bar {
            // Clear the status line while no trial is running, because a build command may write to the terminal
            // between trials.
            Some(bar) if self.running.is_empty() => bar.set_message(""),
            Some(bar) => {
                let passed = passed(self.started);
                let line = format!("{} ({passed})  {}", clock(), self.line());
                bar.set_message(visible(&line).into_owned());
            }
            None if self.running.is_empty() || self.last_logged.elapsed() < self.silence => {}
            None => {
                print_timestamped(self.line());
                (self.last_logged, self.silence) = (Instant::now(), SILENT);
            }
        }
        true
    }

    /// Returns a line such as `3 done; 2 trials running: kill, pause (0:31), plan.toml (0:50, checking for 0:04)`.
    fn line(&self) -> String {
        let running = self.running.iter().map(|trial| {
            let checking_since = trial.checking_since.get().map_or(String::new(), |since| {
                format!(", checking for {}", passed(*since))
            });
            format!("{} ({}{checking_since})", trial.name, passed(trial.started))
        });
        let running: Vec<String> = running.collect();
        let results = match self.results.as_str() {
            "" => String::new(),
            results => format!("{results}; "),
        };
        let count = counted(running.len() as u64, "trial");
        format!("{results}{count} running: {}", running.join(", "))
    }
}

/// Formats the time elapsed since an instant as `0:31` or `1:02:03`.
fn passed(since: Instant) -> String {
    minutes(since.elapsed())
}

/// Formats a duration as `0:31` or `1:02:03`.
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
    fn status_line_lists_each_trial_with_its_duration() {
        let progress = TrialProgress::default();
        let one = progress.add_trial("kill, pause".to_owned());
        let two = progress.add_trial("plan.toml".to_owned());
        two.judging();
        let line = |progress: &TrialProgress| progress.shown().line();
        let expected = "2 trials running: kill, pause (0:00), plan.toml (0:00, checking for 0:00)";
        assert_eq!(line(&progress), expected);
        assert_eq!(progress.long_checks(), 0);
        progress.end(&one);
        progress.set_results("1 done".to_owned());
        let expected = "1 done; 1 trial running: plan.toml (0:00, checking for 0:00)";
        assert_eq!(line(&progress), expected);
        assert_eq!(minutes(Duration::from_secs(3723)), "1:02:03");
    }
}
