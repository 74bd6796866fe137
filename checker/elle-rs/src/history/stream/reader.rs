//! Opens histories of any format.

use std::fs::File;
use std::io::{self, BufReader, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use super::case;
use super::completions::{CompletionCounter, Completions};
use super::conventions::Conventions;
use super::edn_events::EdnEvents;
use super::entry::{Entry, Fields, Kind, Unlisted};
use super::error::{ReadError, Torn};
use super::error_results::{Access, ErrorResults};
use super::format::{Format, first_byte, format_of};
use super::json_events::JsonEvents;
use super::lines::Lines;
use super::loaded::{Loaded, Replay};
use super::names::is_metadata_field;
use super::origin::{BufferedInput, LineCounter, Origin};
use super::packed::{self, DETECTION_BYTES, Input};
use super::preloaded::Preloaded;
use super::run_events;
use super::spelling::Spelling;
use super::token::Symbols;
use super::watch::{TextSummary, Watch};
use super::window::{SyntaxError, Window};
use crate::history::decompressed::Decompressed;
use crate::history::file;

enum Source {
    Edn(EdnEvents<Input>),
    Json(JsonEvents<Input>),
    Lines(Box<Lines<Input>>),
    Own(Box<file::Reader<Input>>),
    Replay(Replay),
}

/// Reads a history one entry at a time. It stops after the first error.
pub struct Reader {
    source: Source,
    path: PathBuf,
    symbols: Symbols,
    fields: Fields,
    place: u64,
    next_position: u64,
    torn: Option<Torn>,
    ended: bool,
    watch: Watch,
    completions: CompletionCounter,
    /// The information needed to reopen the input, or `None` if the history is replayed from memory.
    origin: Option<Arc<Origin>>,
    /// How numbers, strings and keywords are normalized, if at all.
    spelling: Option<Spelling>,
    conventions: Option<Conventions>,
    error_results: ErrorResults,
    preloaded: Option<Preloaded>,
    /// The positions of the entries with `:final? true`, in ascending order.
    finals: Vec<u64>,
}

impl Reader {
    /// Opens a file. The compression is detected automatically, and so is the format if none is given.
    pub fn open(path: &Path, format: Option<Format>) -> Result<Reader, ReadError> {
        let io = |source| ReadError::Io {
            path: path.to_owned(),
            source,
        };
        let input = File::open(path).map_err(io)?;
        if input.metadata().map_err(io)?.is_file() {
            return Reader::new(input, None, path, format);
        }
        // A pipe can be read only once.
        Reader::from_read(input, path, format)
    }

    /// Reads a history from any reader. `path` is used only in error messages.
    pub fn from_read(
        input: impl Read + Send + 'static,
        path: &Path,
        format: Option<Format>,
    ) -> Result<Reader, ReadError> {
        Reader::from_buffered(BufferedInput::new(input), path, format)
    }

    fn from_buffered(
        buffered: BufferedInput,
        path: &Path,
        format: Option<Format>,
    ) -> Result<Reader, ReadError> {
        Reader::new(buffered.clone(), Some(buffered), path, format)
    }

    pub(super) fn reopen(origin: &Origin) -> Result<Reader, ReadError> {
        let reader = match &origin.buffered {
            Some(buffered) => Reader::from_buffered(buffered.clone(), &origin.path, origin.format),
            None => Reader::open(&origin.path, origin.format),
        }?;
        Ok(if origin.compares_as_text {
            reader.compare_as_text()
        } else {
            reader
        })
    }

    /// Treats values as equal if they differ only in whether they are a number, a string or a keyword, such as `19`
    /// and `"19"`, or `:red` and `"red"`. Some clients write one form and read back another. Call this before reading
    /// the first entry.
    pub fn compare_as_text(mut self) -> Reader {
        self.spelling = Some(Spelling::Numbers);
        if let Some(origin) = &self.origin {
            self.origin = Some(Arc::new(origin.as_text()));
        }
        self
    }

    /// If values are compared as text, normalizes them to strings rather than numbers. This is for objects that support
    /// appending text.
    pub(crate) fn of_texts(mut self) -> Reader {
        self.spelling = self.spelling.map(|_| Spelling::Texts);
        self
    }

    /// Makes the reader move error descriptions out of `:value`, and treat the response `false` as a rejected request.
    /// `is_set` is true if the object is a set, where `false` means that the added element was already present.
    pub(crate) fn with_conventions(mut self, is_set: bool) -> Reader {
        self.conventions = Some(Conventions::new(is_set));
        self
    }

    /// Makes the reader treat errors such as `:key-does-not-exist` and `:empty` as results of the named model.
    pub(crate) fn with_error_results(mut self, model: &str) -> Reader {
        self.error_results.access = Access::of(model);
        self
    }

    /// Extends [`Reader::with_error_results`] to errors that are only possibly results.
    pub(super) fn with_uncertain_errors(mut self) -> Reader {
        self.error_results.includes_uncertain = true;
        self
    }

    /// Sets the value that the registers of transactions hold before the test, in EDN or JSON.
    pub(crate) fn with_initial(mut self, initial: Option<&str>) -> Reader {
        self.preloaded = initial.and_then(|initial| Preloaded::new(initial, &mut self.symbols));
        self
    }

    /// Returns a handle that reports how many lines of a text history were read and skipped.
    pub fn line_counter(&self) -> LineCounter {
        LineCounter(self.origin())
    }

    /// Returns the summary of a text history, once its last entry has been read.
    pub(crate) fn text(&self) -> Option<TextSummary> {
        self.watch.text
    }

    /// Returns whether an entry that has already been read has `:final? true`.
    pub(crate) fn is_final(&self, position: u64) -> bool {
        self.finals.binary_search(&position).is_ok()
    }

    pub(crate) fn compares_as_text(&self) -> bool {
        self.spelling.is_some()
    }

    fn new(
        input: impl Read + Send + 'static,
        buffered: Option<BufferedInput>,
        path: &Path,
        format: Option<Format>,
    ) -> Result<Reader, ReadError> {
        let io = |source| ReadError::Io {
            path: path.to_owned(),
            source,
        };
        let mut input: Input = Box::new(Decompressed::new(input).map_err(io)?);
        let mut start = Vec::with_capacity(DETECTION_BYTES as usize);
        let read_result = input.by_ref().take(DETECTION_BYTES).read_to_end(&mut start);
        match read_result {
            Ok(length) if (length as u64) < DETECTION_BYTES => input = Box::new(io::empty()),
            Ok(_) => {}
            // The compressed file is truncated. Keep the part that was decompressed.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                input = Box::new(Failing(Some(error)));
            }
            Err(error) => return Err(io(error)),
        }
        packed::reject_archive(&start).map_err(io)?;
        let is_own = start.starts_with(&file::MAGIC);
        if !is_own && format != Some(Format::Keyquake) {
            input = packed::as_utf8(&mut start, input).map_err(io)?;
            packed::reject_wide_text(&start).map_err(io)?;
        }
        let origin = Origin {
            path: path.to_owned(),
            format,
            buffered,
            watch: Arc::default(),
            completions: OnceLock::new(),
            compares_as_text: false,
            is_own,
        };
        let (format, otherwise) = match format {
            // Porcupine's key-value histories consist of EDN maps, unlike its logs.
            Some(Format::Porcupine) if first_byte(&start) == Some(b'{') => (Format::Edn, None),
            Some(format) => (format, None),
            None if is_own => (Format::Keyquake, None),
            None => format_of(&start),
        };
        let source = match format {
            Format::Edn => Source::Edn(EdnEvents::new(Window::new(start, input))),
            Format::Json => Source::Json(JsonEvents::new(Window::new(start, input))),
            Format::Porcupine => {
                Source::Lines(Box::new(Lines::new(Window::new(start, input), otherwise)))
            }
            Format::Keyquake => {
                let input: Input = Box::new(Cursor::new(start).chain(BufReader::new(input)));
                Source::Own(Box::new(file::Reader::from_read(input, path)?))
            }
        };
        Ok(Reader::over(source, path, Some(Arc::new(origin))))
    }

    fn over(source: Source, path: &Path, origin: Option<Arc<Origin>>) -> Reader {
        Reader {
            source,
            path: path.to_owned(),
            symbols: Symbols::default(),
            fields: Fields::default(),
            place: 0,
            next_position: 0,
            torn: None,
            ended: false,
            watch: Watch::default(),
            completions: CompletionCounter::default(),
            origin,
            spelling: None,
            conventions: None,
            error_results: ErrorResults::default(),
            preloaded: None,
            finals: Vec::new(),
        }
    }

    /// Replays a history from memory. Entries are numbered in replay order.
    pub(super) fn replay(replay: Replay) -> Reader {
        let symbols = replay.loaded.symbols.clone();
        let path = replay.loaded.path.clone();
        Reader {
            symbols,
            ..Reader::over(Source::Replay(replay), &path, None)
        }
    }

    pub(super) fn origin(&self) -> Option<Arc<Origin>> {
        self.origin.clone()
    }

    pub(super) fn watch(&self) -> Watch {
        self.watch
    }

    pub(super) fn completions(&self) -> Completions {
        self.completions.summary(&self.symbols)
    }

    pub(super) fn load(mut self) -> Result<Loaded, ReadError> {
        let mut loaded = Loaded::default();
        while self.advance()? {
            loaded.add(&self.fields, self.entry()?.client());
        }
        loaded.symbols = self.symbols;
        loaded.torn = self.torn;
        loaded.text = self.watch.text;
        loaded.path = self.path;
        Ok(loaded)
    }

    /// Returns the next entry, or `None` at the end of the history.
    pub fn next_entry(&mut self) -> Result<Option<Entry<'_>>, ReadError> {
        if self.advance()? {
            Ok(Some(self.entry()?))
        } else {
            Ok(None)
        }
    }

    /// Returns a description of the truncation if the history is truncated. This is known only after the last entry has
    /// been read.
    pub fn torn(&self) -> Option<&Torn> {
        self.torn.as_ref()
    }

    /// Returns the table of all symbols read so far.
    pub fn symbols(&self) -> &Symbols {
        &self.symbols
    }

    /// Returns the symbol table, for use after the last entry.
    pub fn into_symbols(self) -> Symbols {
        self.symbols
    }

    /// Reads the next entry. Returns `false` at the end of the history.
    pub(super) fn advance(&mut self) -> Result<bool, ReadError> {
        if self.ended {
            return Ok(false);
        }
        let read = match &mut self.source {
            Source::Edn(events) => events.event(&mut self.symbols, &mut self.fields),
            Source::Json(events) => events.event(&mut self.symbols, &mut self.fields),
            Source::Lines(lines) => lines.event(&mut self.symbols, &mut self.fields),
            Source::Own(_) => return self.advance_own(),
            Source::Replay(replay) => Ok(replay.event(&mut self.fields)),
        };
        self.place = self.next_position;
        self.next_position += 1;
        self.watch.entries = self.place as i64;
        match read {
            Ok(true) => {
                case::normalize(&mut self.fields, &mut self.symbols);
                self.watch.note(&self.fields, &self.symbols);
                self.fields.note_unlisted();
                if self.fields.is_final {
                    self.finals.push(self.place);
                }
                if self.fields.kind == Some(Kind::Fail) {
                    self.watch.has_uncertain_error |=
                        self.error_results.apply(&mut self.fields, &self.symbols);
                }
                if let Some(conventions) = &mut self.conventions {
                    conventions.apply(&mut self.fields, &mut self.symbols);
                }
                self.completions.count(&self.fields, &self.symbols);
                if let Some(spelling) = self.spelling {
                    spelling.change(&mut self.fields, &mut self.symbols);
                }
                if let Some(preloaded) = &self.preloaded
                    && let Err(reason) = preloaded.apply(&mut self.fields)
                {
                    self.ended = true;
                    return Err(self.error_here(reason.to_owned()));
                }
                Ok(true)
            }
            Ok(false) => self.end(None),
            Err(syntax_error) => self.end(Some(syntax_error)),
        }
    }

    #[inline(always)]
    pub(super) fn entry(&self) -> Result<Entry<'_>, ReadError> {
        self.fields
            .entry(self.place, &self.symbols)
            .map_err(|syntax_error| self.form_error(self.fields.line, syntax_error))
    }

    /// Returns the quoted names of the unknown fields that have had a non-empty value, or `None` if there are none.
    pub(crate) fn unlisted(&self) -> Option<String> {
        self.fields_that(|_| true)
    }

    pub(crate) fn unlisted_in_responses(&self) -> Option<String> {
        self.fields_that(|field| field.in_response && !field.in_invocation)
    }

    fn fields_that(&self, predicate: impl Fn(&Unlisted) -> bool) -> Option<String> {
        let fields = self.fields.unlisted.iter().filter(|field| predicate(field));
        let names: Vec<String> = fields
            .map(|field| self.symbols.spelling(field.name))
            .filter(|name| !is_metadata_field(name))
            .map(|name| format!("\"{name}\""))
            .collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// Returns the error for overlapping operations in a history without processes, or `None` if the current entry
    /// has a process.
    pub(crate) fn without_processes(&self) -> Option<String> {
        if self.fields.process.is_some() {
            return None;
        }
        let fields = self.unlisted().map_or(String::new(), |names| {
            format!("; if one of the fields {names} identifies the client, rename it to :process")
        });
        Some(format!(
            "the operation has no :process; all such operations are attributed to a single client, which can run \
             only one at a time{fields}"
        ))
    }

    pub(super) fn error_here(&self, reason: String) -> ReadError {
        self.error_at(self.fields.line, reason)
    }

    pub(super) fn error_at(&self, line: u64, reason: String) -> ReadError {
        self.form_error(line, SyntaxError::Bad(reason))
    }

    #[cold]
    fn form_error(&self, line: u64, syntax_error: SyntaxError) -> ReadError {
        let reason = match syntax_error {
            SyntaxError::Bad(reason) => reason,
            SyntaxError::Ends | SyntaxError::NoLineEnd => {
                "unexpected end of input inside a value".to_owned()
            }
        };
        ReadError::Form {
            path: self.path.clone(),
            line,
            reason,
        }
    }

    fn advance_own(&mut self) -> Result<bool, ReadError> {
        let Source::Own(reader) = &mut self.source else {
            return Ok(false);
        };
        for event in reader.by_ref() {
            let event = event?;
            if run_events::event(&event, &mut self.symbols, &mut self.fields) {
                self.place = event.index();
                self.watch.note(&self.fields, &self.symbols);
                self.completions.count(&self.fields, &self.symbols);
                return Ok(true);
            }
        }
        self.ended = true;
        self.keep_watch();
        let Source::Own(reader) = &self.source else {
            return Ok(false);
        };
        self.torn = reader.torn().map(|torn| Torn {
            reason: match torn.bytes {
                0 => format!("the compressed history is truncated after {} bytes", torn.offset),
                bytes => format!(
                    "the history is truncated: its last {bytes} bytes, starting at byte {}, are not a complete \
                     chunk",
                    torn.offset
                ),
            },
        });
        Ok(false)
    }

    /// Records whether the entries were in order and how the operations completed, for use after this reader is gone.
    fn keep_watch(&self) {
        if let Some(origin) = &self.origin {
            // If another reader has already recorded this, it reached the same result.
            let _ = origin.watch.set(self.watch);
            origin.completions.get_or_init(|| self.completions());
        }
    }

    fn end(&mut self, syntax_error: Option<SyntaxError>) -> Result<bool, ReadError> {
        self.ended = true;
        let window = match &mut self.source {
            Source::Edn(events) => &mut events.edn.window,
            Source::Json(events) => &mut events.json.window,
            Source::Lines(lines) => &mut lines.window,
            // The reader for this format detects truncation itself.
            Source::Own(_) => return Ok(false),
            Source::Replay(replay) => {
                self.torn = replay.loaded.torn.clone();
                self.watch.text = replay.loaded.text;
                return Ok(false);
            }
        };
        let (failure, line) = (window.take_failure(), window.line());
        if let Some(SyntaxError::Bad(_)) = syntax_error {
            return Err(self.form_error(line, syntax_error.unwrap_or(SyntaxError::Ends)));
        }
        if let Source::Lines(lines) = &mut self.source {
            let summary = lines.finish();
            self.watch.text = Some(summary.map_err(|(line, reason)| self.error_at(line, reason))?);
        }
        self.keep_watch();
        let reason = match failure {
            Some(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                format!("the file is truncated after line {line}: {error}")
            }
            Some(source) => {
                return Err(ReadError::Io {
                    path: self.path.clone(),
                    source,
                });
            }
            None if matches!(syntax_error, Some(SyntaxError::NoLineEnd)) => format!(
                "the last line ({line}) has no trailing newline, so its value may be truncated; if it is complete, \
                 add a newline and check again"
            ),
            None if syntax_error.is_some() => {
                format!(
                    "the history is truncated in the middle of a value on line {line} (a torn write)"
                )
            }
            None => return Ok(false),
        };
        self.torn = Some(Torn { reason });
        Ok(false)
    }
}

/// A reader that returns one error and then end of input.
struct Failing(Option<io::Error>);

impl Read for Failing {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        self.0.take().map_or(Ok(0), Err)
    }
}
