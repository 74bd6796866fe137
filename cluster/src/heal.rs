//! Cleans up after runs that died, using their [heal journals](crate::journal).
//!
//! Only journals whose owner is dead are touched.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::io;
use std::path::Path;

use serde::Serialize;

use crate::journal::{
    FORMAT, GroupLeader, Leaders, Line, Owner, OwnerState, Undo, UndoId, Undoer, kill_marked,
};
use crate::{cgroup, disk, proc};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct HealReport {
    pub dead: Vec<HealedRun>,
    /// The names of the runs whose owner is still alive. These were skipped.
    pub live: Vec<String>,
    /// The files that were skipped, each with the reason.
    pub left_alone: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct HealedRun {
    pub run: String,
    pub undone: Vec<String>,
    /// The entries that could not be undone. If there are any, the journal is kept.
    pub failed: Vec<String>,
    /// Additional notes, for example about unreadable lines.
    pub notes: Vec<String>,
}

impl HealReport {
    pub fn is_clean(&self) -> bool {
        self.left_alone.is_empty() && self.dead.iter().all(|run| run.failed.is_empty())
    }

    pub fn is_empty(&self) -> bool {
        self.dead.is_empty() && self.left_alone.is_empty()
    }
}

impl fmt::Display for HealReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            writeln!(f, "nothing to heal")?;
        }
        for run in &self.dead {
            writeln!(f, "run {} died without cleaning up", run.run)?;
            if run.undone.is_empty() && run.failed.is_empty() {
                writeln!(f, "  nothing was left to undo")?;
            }
            run.undone
                .iter()
                .try_for_each(|line| writeln!(f, "  undone: {line}"))?;
            run.failed
                .iter()
                .try_for_each(|line| writeln!(f, "  NOT undone: {line}"))?;
            run.notes
                .iter()
                .try_for_each(|line| writeln!(f, "  note: {line}"))?;
        }
        self.live
            .iter()
            .try_for_each(|run| writeln!(f, "skipped run {run}: it is still running"))?;
        self.left_alone
            .iter()
            .try_for_each(|line| writeln!(f, "skipped: {line}"))
    }
}

/// Cleans up after the dead runs that have a journal in `dir`. A missing directory is treated as empty.
///
/// Call this before [`crate::enter_own_network`], because the processes of other runs cannot be inspected from inside
/// a user namespace. `undoers` handle the undo entries of other crates. Errors that affect a single run are returned
/// in the report.
pub fn heal(dir: &Path, undoers: &[&dyn Undoer]) -> io::Result<HealReport> {
    let mut report = HealReport::default();
    let here = Owner::this_process()?;
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(report),
        entries => entries?,
    };
    let mut paths = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    for path in paths {
        let name = path
            .file_name()
            .and_then(|name| name.to_str())
            .unwrap_or_default();
        if let Some(run) = name.strip_suffix(".jsonl") {
            heal_run(&path, run, &here, undoers, &mut report)?;
        } else if name.ends_with(".new") {
            remove_unfinished(&path, &here, &mut report);
        }
    }
    Ok(report)
}

/// Removes a temporary journal file that was never renamed to its final name. The run that wrote it cannot have created
/// any resources.
fn remove_unfinished(path: &Path, here: &Owner, report: &mut HealReport) {
    let owner = fs::read_to_string(path).ok().and_then(|text| {
        match serde_json::from_str(text.lines().next()?) {
            Ok(Line::Owner { owner, .. }) => Some(owner),
            _ => None,
        }
    });
    // A journal without a readable owner line may have just been created, so fall back to the PID in its file name.
    let name_owner = || {
        path.file_stem()?
            .to_str()?
            .rsplit('.')
            .next()?
            .parse::<u32>()
            .ok()
    };
    let alive = match owner {
        Some(owner) => owner.state(here) != OwnerState::Dead,
        None => name_owner().is_some_and(|pid| Path::new(&format!("/proc/{pid}")).exists()),
    };
    if !alive && let Err(error) = fs::remove_file(path) {
        report
            .left_alone
            .push(format!("failed to remove {}: {error}", path.display()));
    }
}

fn heal_run(
    path: &Path,
    run: &str,
    here: &Owner,
    undoers: &[&dyn Undoer],
    report: &mut HealReport,
) -> io::Result<()> {
    let text = match fs::read(path) {
        // The run has just finished cleanly, or another process is healing it concurrently.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => {
            report.left_alone.push(format!(
                "failed to read {}: {error}; run `keyquake heal` as the file's owner",
                path.display()
            ));
            return Ok(());
        }
        Ok(text) => text,
    };
    let Some(contents) = Contents::parse(&text) else {
        report.left_alone.push(format!(
            "{}: the first line is not a header in format {FORMAT}, so keyquake cannot tell whether the run is still \
             active; inspect the file and remove it",
            path.display()
        ));
        return Ok(());
    };
    match contents.owner.state(here) {
        OwnerState::Alive => report.live.push(run.to_owned()),
        OwnerState::OtherNamespace => report.left_alone.push(format!(
            "{}: the run belongs to another container or PID namespace; run `keyquake heal` there, or remove the \
             file once that container is gone",
            path.display()
        )),
        OwnerState::Dead => {
            let leaders = contents.leaders(here);
            let healed = undo_all(path, run, contents, &leaders, undoers)?;
            report.dead.push(healed);
        }
    }
    Ok(())
}

