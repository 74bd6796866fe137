//! The directory of one run: the files that it contains, and how to read and write them.

use std::path::{Path, PathBuf};
use std::{fs, io};

use keyquake_audit::{EVIDENCE_FORMAT, EvidenceIndex};
use keyquake_judge::{Judgement, Verdict};
use keyquake_record::{EVIDENCE_FILE, facts_path};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::files::write_atomically;
use super::{DISK_STEPS_FORMAT, DiskSteps, StoreError, command};
use crate::report::Report;
use crate::run_info::{RUN_FORMAT, RunInfo};

/// The version of `verdict.json` that this code writes, and the newest that it can read.
pub const VERDICT_FORMAT: u32 = 1;

/// The subdirectories that use most of the disk space. Together with `history.kqh` and its file of event details, they
/// make up the run's *data*, which can be deleted to free space. All other files, such as the verdict and the report,
/// are kept.
pub const DATA: [&str; 8] = [
    "nodes",
    "saved",
    "kms",
    SCRATCH,
    "evidence",
    "logs",
    "histories",
    "certificates",
];
/// The subdirectory that holds the temporary and the working directory of each node.
pub const SCRATCH: &str = "scratch";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunDir {
    path: PathBuf,
    id: String,
}

/// A run as `keyquake list` shows it.
#[derive(Clone, Debug, Serialize)]
pub struct ListedRun {
    pub id: String,
    pub path: PathBuf,
    /// The verdict, or `None` if the run is in progress or was interrupted before it was checked.
    pub verdict: Option<Verdict>,
    /// The IDs of the violated invariants.
    pub violated: Vec<String>,
    /// Whether the history still exists. A campaign removes the data of a run to save space, but keeps its verdict.
    pub has_data: bool,
    /// The contents of `run.json`, if it is readable.
    pub run: Option<RunInfo>,
    /// The first error from reading the run's files.
    pub trouble: Option<String>,
}

/// The contents of `verdict.json`: the format version, followed by the fields of the verdict.
#[derive(Serialize)]
struct VerdictFile<'a> {
    format: u32,
    #[serde(flatten)]
    judgement: &'a Judgement,
}

/// The fields of `verdict.json` that are needed to list a run.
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

/// The part of `plan.toml` that lists the seeded bugs.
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

/// All files are written atomically.
impl RunDir {
    pub(super) fn new(path: PathBuf, id: String) -> Self {
        RunDir { path, id }
    }

    /// Opens the directory at `path`, or returns `None` if it is not a run directory.
    pub fn open(path: &Path) -> Option<Self> {
        let id = path.file_name()?.to_str()?.to_owned();
        let is_run = path.join("run.json").is_file() || path.join("history.kqh").is_file();
        is_run.then(|| RunDir {
            path: path.to_path_buf(),
            id,
        })
    }

