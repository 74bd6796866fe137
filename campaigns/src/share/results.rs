//! Reads the sessions and trial records that shards have uploaded.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::bail;
use keyquake_runner::with_causes;
use keyquake_trials::{JobShard, Segment, TrialRecord};
use rayon::prelude::*;

use super::kind::JobKind;
use super::session::{ShardSession, ShardWork, is_segment};
use super::store::ShareStore;

/// The number of segments to read per batch. Batching avoids holding all the full records in memory.
const BATCH: usize = 8;

/// The content of a share. Only campaigns store trial records outside their sessions.
pub struct SharedResults<W> {
    /// The sessions, oldest first.
    pub sessions: Vec<ShardSession<W>>,
    /// The job and shard of each trial, keyed by ID so that a record that was uploaded twice counts once.
    pub trials: BTreeMap<String, Option<JobShard>>,
    /// The IDs of the trials whose run directory is in the share.
    pub stored: BTreeSet<String>,
    /// The number of records of each session, keyed by the session's prefix.
    pub records: BTreeMap<String, usize>,
    /// The objects that could not be read or parsed.
    pub damaged: Vec<DamagedObject>,
}

pub struct DamagedObject {
    pub name: String,
    pub why: String,
    /// Whether the name follows keyquake's naming scheme for objects. If it does, the damage means that results were
    /// lost.
    pub is_ours: bool,
}

impl DamagedObject {
    /// Returns the job that the object belongs to.
    pub fn job(&self) -> Option<&str> {
        self.name.split('/').nth(1)
    }
}

impl fmt::Display for DamagedObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name, self.why)
    }
}

enum Content<W> {
    Session(Box<ShardSession<W>>),
    Segment(Segment),
}

impl<W> Default for SharedResults<W> {
    fn default() -> Self {
        SharedResults {
            sessions: Vec::new(),
            trials: BTreeMap::new(),
            stored: BTreeSet::new(),
            records: BTreeMap::new(),
            damaged: Vec::new(),
        }
    }
}

impl<W: ShardWork> SharedResults<W> {
    /// Reads one job, or all jobs of this kind if `job` is `None`. `each` is called with each batch of trial records.
    pub fn read(
        share_store: &ShareStore,
        job: Option<&str>,
        each: impl FnMut(Vec<TrialRecord>),
    ) -> anyhow::Result<Self> {
        let prefix = [W::KIND.folder()].into_iter().chain(job);
        let objects = share_store.list(&Vec::from_iter(prefix).join("/"))?;
        let mut names: Vec<String> = objects.into_iter().map(|object| object.name).collect();
        // Skip the run archives that gates store next to their sessions.
        names.retain(|name| W::KIND == JobKind::Campaign || is_session::<W>(name));
        let mut results = Self::default();
        results.read_objects(share_store, names, each);
        Ok(results)
    }

    /// Adds the content of these objects.
    pub fn read_objects(
        &mut self,
        share_store: &ShareStore,
        names: Vec<String>,
        mut each: impl FnMut(Vec<TrialRecord>),
    ) {
        let (segments, others): (Vec<_>, Vec<_>) =
            names.into_iter().partition(|name| is_segment(name));
        for names in [&others[..]].into_iter().chain(segments.chunks(BATCH)) {
            let contents = share_store.get_all(names);
            let read = names.par_iter().zip(contents).map(|(name, content)| {
                let content = content.and_then(|bytes| read_object(name, &bytes));
                (name, content)
            });
            for (name, content) in read.collect::<Vec<_>>() {
                self.add(name, content, &mut each);
            }
        }
        self.sessions
            .sort_by_key(|session| (session.began, session.mark.clone()));
    }

    fn add(
        &mut self,
        name: &str,
        content: anyhow::Result<Content<W>>,
        each: &mut impl FnMut(Vec<TrialRecord>),
    ) {
        match content {
            Ok(Content::Session(session)) => self.sessions.push(*session),
            Ok(Content::Segment(segment)) => {
                let dir = name.rsplit_once('/').map_or("", |(dir, _)| dir);
                let records = self.records.entry(dir.to_owned()).or_default();
                *records += segment.trials.len();
                self.stored.extend(segment.stored);
                self.trials.extend(
                    segment
                        .trials
                        .iter()
                        .map(|trial| (trial.id.clone(), trial.note.part.clone())),
                );
                each(segment.trials);
            }
            Err(error) => self.damaged.push(DamagedObject {
                why: with_causes(&error),
                is_ours: is_session::<W>(name) || is_segment(name),
                name: name.to_owned(),
            }),
        }
    }
}

fn is_session<W: ShardWork>(name: &str) -> bool {
    name.ends_with(W::KIND.session_suffix())
}

fn read_object<W: ShardWork>(name: &str, bytes: &[u8]) -> anyhow::Result<Content<W>> {
    Ok(match name {
        name if is_session::<W>(name) => Content::Session(Box::new(ShardSession::read(bytes)?)),
        name if is_segment(name) => Content::Segment(Segment::read(bytes)?),
        _ => bail!("not a keyquake object"),
    })
}
