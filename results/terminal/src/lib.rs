//! Everything that the program prints goes through here: it outlives a reader that has gone, a
//! closed terminal and a full disk, and nothing that a store, a file or a name holds can give
//! orders to the terminal.
//!
//! A crate that imports this one with `#[macro_use]` gets the `print!`, `println!`, `eprint!` and `eprintln!` below. Those
//! of the standard library panic if a write fails, which would abort a run.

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

/// The error by which some of the standard output was lost.
static LOST: OnceLock<String> = OnceLock::new();
/// The line that is rewritten at the end of standard error.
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

/// Writes to standard output. What can't be written is remembered for [`lost_output`].
pub fn output(text: Arguments<'_>) {
    remember(write(&mut io::stdout().lock(), text));
}

fn remember(written: io::Result<()>) {
    if let Err(error) = written {
        // A closed pipe is no error: its reader has read enough.
        if error.kind() != ErrorKind::BrokenPipe {
            LOST.get_or_init(|| error.to_string());
        }
    }
}

/// Writes a text with colours to standard output. Its maker has made foreign texts [`visible`].
pub fn painted(text: &str) {
    remember(write_as_it_is(&mut io::stdout().lock(), text));
}

/// Writes to standard error, above the line that is rewritten there, and on a terminal in lines that fit its width. A
/// failure can't be reported anywhere.
pub fn message(text: Arguments<'_>) {
    let size = Term::stderr().size_checked();
    let text = match size.filter(|_| io::stderr().is_terminal()) {
        Some((_, width)) => {
            let text = text.to_string();
            let lines = text.split('\n').map(|line| match line.starts_with(' ') {
                // Set in by hand.
                true => line.to_owned(),
                false => wrapped(line, usize::from(width)).join("\n"),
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

/// Takes the line that is rewritten at the end of standard error, so that messages don't tear it.
pub fn set_last_line(bar: Option<ProgressBar>) {
    *LAST_LINE.lock().unwrap_or_else(PoisonError::into_inner) = bar;
}

fn write(to: &mut impl Write, text: Arguments<'_>) -> io::Result<()> {
    write_as_it_is(to, &visible(&text.to_string()))
}

fn write_as_it_is(to: &mut impl Write, text: &str) -> io::Result<()> {
    to.write_all(text.as_bytes())?;
    to.flush()
}

/// Shows a bar in this form on standard error; `None` where that is no terminal.
pub fn bar(bar: ProgressBar, template: &str) -> Option<ProgressBar> {
    io::stderr()
        .is_terminal()
        .then(|| match ProgressStyle::with_template(template) {
            Ok(style) => bar.with_style(style),
            Err(_) => bar,
        })
}

/// The error by which some of the standard output was lost.
pub fn lost_output() -> Option<&'static str> {
    LOST.get().map(String::as_str)
}

/// Shows control characters as `\u001b`, which JSON reads as the same text. Line ends and tabs stay.
pub fn visible(text: &str) -> Cow<'_, str> {
    let orders = |letter: char| letter.is_control() && letter != '\n' && letter != '\t';
    if !may_have_controls(text.as_bytes()) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 16);
    // Line ends of Windows are harmless.
    for letter in text.replace("\r\n", "\n").chars() {
        if orders(letter) {
            let _ = write!(shown, "\\u{:04x}", u32::from(letter));
        } else {
            shown.push(letter);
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

/// Ignores the signals for a closed terminal and for a file at its size limit: the write fails, and that is reported.
/// Programs that are started don't inherit this.
pub fn outlive_terminal() -> nix::Result<()> {
    extern "C" fn go_on(_: nix::libc::c_int) {}
    // A handler is not inherited by other programs, and SIG_IGN is.
    let action = SigAction::new(
        SigHandler::Handler(go_on),
        SaFlags::SA_RESTART,
        SigSet::empty(),
    );
    for signal in [Signal::SIGHUP, Signal::SIGXFSZ] {
        // SAFETY: the handler does nothing.
        unsafe { sigaction(signal, &action) }?;
    }
    Ok(())
}

/// A token that the first Ctrl-C or SIGTERM stops; then the user reads what comes of it. Starts a thread.
pub fn stop_token(what_comes: &'static str) -> anyhow::Result<StopToken> {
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
        eprintln!("{reason}: {what_comes}");
        stop.stop(reason);
    });
    Ok(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_order_reaches_the_terminal_and_all_else_does() {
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
    fn json_keeps_its_meaning() {
        let text = "a \u{9d}0;title\u{7}";
        let json = serde_json::to_string(text).expect("JSON");
        let read: String = serde_json::from_str(&visible(&json)).expect("it is JSON still");
        assert_eq!(read, text);
    }
}
