//! One run's folder: which files it has, and how they are read and written.

use std::path::{Path, PathBuf};
use std::{fs, io};

use keyquake_audit::{EVIDENCE_FORMAT, EvidenceIndex};
use keyquake_judge::{Judgement, Verdict};
use keyquake_record::facts_path;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::files::write_whole;
use super::{DISK_STEPS_FORMAT, DiskSteps, StoreError, command};
use crate::report::Report;
use crate::run_info::{RUN_FORMAT, RunInfo};

/// The version of `verdict.json` that this code writes, and the newest it reads.
pub const VERDICT_FORMAT: u32 = 1;

/// The folders that take room. With `history.kqh` and its facts they are the data of a run; the rest are its results.
pub const DATA: [&str; 5] = ["nodes", "evidence", "logs", "histories", "certificates"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunFolder {
    path: PathBuf,
    id: String,
}

/// A run as `keyquake list` shows it.
#[derive(Clone, Debug, Serialize)]
pub struct ListedRun {
    pub id: String,
    pub path: PathBuf,
    /// Its verdict; `None` while it runs, or when it was cut off before it was judged.
    pub verdict: Option<Verdict>,
    /// Ids of the invariants that it violated.
    pub violated: Vec<String>,
    /// Whether its history is there: a campaign removes what takes room, and keeps the verdict.
    pub has_data: bool,
    /// What it was made of, when `run.json` could be read.
    pub run: Option<RunInfo>,
    /// What could not be read, and why.
    pub trouble: Option<String>,
}

/// `verdict.json` as written: its version, then the judgement's own fields.
#[derive(Serialize)]
struct VerdictFile<'a> {
    format: u32,
    #[serde(flatten)]
    judgement: &'a Judgement,
}

/// The part of `verdict.json` that a list needs.
#[derive(Deserialize)]
struct VerdictHead {
    verdict: Verdict,
    invariants: Vec<InvariantHead>,
}

#[derive(Deserialize)]
struct InvariantHead {
    id: String,
    verdict: Verdict,
}

/// The part of `plan.toml` that tells a run of a seeded bug from others.
#[derive(Deserialize)]
struct PlanHead {
    cluster: ClusterHead,
}

#[derive(Deserialize)]
struct ClusterHead {
    #[serde(default)]
    bugs: Vec<String>,
}

#[derive(Deserialize)]
struct FormatHead {
    format: u32,
}

/// Each file is written whole or not at all.
impl RunFolder {
    pub(super) fn new(path: PathBuf, id: String) -> Self {
        RunFolder { path, id }
    }

    /// The folder at `path`, if it is a run's.
    pub(super) fn open(path: &Path) -> Option<Self> {
        let id = path.file_name()?.to_str()?.to_owned();
        let is_run = path.join("run.json").is_file() || path.join("history.kqh").is_file();
        is_run.then(|| RunFolder {
            path: path.to_path_buf(),
            id,
        })
    }

    pub(super) fn with_rooms(self) -> Result<Self, StoreError> {
        for room in [self.logs(), self.nodes()] {
            fs::create_dir(&room).map_err(StoreError::io("create", &room))?;
        }
        Ok(self)
    }

