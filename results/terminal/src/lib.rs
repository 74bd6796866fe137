//! All of keyquake's output goes through this crate, which tolerates a closed pipe, a closed terminal and a full disk.
//! The crate also escapes control characters, so that text from a store, a file or a file name cannot control the
//! terminal.
//!
//! A crate that imports this one with `#[macro_use]` gets the `print!`, `println!`, `eprint!` and `eprintln!` below.
//! The standard library's macros panic if a write fails, which would abort a run.

use std::borrow::Cow;
use std::fmt::{Arguments, Write as _};
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::sync::{Mutex, OnceLock, PoisonError};

use console::Term;
use indicatif::{ProgressBar, ProgressStyle};
use keyquake_runner::StopToken;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use tokio::signal::unix::{SignalKind, signal};

use crate::lines::wrapped;

/// The first error that occurred while writing to stdout, other than a closed pipe.
static LOST: OnceLock<String> = OnceLock::new();
/// The progress bar at the bottom of stderr, if there is one.
static LAST_LINE: Mutex<Option<ProgressBar>> = Mutex::new(None);

#[macro_export]
macro_rules! print {
    ($($text:tt)*) => { $crate::output(format_args!($($text)*)) };
}

#[macro_export]
macro_rules! println {
    ($($text:tt)*) => { $crate::output(format_args!("{}\n", format_args!($($text)*))) };
}

#[macro_export]
macro_rules! eprint {
    ($($text:tt)*) => { $crate::message(format_args!($($text)*)) };
}

#[macro_export]
macro_rules! eprintln {
    ($($text:tt)*) => { $crate::message(format_args!("{}\n", format_args!($($text)*))) };
}

// Declared after the macros, so that these modules use them too.
pub mod lines;
pub mod screen;

/// Writes to stdout. A write error is recorded for [`lost_output`].
pub fn output(text: Arguments<'_>) {
    remember(write(&mut io::stdout().lock(), text));
}

fn remember(written: io::Result<()>) {
    if let Err(error) = written {
        // A closed pipe is not an error. It means that the reader needs no more output.
        if error.kind() != ErrorKind::BrokenPipe {
            LOST.get_or_init(|| error.to_string());
        }
    }
}

/// Writes text with color codes to stdout. The caller must have escaped untrusted text with [`visible`].
pub fn painted(text: &str) {
    remember(write_raw(&mut io::stdout().lock(), text));
}

/// Writes to stderr, above the progress bar. On a terminal, lines are wrapped to its width. Write errors are ignored,
/// because there is nowhere to report them.
pub fn message(text: Arguments<'_>) {
    let size = Term::stderr().size_checked();
    let text = match size.filter(|_| io::stderr().is_terminal()) {
        Some((_, width)) => {
            let text = text.to_string();
            let lines = text.split('\n').map(|line| {
                if line.starts_with(' ') {
                    // An indented line is already formatted.
                    line.to_owned()
                } else {
                    wrapped(line, usize::from(width)).join("\n")
                }
            });
            lines.collect::<Vec<_>>().join("\n")
        }
        None => text.to_string(),
    };
    let write = || write(&mut io::stderr().lock(), format_args!("{text}"));
    let last_line = LAST_LINE.lock().unwrap_or_else(PoisonError::into_inner);
    let _ = match &*last_line {
        Some(bar) => bar.suspend(write),
        None => write(),
    };
}

/// Registers the progress bar at the bottom of stderr, so that messages are printed above it.
pub fn set_last_line(bar: Option<ProgressBar>) {
    *LAST_LINE.lock().unwrap_or_else(PoisonError::into_inner) = bar;
}

fn write(to: &mut impl Write, text: Arguments<'_>) -> io::Result<()> {
    write_raw(to, &visible(&text.to_string()))
}

fn write_raw(to: &mut impl Write, text: &str) -> io::Result<()> {
    to.write_all(text.as_bytes())?;
    to.flush()
}