    pub(super) fn with_subdirs(self) -> Result<Self, StoreError> {
        for dir in [self.logs(), self.nodes()] {
            fs::create_dir(&dir).map_err(StoreError::io("create", &dir))?;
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

    /// Returns the path of the trial's record, which is derived from the verdict and the data.
    pub fn record_json(&self) -> PathBuf {
        self.path.join("record.json")
    }

    pub fn junit_xml(&self) -> PathBuf {
        self.path.join("junit.xml")
    }

    pub fn report_html(&self) -> PathBuf {
        self.path.join("report.html")
    }

    /// Returns the directory of the node logs, which has one file per node.
    pub fn logs(&self) -> PathBuf {
        self.path.join("logs")
    }

    /// Returns the directory of the node data, which has one subdirectory per node.
    pub fn nodes(&self) -> PathBuf {
        self.path.join("nodes")
    }

    /// Returns the directory of the evidence collected during the run.
    pub fn evidence(&self) -> PathBuf {
        self.path.join("evidence")
    }

    pub fn has_data(&self) -> bool {
        self.history().is_file()
    }

    /// Fails if the run's data, including its history, was removed.
    pub fn require_data(&self) -> Result<(), StoreError> {
        if self.has_data() {
            Ok(())
        } else {
            Err(StoreError::Missing {
                id: self.id.clone(),
                file: "history.kqh",
                hint: "its data was removed to save disk space, so it cannot be checked again; use `keyquake report` \
                     to show its verdict, or `keyquake run --plan` with its plan.toml to repeat it",
            })
        }
    }

    /// Removes the histories, disks, evidence and logs to save space. The metadata, the verdict and the report are
    /// kept.
    pub fn remove_data(&self) -> Result<(), StoreError> {
        // Remove the history last, so that `has_data` stays true if the removal is interrupted.
        let dirs = DATA.map(|name| self.path.join(name)).into_iter();
        dirs.chain([facts_path(&self.history()), self.history()])
            .try_for_each(|path| remove(&path))
    }

    pub fn has_disks(&self) -> bool {
        self.nodes().is_dir()
    }

    /// Removes the nodes' files and their copies. The histories and logs are kept.
    pub fn remove_disks(&self) -> Result<(), StoreError> {
        let copies = fs::read_dir(self.evidence())
            .into_iter()
            .flatten()
            .flatten();
        // The directory of each collection starts with its number.
        let copies = copies.filter(|entry| {
            entry
                .file_name()
                .as_encoded_bytes()
                .first()
                .is_some_and(u8::is_ascii_digit)
        });
        let own = [SCRATCH, "saved", "nodes"].map(|name| self.path.join(name));
        copies
            .map(|entry| entry.path())
            .chain(own)
            .try_for_each(|path| remove(&path))
    }

    fn evidence_json(&self) -> PathBuf {
        self.path.join(EVIDENCE_FILE)
    }

    /// Returns the path of `audit.json`, which has the statistics of the disk audit.
    pub fn audit_json(&self) -> PathBuf {
        self.path.join("audit.json")
    }

    /// Returns the path of `disk-steps.json`, which records the nodes' file operations if the plan has a trigger on a
    /// file operation.
    fn disk_steps_json(&self) -> PathBuf {
        self.path.join("disk-steps.json")
    }

    pub fn write_disk_steps(&self, steps: &DiskSteps) -> Result<(), StoreError> {
        write_json(&self.disk_steps_json(), steps)
    }

    /// Reads `disk-steps.json`, or returns `None` if the plan has no trigger on a file operation.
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

    /// Reads `evidence/evidence.json`, or returns `None` if the run collected no evidence.
    pub fn read_evidence(&self) -> Result<Option<EvidenceIndex>, StoreError> {
        if !self.evidence_json().exists() {
            return Ok(None);
        }
        let hint =
            "this file is the index of the collected evidence, which cannot be read without it";
        let text = self.read(&self.evidence_json(), EVIDENCE_FILE, hint)?;
        parse(&self.evidence_json(), &text, EVIDENCE_FORMAT).map(Some)
    }

    pub fn write_audit(&self, audit: &impl Serialize) -> Result<(), StoreError> {
        write_json(&self.audit_json(), audit)
    }

    pub fn write_plan(&self, toml: &str) -> Result<(), StoreError> {
        write_atomically(&self.plan(), toml.as_bytes())
    }

    pub fn read_plan(&self) -> Result<String, StoreError> {
        self.read(
            &self.plan(),
            "plan.toml",
            "the run was interrupted before its plan was saved",
        )
    }

    pub fn write_run(&self, run: &RunInfo) -> Result<(), StoreError> {
        write_json(&self.run_json(), run)
    }

    /// Reads `run.json`, and updates its command to the current path of the plan in case the directory was moved.
    pub fn read_run(&self) -> Result<RunInfo, StoreError> {
        let mut run = self.stored_run()?;
        run.command = command::moved(&run.command, &run.id, &self.plan());
        if run.bugs.is_empty() {
            run.bugs = self.bugs_of_plan();
        }
        Ok(run)
    }

    /// Reads `run.json` without modifying any field.
    pub(super) fn stored_run(&self) -> Result<RunInfo, StoreError> {
        let text = self.read(
            &self.run_json(),
            "run.json",
            "its history can still be checked with `keyquake check`",
        )?;
        parse(&self.run_json(), &text, RUN_FORMAT)
    }

    /// Returns the seeded bugs in `plan.toml`. An unreadable plan yields none, because other commands report that
    /// error.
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
        write_json(&self.verdict_json(), &file)?;
        remove(&self.record_json())
    }

    pub fn read_verdict(&self) -> Result<Judgement, StoreError> {
        parse(&self.verdict_json(), &self.verdict_text()?, VERDICT_FORMAT)
    }

    pub fn write_junit(&self, report: &Report) -> Result<(), StoreError> {
        write_atomically(&self.junit_xml(), report.junit.as_bytes())
    }

    /// Writes `report.html` atomically and returns its path.
    pub fn write_page(&self, report: &Report) -> Result<PathBuf, StoreError> {
        write_atomically(&self.report_html(), report.html.as_bytes())?;
        Ok(self.report_html())
    }

    /// Returns the run's entry for a list. Read errors are recorded in the entry instead of being returned.
    pub(super) fn listed(&self) -> ListedRun {
        let mut first_error = None;
        let mut note = |error: StoreError| {
            first_error.get_or_insert(error.to_string());
        };
        let run = self.read_run().map_err(&mut note).ok();
        let head = match self.verdict_text() {
            Ok(text) => parse::<VerdictHead>(&self.verdict_json(), &text, VERDICT_FORMAT)
                .map_err(&mut note)
                .ok(),
            // A missing verdict is not an error.
            Err(StoreError::Missing { .. }) => None,
            Err(error) => {
                note(error);
                None
            }
        };
        let violated = head
            .iter()
            .flat_map(|head| &head.invariants)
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
            trouble: first_error,
        }
    }

    fn verdict_text(&self) -> Result<String, StoreError> {
        let hint = "it is still running or was interrupted; use `keyquake check` to check it";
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
                reason: "it is not valid UTF-8".to_owned(),
            },
            _ => StoreError::io("read", path)(error),
        })
    }
}

/// Removes a file or a directory, if it exists.
fn remove(path: &Path) -> Result<(), StoreError> {
    let removed = if path.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(StoreError::io("remove", path)(error))
        }
        _ => Ok(()),
    }
}

fn write_json(path: &Path, value: &impl Serialize) -> Result<(), StoreError> {
    let mut bytes = serde_json::to_vec_pretty(value).map_err(|error| malformed(path, &error))?;
    bytes.push(b'\n');
    write_atomically(path, &bytes)
}

/// Parses a versioned JSON file. The version is checked first, because a newer format may have any other fields.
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
