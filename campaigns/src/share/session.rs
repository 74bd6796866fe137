//! A session is the status that one process of a shard uploads to the shared results location. Rerunning the shard
//! starts a new session.

use anyhow::{Context, ensure};
use jiff::{SignedDuration, Timestamp};
use keyquake_findings::stable_hash;
use keyquake_trials::{JobShard, clock};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::archive::RunPart;
use super::kind::JobKind;

const FORMAT: u32 = 1;
/// A running process uploads its status at least this often, to show that it is alive.
pub const HEARTBEAT: SignedDuration = SignedDuration::from_secs(60);
/// A session without a heartbeat for this long is considered dead.
const HEARTBEAT_TIMEOUT: SignedDuration = SignedDuration::from_secs(5 * 60);

/// The part of a session that is specific to campaigns, gates or replays.
pub trait ShardWork: Clone + Send + Serialize + DeserializeOwned + 'static {
    const KIND: JobKind;

    /// Returns the definition of the job. Sessions whose definitions differ cannot be merged.
    fn outline(&self) -> &impl Serialize {
        &()
    }

    /// Returns the IDs of the runs whose results are stored in the session itself.
    fn runs(&self) -> impl Iterator<Item = &str> {
        std::iter::empty()
    }

    /// Converts a session that an earlier version has stored.
    fn upgrade(_stored: &mut serde_json::Value) -> serde_json::Result<()> {
        Ok(())
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShardSession<W> {
    pub format: u32,
    /// A random suffix that is appended to the session's run IDs to make them unique across hosts.
    pub mark: String,
    #[serde(flatten)]
    pub part: JobShard,
    pub began: Timestamp,
    /// The time of the last upload.
    pub seen: Timestamp,
    /// Whether the shard finished its trials and uploaded all results.
    #[serde(default)]
    pub is_done: bool,
    #[serde(flatten)]
    pub work: W,
}

impl<W: ShardWork> ShardSession<W> {
    /// Returns a session that starts at the current time.
    pub fn new(part: JobShard, work: W) -> Self {
        let now = clock::timestamp();
        ShardSession {
            format: FORMAT,
            mark: format!("{:05x}", rand::random::<u32>() >> 12),
            part,
            began: now,
            seen: now,
            is_done: false,
            work,
        }
    }

    /// Returns the common prefix of the session's object names.
    pub fn prefix(&self) -> String {
        let JobShard { job, shard } = &self.part;
        let (kind, number) = (W::KIND.folder(), shard.number());
        let started = self.began.strftime("%Y%m%dT%H%M%SZ");
        format!("{kind}/{job}/{number:04}-{started}-{}", self.mark)
    }

    /// Returns the name of the object that stores the session.
    pub fn object(&self) -> String {
        self.prefix() + W::KIND.session_suffix()
    }

    /// Returns the name of the session's nth segment, which is an object that holds trial records.
    pub fn segment(&self, number: usize) -> String {
        format!("{}/trials-{number:04}.json.zst", self.prefix())
    }

    /// Returns the name of the object that stores a part of a run.
    pub fn run_object(&self, part: RunPart, run: &str) -> String {
        match W::KIND {
            // Campaign runs are not stored per job, because all campaigns in a share have a common set of findings and
            // a common storage limit.
            JobKind::Campaign => part.object(run),
            kind => format!("{}/{}/{}", kind.folder(), self.part.job, part.object(run)),
        }
    }

    /// Returns whether both sessions belong to the same job, define the same trials, and use the same number of shards.
    pub fn is_compatible(&self, other: &Self) -> bool {
        let definition = |session: &Self| {
            let outline = serde_json::to_vec(session.work.outline()).unwrap_or_default();
            (session.part.shard.total(), stable_hash(&outline))
        };
        self.part.job == other.part.job && definition(self) == definition(other)
    }

    /// Returns whether the session may still be running.
    pub fn is_alive(&self, now: Timestamp) -> bool {
        !self.is_done && now.duration_since(self.seen) < HEARTBEAT_TIMEOUT
    }

    pub fn read(bytes: &[u8]) -> anyhow::Result<Self> {
        let parse = || {
            let mut stored = serde_json::from_slice(bytes)?;
            W::upgrade(&mut stored)?;
            serde_json::from_value::<Self>(stored)
        };
        let session = parse().context("the shard's status record is corrupt")?;
        ensure!(
            session.format <= FORMAT,
            "unsupported format {} (this version of keyquake supports up to {FORMAT})",
            session.format
        );
        // Run IDs are used as local directory names, so they must not contain slashes.
        ensure!(
            !session.work.runs().any(|id| id.contains('/')),
            "the shard's status record is corrupt"
        );
        Ok(session)
    }
}

/// Returns whether an object name denotes trial records.
pub fn is_segment(object: &str) -> bool {
    let name = object.rsplit('/').next().unwrap_or_default();
    name.starts_with("trials-") && name.ends_with(".json.zst")
}