    pub fn id(&self) -> &str {
        &self.id
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn plan(&self) -> PathBuf {
        self.path.join("plan.toml")
    }

    pub fn history(&self) -> PathBuf {
        self.path.join("history.kqh")
    }

    pub fn run_json(&self) -> PathBuf {
        self.path.join("run.json")
    }

    pub fn verdict_json(&self) -> PathBuf {
        self.path.join("verdict.json")
    }

    pub fn junit_xml(&self) -> PathBuf {
        self.path.join("junit.xml")
    }

    pub fn report_html(&self) -> PathBuf {
        self.path.join("report.html")
    }

    /// The nodes' logs, one file per node.
    pub fn logs(&self) -> PathBuf {
        self.path.join("logs")
    }

    /// The nodes' data, one folder per node.
    pub fn nodes(&self) -> PathBuf {
        self.path.join("nodes")
    }

    /// What was collected while the run went on.
    pub fn evidence(&self) -> PathBuf {
        self.path.join("evidence")
    }

    pub fn has_data(&self) -> bool {
        self.history().is_file()
    }

    /// An error if the history is not there: what takes room was removed.
    pub fn require_data(&self) -> Result<(), StoreError> {
        match self.has_data() {
            true => Ok(()),
            false => Err(StoreError::Missing {
                id: self.id.clone(),
                file: "history.kqh",
                hint: "its data was removed to save room, so it can't be judged again; `keyquake report` shows its verdict, \
                       and `keyquake run --plan` with its plan.toml makes it anew",
            }),
        }
    }

    /// Removes what takes room: histories, disks, evidence and logs. What the run was, its verdict and its
    /// report stay.
    pub fn remove_data(&self) -> Result<(), StoreError> {
        // The history last: while it is there, the rest may be missing.
        for path in DATA.map(|name| self.path.join(name)) {
            match fs::remove_dir_all(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(StoreError::io("remove", &path)(error));
                }
                _ => {}
            }
        }
        for path in [facts_path(&self.history()), self.history()] {
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(StoreError::io("remove", &path)(error));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn evidence_json(&self) -> PathBuf {
        self.evidence().join("evidence.json")
    }

    /// What the audit of the disks came to, in numbers.
    pub fn audit_json(&self) -> PathBuf {
        self.path.join("audit.json")
    }

    /// `disk-steps.json`: what nodes did to their files, if the plan waited for that.
    fn disk_steps_json(&self) -> PathBuf {
        self.path.join("disk-steps.json")
    }

    pub fn write_disk_steps(&self, steps: &DiskSteps) -> Result<(), StoreError> {
        write_json(&self.disk_steps_json(), steps)
    }

    /// Reads `disk-steps.json`; `None` if the plan waited for no step.
    pub fn read_disk_steps(&self) -> Result<Option<DiskSteps>, StoreError> {
        let path = self.disk_steps_json();
        if !path.exists() {
            return Ok(None);
        }
        let text = self.read(&path, "disk-steps.json", "run the plan again")?;
        parse(&path, &text, DISK_STEPS_FORMAT).map(Some)
    }

    pub fn write_evidence(&self, index: &EvidenceIndex) -> Result<(), StoreError> {
        write_json(&self.evidence_json(), index)
    }

    /// Reads `evidence/evidence.json`; `None` if the run collected nothing.
    pub fn read_evidence(&self) -> Result<Option<EvidenceIndex>, StoreError> {
        if !self.evidence_json().exists() {
            return Ok(None);
        }
        let hint = "what was collected is there, and nothing says what it is";
        let text = self.read(&self.evidence_json(), "evidence/evidence.json", hint)?;
        parse(&self.evidence_json(), &text, EVIDENCE_FORMAT).map(Some)
    }

    pub fn write_audit(&self, audit: &impl Serialize) -> Result<(), StoreError> {
        write_json(&self.audit_json(), audit)
    }

    pub fn write_plan(&self, toml: &str) -> Result<(), StoreError> {
        write_whole(&self.plan(), toml.as_bytes())
    }

    pub fn read_plan(&self) -> Result<String, StoreError> {
        self.read(
            &self.plan(),
            "plan.toml",
            "the run was cut off before its plan was saved",
        )
    }

    pub fn write_run(&self, run: &RunInfo) -> Result<(), StoreError> {
        write_json(&self.run_json(), run)
    }

    /// Reads `run.json`. Its command names the plan as it lies now, wherever the folder was moved.
    pub fn read_run(&self) -> Result<RunInfo, StoreError> {
        let mut run = self.stored_run()?;
        run.command = command::moved(&run.command, &run.id, &self.plan());
        if run.bugs.is_empty() {
            run.bugs = self.bugs_of_plan();
        }
        Ok(run)
    }

    /// `run.json` as it was written.
    pub(super) fn stored_run(&self) -> Result<RunInfo, StoreError> {
        let text = self.read(
            &self.run_json(),
            "run.json",
            "only the history is left; `keyquake check` can judge that",
        )?;
        parse(&self.run_json(), &text, RUN_FORMAT)
    }

    /// The seeded bugs in `plan.toml`; none where it can't be read, which other commands tell of.
    fn bugs_of_plan(&self) -> Vec<String> {
        let plan: Option<PlanHead> = self
            .read_plan()
            .ok()
            .and_then(|text| toml::from_str(&text).ok());
        plan.map(|plan| plan.cluster.bugs).unwrap_or_default()
    }

    pub fn write_verdict(&self, judgement: &Judgement) -> Result<(), StoreError> {
        let file = VerdictFile {
            format: VERDICT_FORMAT,
            judgement,
        };
        write_json(&self.verdict_json(), &file)
    }

    pub fn read_verdict(&self) -> Result<Judgement, StoreError> {
        parse(&self.verdict_json(), &self.verdict_text()?, VERDICT_FORMAT)
    }

    pub fn write_junit(&self, report: &Report) -> Result<(), StoreError> {
        write_whole(&self.junit_xml(), report.junit.as_bytes())
    }

    /// Writes `report.html`, whole or not at all, and says where it is.
    pub fn write_page(&self, report: &Report) -> Result<PathBuf, StoreError> {
        write_whole(&self.report_html(), report.html.as_bytes())?;
        Ok(self.report_html())
    }

    /// The run as a list shows it; what can't be read is said, not an error.
    pub(super) fn listed(&self) -> ListedRun {
        let mut trouble = None;
        let mut note = |error: StoreError| {
            trouble.get_or_insert(error.to_string());
        };
        let run = self.read_run().map_err(&mut note).ok();
        let head = match self.verdict_text() {
            Ok(text) => parse::<VerdictHead>(&self.verdict_json(), &text, VERDICT_FORMAT)
                .map_err(&mut note)
                .ok(),
            // Not judged (yet) is no trouble.
            Err(StoreError::Missing { .. }) => None,
            Err(error) => {
                note(error);
                None
            }
        };
        let violated = head.iter().flat_map(|head| &head.invariants);
        let violated = violated
            .filter(|one| one.verdict == Verdict::Violated)
            .map(|one| one.id.clone())
            .collect();
        ListedRun {
            id: self.id.clone(),
            path: self.path.clone(),
            verdict: head.map(|head| head.verdict),
            has_data: self.has_data(),
            violated,
            run,
            trouble,
        }
    }

    fn verdict_text(&self) -> Result<String, StoreError> {
        let hint = "it was not judged (still running, or cut off); `keyquake check` judges it";
        self.read(&self.verdict_json(), "verdict.json", hint)
    }

    fn read(
        &self,
        path: &Path,
        file: &'static str,
        hint: &'static str,
    ) -> Result<String, StoreError> {
        fs::read_to_string(path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => StoreError::Missing {
                id: self.id.clone(),
                file,
                hint,
            },
            io::ErrorKind::InvalidData => StoreError::Malformed {
                path: path.to_path_buf(),
                reason: "it is not UTF-8 text".to_owned(),
            },
            _ => StoreError::io("read", path)(error),
        })
    }
}

fn write_json(path: &Path, value: &impl Serialize) -> Result<(), StoreError> {
    let mut bytes = serde_json::to_vec_pretty(value).map_err(|error| malformed(path, &error))?;
    bytes.push(b'\n');
    write_whole(path, &bytes)
}

/// Parses a versioned JSON file: the version first, because a newer file may
/// have any shape beside it.
fn parse<T: DeserializeOwned>(path: &Path, text: &str, known: u32) -> Result<T, StoreError> {
    let head: FormatHead = serde_json::from_str(text).map_err(|error| malformed(path, &error))?;
    if head.format > known {
        return Err(StoreError::NewerFormat {
            path: path.to_path_buf(),
            found: head.format,
            known,
        });
    }
    serde_json::from_str(text).map_err(|error| malformed(path, &error))
}

fn malformed(path: &Path, error: &serde_json::Error) -> StoreError {
    StoreError::Malformed {
        path: path.to_path_buf(),
        reason: error.to_string(),
    }
}
