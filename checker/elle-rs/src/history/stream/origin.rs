//! Support for reopening the input of a history.

use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use super::completions::Completions;
use super::format::Format;
use super::watch::{LineCounts, Watch};

pub(crate) struct Origin {
    pub(super) path: PathBuf,
    pub(super) format: Option<Format>,
    /// The buffered bytes of an input that is not a regular file. `None` for a file, which is simply reopened.
    pub(super) buffered: Option<BufferedInput>,
    /// Whether the entries are in index and time order. Set by the first reader that reaches the end of the history.
    pub(super) watch: Arc<OnceLock<Watch>>,
    /// How the operations completed. Set at the end of the history.
    pub(super) completions: OnceLock<Completions>,
    pub(super) compares_as_text: bool,
    /// Whether the file is in keyquake's own format.
    pub(super) is_own: bool,
}

impl Origin {
    pub(super) fn as_text(&self) -> Origin {
        Origin {
            path: self.path.clone(),
            format: self.format,
            buffered: self.buffered.clone(),
            watch: Arc::clone(&self.watch),
            completions: OnceLock::new(),
            compares_as_text: true,
            is_own: self.is_own,
        }
    }
}

/// Provides the line counts of a history after a checker has consumed its [`Reader`](super::Reader).
pub struct LineCounter(pub(super) Option<Arc<Origin>>);

impl LineCounter {
    /// Returns the counts, or `None` if the history is not in a text format or was not read to its end.
    pub fn counts(&self) -> Option<LineCounts> {
        Some(self.0.as_ref()?.watch.get()?.text?.counts)
    }
}

/// An input that can be opened only once, such as a pipe, with all bytes read from it so far.
#[derive(Clone)]
pub(super) struct BufferedInput {
    input: Arc<Mutex<Input>>,
    /// The position of this reader in the bytes.
    at: usize,
}

struct Input {
    rest: Box<dyn Read + Send>,
    bytes: Vec<u8>,
    /// The error that terminated the input. It is returned to every reader.
    failure: Option<(io::ErrorKind, String)>,
}

impl BufferedInput {
    pub fn new(input: impl Read + Send + 'static) -> BufferedInput {
        BufferedInput {
            input: Arc::new(Mutex::new(Input {
                rest: Box::new(input),
                bytes: Vec::new(),
                failure: None,
            })),
            at: 0,
        }
    }
}

impl Read for BufferedInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut input = self.input.lock().unwrap_or_else(PoisonError::into_inner);
        let input = &mut *input;
        let mut got = (&input.bytes[self.at..]).read(buffer)?;
        if got == 0 {
            if let Some((kind, reason)) = &input.failure {
                return Err(io::Error::new(*kind, reason.clone()));
            }
            got = match input.rest.read(buffer) {
                Err(error) if error.kind() != io::ErrorKind::Interrupted => {
                    input.failure = Some((error.kind(), error.to_string()));
                    return Err(error);
                }
                read => read?,
            };
            input.bytes.extend_from_slice(&buffer[..got]);
        }
        self.at += got;
        Ok(got)
    }
}
