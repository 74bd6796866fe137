//! What campaigns have established about each finding: its reproducers, and whether it is fixed.
//!
//! `reproducers/STORE/` has a JSON file for each finding, and a plan for each of its reproducers. It refers to nothing
//! outside itself, so that a copy works in a gate on another host.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use jiff::Timestamp;
use keyquake_plan::{Frequency, Plan};
use keyquake_results::write_atomically;
use keyquake_runner::with_causes;
use serde::{Deserialize, Serialize};

use super::known::KnownFinding;

/// The directory next to the runs.
pub const REPRODUCERS: &str = "reproducers";
const FORMAT: u32 = 1;
/// A plan that lasts longer is worth further shrinking.
pub const SHORT: Duration = Duration::from_secs(20);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Investigation {
    format: u32,
    /// One for each set of needs, the best first.
    pub reproducers: Vec<Reproducer>,
    /// The IDs of the runs whose plans have been shrunk, and the seconds of trials that this took.
    pub searched: BTreeSet<String>,
    pub searched_s: u64,
    pub notification: Notification,
    /// The state of the latest build that differed from its predecessor.
    pub check: Option<BuildCheck>,
    pub fix: Option<ProvenFix>,
}

/// A plan that shows a finding at a measured rate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Reproducer {
    /// The name of the plan's file.
    pub file: String,
    /// The ID of the run whose plan was shrunk.
    pub origin: String,
    pub time_s: f64,
    pub frequency: Frequency,
    /// `None` until the experiments have ended.
    pub needs: Option<ReproducerNeeds>,
    /// The IDs of the findings that the plan always shows too, and that no experiment showed without this one.
    pub companions: BTreeSet<String>,
}

/// The parts of a plan without which a finding no longer occurred.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReproducerNeeds {
    pub text: String,
    /// A label for each part, for comparisons with other plans.
    pub conditions: BTreeSet<String>,
}

/// Whether `on-new` has run for the finding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Notification {
    #[default]
    NotDue,
    Waiting,
    Sent,
}