/// Applies a template to a progress bar, or returns `None` if stderr is not a terminal.
pub fn bar(bar: ProgressBar, template: &str) -> Option<ProgressBar> {
    io::stderr()
        .is_terminal()
        .then(|| match ProgressStyle::with_template(template) {
            Ok(style) => bar.with_style(style),
            Err(_) => bar,
        })
}

/// Returns the first error that occurred while writing to stdout, other than a closed pipe.
pub fn lost_output() -> Option<&'static str> {
    LOST.get().map(String::as_str)
}

/// Escapes control characters in the form `\u001b`, which preserves the meaning of JSON strings. Newlines and tabs
/// are kept.
pub fn visible(text: &str) -> Cow<'_, str> {
    let orders = |ch: char| ch.is_control() && ch != '\n' && ch != '\t';
    if !may_have_controls(text.as_bytes()) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 16);
    // Windows line endings are harmless, so normalize them instead of escaping them.
    for ch in text.replace("\r\n", "\n").chars() {
        if orders(ch) {
            let _ = write!(shown, "\\u{:04x}", u32::from(ch));
        } else {
            shown.push(ch);
        }
    }
    Cow::Owned(shown)
}

/// Returns false if the text has no control characters other than line ends and tabs. In an unoptimized build, this
/// loop is much faster than an iterator.
fn may_have_controls(mut text: &[u8]) -> bool {
    while let [byte, rest @ ..] = text {
        // In UTF-8, U+0080 to U+009F start with 0xC2.
        if matches!(*byte, ..0x09 | 0x0b..0x20 | 0x7f | 0xc2) {
            return true;
        }
        text = rest;
    }
    false
}

/// Ignores SIGHUP and SIGXFSZ, so that a closed terminal or a file size limit causes a write error that can be
/// reported. Child processes do not inherit this behavior.
pub fn ignore_write_signals() -> nix::Result<()> {
    extern "C" fn ignore(_: nix::libc::c_int) {}
    // Use an empty handler, because SIG_IGN would be inherited across `exec`.
    let action = SigAction::new(
        SigHandler::Handler(ignore),
        SaFlags::SA_RESTART,
        SigSet::empty(),
    );
    for signal in [Signal::SIGHUP, Signal::SIGXFSZ] {
        // SAFETY: the handler does nothing.
        unsafe { sigaction(signal, &action) }?;
    }
    Ok(())
}

/// Returns a token that is triggered by the first Ctrl-C or SIGTERM. `consequence` is printed at that point to tell the
/// user what happens next. Spawns a thread to wait for the signals.
pub fn stop_token(consequence: &'static str) -> anyhow::Result<StopToken> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let context = runtime.enter();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    drop(context);
    let token = StopToken::default();
    let stop = token.clone();
    std::thread::spawn(move || {
        let reason = runtime.block_on(async {
            tokio::select! {
                _ = interrupt.recv() => "Ctrl-C",
                _ = terminate.recv() => "SIGTERM",
            }
        });
        eprintln!("{reason}: {consequence}");
        stop.stop(reason);
    });
    Ok(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_only_control_characters() {
        for (text, shown) in [
            ("plain, ünicode\tand\nlines", "plain, ünicode\tand\nlines"),
            ("\u{1b}[2Jgone", "\\u001b[2Jgone"),
            ("\u{9b}31m \u{7f}", "\\u009b31m \\u007f"),
            ("90 %\rdone\r\n", "90 %\\u000ddone\n"),
        ] {
            assert_eq!(visible(text), shown);
        }
    }

    #[test]
    fn escaping_preserves_json() {
        let text = "a \u{9d}0;title\u{7}";
        let json = serde_json::to_string(text).expect("JSON");
        let read: String =
            serde_json::from_str(&visible(&json)).expect("the escaped text is valid JSON");
        assert_eq!(read, text);
    }
}
