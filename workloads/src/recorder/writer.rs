//! The thread that writes a history.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::PoisonError;
use std::time::Duration;

use elle_rs::history::file::Writer;
use keyquake_record::{facts_line, facts_path};

use super::objects::ObjectFiles;
use super::{Entry, RecordError, Shared, lock};

/// The flush interval. An event reaches the kernel within this interval plus one write, which is well under the
/// recorder's guarantee of 100 ms.
const FLUSH_EVERY: Duration = Duration::from_millis(50);

/// Writes until the recorder is closed or the disk fails. Returns the size of the file.
pub(super) fn run(shared: &Shared, file: File, path: Option<PathBuf>) -> io::Result<u64> {
    let report = ReportAtEnd {
        shared,
        done: false,
    };
    let result = write_all(shared, file, path);
    report.finish(&result);
    result
}

fn write_all(shared: &Shared, file: File, path: Option<PathBuf>) -> io::Result<u64> {
    let mut objects = ObjectFiles::of_run(path.as_ref().map(|path| path.with_file_name("")));
    let mut facts_file = path
        .map(|path| File::create(facts_path(&path)))
        .transpose()?;
    let mut writer = Writer::new(file)?;
    let mut taken = Vec::new();
    loop {
        let closed = {
            let queue = lock(&shared.queue);
            let (mut queue, _) = shared
                .work
                .wait_timeout_while(queue, FLUSH_EVERY, |queue| {
                    !queue.closed && queue.waiting.len() < super::WAITING_MAX / 2
                })
                .unwrap_or_else(PoisonError::into_inner);
            // Swap the two buffers to reuse their allocations.
            std::mem::swap(&mut taken, &mut queue.waiting);
            queue.closed
        };
        shared.has_capacity.notify_all();
        if !taken.is_empty() {
            for entry in taken.drain(..) {
                match entry {
                    Entry::Event(event) => writer.append(&event)?,
                    Entry::WithFacts(entry) => {
                        let (event, facts) = *entry;
                        let missing =
                            || io::Error::other("this history has no file for event details");
                        // Write an event's details (facts) before the event, without buffering, so that no recorded
                        // event lacks them if the run is killed.
                        let file = facts_file.as_mut().ok_or_else(missing)?;
                        file.write_all(facts_line(event.index(), facts)?.as_bytes())?;
                        writer.append(&event)?;
                    }
                    Entry::Object(entry) => objects.append(&entry)?,
                    Entry::Revision(line) => objects.append_revision(&line)?,
                }
            }
            writer.flush()?;
            objects.flush()?;
        }
        if closed {
            objects.finish()?;
            facts_file.as_ref().map(File::sync_all).transpose()?;
            let file = writer.finish()?;
            file.sync_all()?;
            return Ok(file.metadata()?.len());
        }
    }
}

/// A guard that reports a writer error or panic, so that no caller waits for the writer forever.
struct ReportAtEnd<'a> {
    shared: &'a Shared,
    done: bool,
}

impl ReportAtEnd<'_> {
    fn finish(mut self, result: &io::Result<u64>) {
        self.done = true;
        if let Err(error) = result {
            self.report(error.to_string());
        }
    }

    fn report(&self, reason: String) {
        tracing::error!("failed to write the history: {reason}");
        lock(&self.shared.queue).failed = Some(reason.clone());
        self.shared.has_capacity.notify_all();
        self.shared
            .failure
            .send_replace(Some(RecordError::Write(reason)));
    }
}

impl Drop for ReportAtEnd<'_> {
    fn drop(&mut self) {
        if !self.done {
            self.report("the history writer thread panicked".to_owned());
        }
    }
}
