//! REV: revisions never decrease, each belongs to one write, and all nodes agree on them.
//!
//! The input is the revision log. The clients of all workloads write to it if the store reports revisions. It also
//! contains watch events, which [`watches`] checks.

mod changes;
mod order;
mod stopped_watches;
#[cfg(test)]
mod tests;
mod violations;
mod watches;

use std::fs::File;
use std::io::{self, BufRead, BufReader};

use keyquake_invariants::Invariant;
use keyquake_record::{
    InvariantVerdict, REVISION_LOG, RecordedRun, RequestKind, RevisionEntry, RevisionLine,
    RevisionResponse, WatchMessage, counted,
};

use self::changes::Changes;
use self::order::Order;
use self::stopped_watches::StoppedWatches;
use self::violations::{Origin, Violations};
use self::watches::Watches;
use crate::context::CheckContext;
use crate::expectations::{Expectations, Promises};
use crate::former_leader::FormerLeaders;
use crate::run::inconclusive;

/// Checks the revision log of a run. Returns no verdict if the run has none.
pub(crate) fn check(
    run: &RecordedRun,
    context: &CheckContext<'_>,
    expectations: &Expectations,
) -> Vec<InvariantVerdict> {
    if run.path.as_os_str().is_empty() {
        return Vec::new();
    }
    match File::open(run.path.with_file_name(REVISION_LOG)) {
        Ok(file) => check_log(BufReader::new(file), context, expectations),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => vec![inconclusive(Invariant::Rev, unreadable(&error))],
    }
}

fn unreadable(error: &io::Error) -> String {
    format!("Failed to read {REVISION_LOG}: {error}; restore it from a copy of the run")
}

fn check_log(
    log: impl BufRead,
    context: &CheckContext<'_>,
    expectations: &Expectations,
) -> Vec<InvariantVerdict> {
    let mut check = RevisionCheck {
        former_leaders: &context.former_leaders,
        promises: expectations.promises,
        stopped: StoppedWatches::new(context),
        order: Order::default(),
        changes: Changes::default(),
        watches: Watches::default(),
        found: Violations::default(),
        writes: 0,
        reads: 0,
    };
    let read = check.read(log).map_err(|error| unreadable(&error));
    let watches = check
        .watches
        .verdict(&check.changes, check.stopped, read.clone());
    let checked = read.and_then(|()| match check.writes {
        0 => Err("No write was acknowledged with a revision".to_owned()),
        writes => Ok(format!(
            "Revisions are ordered and consistent: {}, {}",
            counted(writes, "write"),
            counted(check.reads, "read")
        )),
    });
    let mut verdicts = vec![
        check
            .found
            .verdict(Invariant::Rev, checked)
            .exercised_by(check.writes + check.reads),
    ];
    if expectations.promises.has_stale_followers {
        verdicts[0]
            .unchecked
            .push("the order of reads (followers may serve stale ones)".to_owned());
    }
    verdicts.extend(watches);
    verdicts
}

struct RevisionCheck<'a> {
    former_leaders: &'a FormerLeaders,
    promises: Promises,
    stopped: StoppedWatches<'a>,
    order: Order,
    changes: Changes,
    watches: Watches,
    found: Violations,
    writes: u64,
    reads: u64,
}

impl RevisionCheck<'_> {
    fn read(&mut self, mut log: impl BufRead) -> io::Result<()> {
        let (mut text, mut line) = (String::new(), 0);
        loop {
            text.clear();
            log.read_line(&mut text)?;
            // The last line is incomplete if keyquake was killed.
            if !text.ends_with('\n') {
                return Ok(());
            }
            line += 1;
            let parsed = RevisionLine::parse(&text)?;
            let origin = Origin {
                line,
                node: parsed.node,
                time_ns: parsed.time_ns,
            };
            self.stopped.line(&parsed, line);
            match parsed.entry {
                RevisionEntry::Attempt(changes) => {
                    for change in changes {
                        self.changes.attempt(change);
                    }
                }
                RevisionEntry::Response(response) => self.response(&response, origin),
                RevisionEntry::Watch { id, message } => {
                    if let WatchMessage::Events(events) = &message {
                        for event in events {
                            let (changes, found) = (&mut self.changes, &mut self.found);
                            changes.observe(("", event.revision), &event.change, origin, found);
                        }
                    }
                    self.watches.add(id, origin, message);
                }
            }
        }
    }

    fn response(&mut self, response: &RevisionResponse, origin: Origin) {
        let is_latest = match response.kind {
            RequestKind::Write => true,
            // If followers may be stale, treat every read as possibly stale. Leader changes are recorded with a delay,
            // so it is unknown which reads the leader served.
            RequestKind::Read => {
                let is_register = self.promises.register_stream == Some(&response.stream);
                !self.promises.has_stale_followers
                    && !self.former_leaders.may_serve(
                        is_register,
                        Some(origin.node),
                        origin.time_ns,
                    )
            }
            RequestKind::PastRead => false,
        };
        let found = &mut self.found;
        if is_latest {
            self.order.check(response, origin, found);
        }
        self.order.add(response, origin);
        let stream = response.stream.as_str();
        if response.kind != RequestKind::Write {
            self.reads += 1;
        } else if let Some(revision) = response.revision {
            self.writes += 1;
            (self.changes).acknowledge((stream, revision), &response.written, origin, found);
        }
        for read in &response.read {
            (self.changes).observe((stream, read.revision), &read.change, origin, found);
        }
    }
}
