//! What a process of a shard leaves in the share: one object, written again after each trial. A shard that runs again
//! has another one.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use jiff::Timestamp;
use keyquake::with_causes;
use keyquake_trials::{JobShard, stable_hash};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::clock;
use crate::share::archive::RunPart;
use crate::share::kind::JobKind;
use crate::share::place::SharedPlace;

const FORMAT: u32 = 1;

/// The work of a shard, and its results.
pub trait PlannedWork: Clone + Serialize + DeserializeOwned {
    const KIND: JobKind;

    /// The whole job. Shards with different ones don't belong together.
    fn outline(&self) -> &impl Serialize;

    /// The ids of its runs.
    fn runs(&self) -> impl Iterator<Item = &str>;
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PlannedSession<W> {
    pub format: u32,
    /// Differs from session to session; the ids of its runs end with it.
    pub mark: String,
    #[serde(flatten)]
    pub part: JobShard,
    pub began: Timestamp,
    /// When it wrote this.
    pub seen: Timestamp,
    /// Whether it ran to its end.
    pub is_done: bool,
    #[serde(flatten)]
    pub work: W,
}

impl<W: PlannedWork> PlannedSession<W> {
    /// A session that begins at this moment.
    pub fn begin(part: JobShard, mark: &str, work: W) -> PlannedSession<W> {
        let now = clock::timestamp();
        PlannedSession {
            format: FORMAT,
            mark: mark.to_owned(),
            part,
            began: now,
            seen: now,
            is_done: false,
            work,
        }
    }

    /// The folder of a job's objects in a share.
    fn folder(job: &str) -> String {
        format!("{}/{job}/", W::KIND.folder())
    }

    /// The name of its object.
    pub fn object(&self) -> String {
        let folder = Self::folder(&self.part.job);
        let began = self.began.strftime("%Y%m%dT%H%M%SZ");
        let number = self.part.shard.number();
        format!("{folder}{number:04}-{began}-{}.json", self.mark)
    }

    /// The name of the object with a part of a run.
    pub fn run_object(&self, part: RunPart, run: &str) -> String {
        Self::folder(&self.part.job) + &part.object(run)
    }

    /// Whether both are about the same trials, in as many shards.
    pub fn fits(&self, other: &PlannedSession<W>) -> bool {
        let job = |session: &PlannedSession<W>| {
            let outline = serde_json::to_vec(session.work.outline()).unwrap_or_default();
            (session.part.shard.total(), stable_hash(&outline))
        };
        self.part.job == other.part.job && job(self) == job(other)
    }

    /// All jobs of this kind in a share, the latest last.
    pub fn jobs(place: &SharedPlace) -> anyhow::Result<Vec<String>> {
        let mut latest: BTreeMap<String, String> = BTreeMap::new();
        for object in place.list(W::KIND.folder())? {
            // As `object` names it.
            let parts: Vec<&str> = object.name.split('/').collect();
            let &[_, job, file] = parts.as_slice() else {
                continue;
            };
            if let Some(began) = file.split('-').nth(1) {
                let known = latest.entry(job.to_owned()).or_default();
                *known = began.to_owned().max(std::mem::take(known));
            }
        }
        let mut jobs: Vec<(String, String)> =
            latest.into_iter().map(|(job, at)| (at, job)).collect();
        jobs.sort();
        Ok(jobs.into_iter().map(|(_, job)| job).collect())
    }

    /// The sessions of a job, the oldest first; and the objects that can't be read, with the reason.
    pub fn read_job(
        place: &SharedPlace,
        job: &str,
    ) -> anyhow::Result<(Vec<PlannedSession<W>>, Vec<String>)> {
        let objects = place.list(&Self::folder(job))?;
        let objects = objects.into_iter().map(|object| object.name);
        let names: Vec<String> = objects.filter(|name| name.ends_with(".json")).collect();
        let (mut sessions, mut damaged) = (Vec::new(), Vec::new());
        for (name, content) in names.iter().zip(place.get_all(&names)) {
            match content.and_then(|bytes| Self::read(&bytes)) {
                Ok(session) => sessions.push(session),
                Err(error) => damaged.push(format!("{name}: {}", with_causes(&error))),
            }
        }
        sessions.sort_by_key(|session| (session.began, session.mark.clone()));
        Ok((sessions, damaged))
    }

    fn read(bytes: &[u8]) -> anyhow::Result<PlannedSession<W>> {
        let session: PlannedSession<W> = serde_json::from_slice(bytes).context("it is damaged")?;
        ensure!(
            session.format <= FORMAT,
            "it has format {}, this keyquake knows up to {FORMAT}",
            session.format
        );
        // A run's id is the name of its folder.
        ensure!(
            !session.work.runs().any(|id| id.contains('/')),
            "it is damaged"
        );
        Ok(session)
    }
}
