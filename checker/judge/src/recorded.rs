//! A recorded history, in memory or in a file, that can be read several times.

use std::convert::Infallible;
use std::path::Path;

use elle_rs::history::file::{ReadError, Reader, TornTail};
use elle_rs::history::{Event, Op};

use crate::last_attempts::reopened;

pub(crate) trait Recorded {
    type Error;

    /// Passes all events to `take` as they were recorded. Returns the partial record at the end, if there is one.
    fn each(&self, take: impl FnMut(&Event)) -> Result<Option<TornTail>, Self::Error>;

    /// Returns all events if they are in memory.
    fn in_memory(&self) -> Option<&[Event]> {
        None
    }

    /// Returns the events of the selected operations, plus all non-operation events. Failures that may have taken
    /// effect are reclassified as indeterminate.
    fn select(&self, mut is_wanted: impl FnMut(&Op) -> bool) -> Result<Vec<Event>, Self::Error> {
        let mut events = Vec::new();
        self.each(|event| {
            let event = reopened(event);
            let is_excluded = matches!(&*event, Event::Op(op) if !is_wanted(op));
            events.extend((!is_excluded).then(|| event.into_owned()));
        })?;
        Ok(events)
    }
}

pub(crate) struct InMemory<'a> {
    pub events: &'a [Event],
    pub torn: Option<TornTail>,
}

impl Recorded for InMemory<'_> {
    type Error = Infallible;

    fn each(&self, take: impl FnMut(&Event)) -> Result<Option<TornTail>, Infallible> {
        self.events.iter().for_each(take);
        Ok(self.torn)
    }

    fn in_memory(&self) -> Option<&[Event]> {
        Some(self.events)
    }
}

impl Recorded for Path {
    type Error = ReadError;

    fn each(&self, mut take: impl FnMut(&Event)) -> Result<Option<TornTail>, ReadError> {
        let mut reader = Reader::open(self)?;
        for event in reader.by_ref() {
            take(&event?);
        }
        Ok(reader.torn().copied())
    }
}