/// The build of a campaign.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedBuild {
    pub name: String,
    /// Differs between builds, even if their names are equal.
    pub key: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildCheck {
    pub build: NamedBuild,
    pub result: Presence,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Presence {
    Present,
    Absent,
    /// With the reason.
    NotTested(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProvenFix {
    /// The first build that was proven to lack the finding.
    pub build: NamedBuild,
    pub at: Timestamp,
    /// The digests of the campaign's other releases. They may still have the bug.
    pub other_builds: BTreeSet<String>,
    /// The reasons for which the finding was accepted before. They do not excuse its return.
    pub acceptances: BTreeSet<String>,
    /// Whether the reproducers had trials that left no other invariant unchecked. A gate then requires the same.
    pub is_conclusive: bool,
    /// The name of the build that brought the finding back, and when a campaign noticed.
    pub returned: Option<(String, Timestamp)>,
}

/// The investigations of one store, by finding ID.
#[derive(Default)]
pub struct Investigations {
    pub dir: PathBuf,
    pub all: BTreeMap<String, Investigation>,
    /// The error of each file that cannot be read.
    pub damaged: Vec<String>,
}

impl Reproducer {
    /// Returns whether the plan is short, and shows the finding in most trials.
    pub fn is_good(&self) -> bool {
        self.time_s <= SHORT.as_secs_f64() && 2 * self.frequency.shown() > self.frequency.trials()
    }

    /// Returns a text such as "8 s, 5 of 5".
    pub fn summary(&self) -> String {
        let (shown, trials) = (self.frequency.shown(), self.frequency.trials());
        format!("{:.0} s, {shown} of {trials}", self.time_s)
    }

    pub fn needs_text(&self) -> &str {
        (self.needs.as_ref()).map_or("not established yet", |needs| &needs.text)
    }
}

impl Investigation {
    pub fn is_fixed(&self) -> bool {
        self.fix.as_ref().is_some_and(|fix| fix.returned.is_none())
    }

    /// Returns the fix, if the finding has come back since.
    pub fn undone_fix(&self) -> Option<&ProvenFix> {
        self.fix.as_ref().filter(|fix| fix.returned.is_some())
    }

    /// Returns whether an entry for this finding predates a fix that has been undone.
    pub fn outdates(&self, entry: &KnownFinding) -> bool {
        (self.undone_fix()).is_some_and(|fix| fix.acceptances.contains(&entry.reason()))
    }

    /// Describes the finding's state on the latest build, unless the build has never changed.
    pub fn status(&self) -> Option<String> {
        if let Some(ProvenFix {
            build, returned, ..
        }) = &self.fix
        {
            return Some(match returned {
                Some((back, _)) => format!("regression: fixed in {}, back in {back}", build.name),
                None => format!("fixed in {}", build.name),
            });
        }
        let BuildCheck { build, result } = self.check.as_ref()?;
        match result {
            Presence::Present => Some(format!("still present in {}", build.name)),
            Presence::Absent => None,
            Presence::NotTested(why) => Some(format!("not tested on {}: {why}", build.name)),
        }
    }
}

impl Investigations {
    pub fn of_results(results: &Path, system: &str) -> Investigations {
        Investigations::read(&results.join(REPRODUCERS), system)
    }

    /// `root` is [`REPRODUCERS`] or a copy of it.
    pub fn read(root: &Path, system: &str) -> Investigations {
        let mut investigations = Investigations {
            dir: root.join(system.replace(|ch: char| !ch.is_alphanumeric(), "-")),
            ..Investigations::default()
        };
        let files = fs::read_dir(&investigations.dir)
            .into_iter()
            .flatten()
            .flatten();
        // Symbolic links may point outside the results directory.
        for file in files.filter(|file| file.file_type().is_ok_and(|kind| kind.is_file())) {
            let name = file.file_name();
            let Some(id) = name.to_str().and_then(|name| name.strip_suffix(".json")) else {
                continue;
            };
            let path = file.path();
            match read(&path).with_context(|| format!("failed to read {}", path.display())) {
                Ok(one) => drop(investigations.all.insert(id.to_owned(), one)),
                Err(error) => investigations.damaged.push(with_causes(&error)),
            }
        }
        investigations
    }

    /// Changes the investigation of a finding, and stores it. Returns whether anything has changed.
    pub fn update(
        &mut self,
        id: &str,
        edit: impl FnOnce(&mut Investigation),
    ) -> anyhow::Result<bool> {
        let one = self.all.entry(id.to_owned()).or_default();
        let before = one.clone();
        edit(one);
        if *one == before {
            return Ok(false);
        }
        one.format = FORMAT;
        let json = serde_json::to_string_pretty(one)? + "\n";
        self.write(&format!("{id}.json"), &json)?;
        Ok(true)
    }

    pub fn write(&self, file: &str, text: &str) -> anyhow::Result<()> {
        fs::create_dir_all(&self.dir)
            .with_context(|| format!("failed to create {}", self.dir.display()))?;
        Ok(write_atomically(&self.dir.join(file), text.as_bytes())?)
    }

    pub fn reproducers(&self, id: &str) -> &[Reproducer] {
        self.all.get(id).map_or(&[], |one| &one.reproducers)
    }

    /// Returns the reproducers of a finding, or else one that always shows it together with another.
    pub fn showing(&self, id: &str) -> &[Reproducer] {
        let mut all = self.all.values().flat_map(|one| &one.reproducers);
        match self.reproducers(id) {
            [] => all
                .find(|one| one.companions.contains(id))
                .map_or(&[], std::slice::from_ref),
            own => own,
        }
    }

    pub fn plan(&self, reproducer: &Reproducer) -> anyhow::Result<Plan> {
        Plan::read(&self.dir.join(&reproducer.file))
    }
}

fn read(path: &Path) -> anyhow::Result<Investigation> {
    let one: Investigation = serde_json::from_str(&keyquake_systems::text_file::read(path)?)?;
    ensure!(
        one.format <= FORMAT,
        "unsupported format {} (this version of keyquake supports up to {FORMAT})",
        one.format
    );
    let is_elsewhere = |one: &Reproducer| one.file.contains('/');
    ensure!(
        !one.reproducers.iter().any(is_elsewhere),
        "a reproducer must be in the same directory"
    );
    Ok(one)
}