fn undo_all(
    path: &Path,
    run: &str,
    contents: Contents,
    leaders: &Leaders,
    undoers: &[&dyn Undoer],
) -> io::Result<HealedRun> {
    let mut healed = HealedRun {
        run: run.to_owned(),
        ..HealedRun::default()
    };
    let (mut groups, mut disks) = (Vec::new(), Vec::new());
    for what in contents.open.into_values() {
        match what {
            Undo::Process { .. } => {}
            Undo::Cgroup { path } => groups.push(path),
            Undo::Disks { folder: dir } => disks.push(dir),
            other => delegate_undo(&contents.marker, &other, undoers, &mut healed),
        }
    }
    for (number, text) in &contents.unreadable {
        healed.notes.push(format!(
            "line {number} can't be read from the heal journal ({text:?}); the run's processes are killed whether or \
             not the journal lists them"
        ));
    }
    // A node that has exited may have left a daemon behind, so its entry need not be open.
    let kills = kill_marked(&contents.marker, leaders, |_| true)?;
    healed.undone.extend(kills.killed);
    healed.failed.extend(kills.failed);
    for path in groups {
        remove_group(&path, &contents.marker, &mut healed);
    }
    for dir in disks {
        let run_dir = dir.parent().unwrap_or(&dir);
        match disk::recover(run_dir, &contents.marker, &disk::OwnMounts) {
            Ok(undone) => healed.undone.extend(undone),
            Err(error) => healed.failed.push(error.to_string()),
        }
    }
    for line in contents.unknown {
        healed.failed.push(format!(
            "{line}: unknown kind of entry; run `keyquake heal` with the version that wrote it"
        ));
    }
    if healed.failed.is_empty()
        && let Err(error) = fs::remove_file(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        healed.failed.push(format!(
            "failed to remove the journal {}: {error}",
            path.display()
        ));
    }
    Ok(healed)
}

/// Removes a run's cgroups, which must be empty by now.
fn remove_group(path: &Path, marker: &str, healed: &mut HealedRun) {
    let line = format!("control groups in {}", path.display());
    if !cgroup::belongs_to(path, marker) {
        let why = "skipped because the directory is not named after the run";
        healed.failed.push(format!("{line}: {why}"));
    } else if path.exists() {
        match cgroup::remove(path) {
            Ok(()) => healed.undone.push(line),
            Err(error) => healed.failed.push(format!("{line}: {error}")),
        }
    }
}

/// Passes an undo entry to the crate that handles it.
fn delegate_undo(marker: &str, what: &Undo, undoers: &[&dyn Undoer], healed: &mut HealedRun) {
    let result = undoers
        .iter()
        .find_map(|undoer| undoer.undo(marker, what))
        .unwrap_or_else(|| Err("this binary cannot undo entries of this kind".to_owned()));
    match result {
        Ok(undone) => healed.undone.extend(undone),
        Err(why) => healed.failed.push(format!("{what}: {why}")),
    }
}

struct Contents {
    owner: Owner,
    marker: String,
    open: BTreeMap<UndoId, Undo>,
    started: BTreeMap<UndoId, GroupLeader>,
    unknown: Vec<String>,
    unreadable: Vec<(usize, String)>,
}

impl Contents {
    fn parse(text: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(text);
        let mut lines = text.lines();
        let first = serde_json::from_str(lines.next()?).ok()?;
        let Line::Owner {
            format: FORMAT,
            marker,
            owner,
        } = first
        else {
            return None;
        };
        let mut contents = Self {
            owner,
            marker,
            open: BTreeMap::new(),
            started: BTreeMap::new(),
            unknown: Vec::new(),
            unreadable: Vec::new(),
        };
        for (number, line) in lines.enumerate() {
            match serde_json::from_str(line) {
                Ok(Line::Undo { id, what }) => {
                    contents.open.insert(id, what);
                }
                Ok(Line::Started { id, process }) => {
                    contents.started.insert(id, process);
                }
                Ok(Line::Done { id }) => {
                    contents.open.remove(&id);
                }
                Ok(Line::Owner { .. }) => contents.unreadable.push((number + 2, line.to_owned())),
                Err(_)
                    if serde_json::from_str::<serde_json::Value>(line)
                        .is_ok_and(|value| value.get("undo").is_some()) =>
                {
                    contents.unknown.push(line.to_owned());
                }
                Err(_) => contents.unreadable.push((number + 2, line.to_owned())),
            }
        }
        Some(contents)
    }

    /// Returns the nodes whose original process is still running.
    fn leaders(&self, here: &Owner) -> Leaders {
        if self.owner.boot != here.boot {
            // PIDs from an earlier boot are meaningless.
            return Leaders::new();
        }
        let is_there = |process: &GroupLeader| {
            proc::stat(process.pid).is_ok_and(|stat| stat.starttime == process.started)
        };
        let node = |(id, process): (&UndoId, &GroupLeader)| match self.open.get(id) {
            Some(Undo::Process { node }) if is_there(process) => {
                Some((process.pid as i32, node.clone()))
            }
            _ => None,
        };
        self.started.iter().filter_map(node).collect()
    }
}
