//! The findings that a team has accepted, stored in a file in the team's own repository. Campaigns ignore these
//! findings until their entries expire.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use jiff::civil::Date;
use keyquake_findings::{Circumstance, Circumstances, ID_VERSION, Signature};
use keyquake_runner::with_causes;
use keyquake_systems::{text_file, toml_text};
use keyquake_trials::progress::warn;
use serde::{Deserialize, Serialize};

use super::damage::Damage;
use super::fields::{date, warn_if_malformed};
use super::tracked::{TrackedFinding, describe};
use super::waiver::Waiver;

const FORMAT: u32 = 1;

/// The contents of the known-findings file.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownFindings {
    pub format: u32,
    #[serde(default, rename = "finding")]
    pub findings: Vec<KnownFinding>,
    #[serde(default, rename = "waiver")]
    pub waivers: Vec<Waiver>,
    #[serde(default, rename = "duplicate")]
    pub duplicates: Vec<Duplicate>,
}

/// The user's statement that two findings have one cause. It affects lists, and no verdict.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Duplicate {
    pub id: String,
    pub of: String,
}

/// The known-findings file. It is reread on every access, because users edit it while a campaign runs.
#[derive(Default)]
pub struct KnownFile {
    path: Option<PathBuf>,
    last: KnownFindings,
    /// The last error that was printed.
    last_warning: Option<String>,
}

/// An accepted finding.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownFinding {
    /// The finding's ID, such as `F-3k9q`.
    pub id: String,
    /// The [`ID_VERSION`] of the IDs in this entry. An ID of an earlier version also accepts the findings that have
    /// since been renamed or split off from it.
    #[serde(default, rename = "id-version")]
    pub id_version: u32,
    /// The finding's signature, which makes the entry recognizable to a reader of the file.
    #[serde(default)]
    pub what: String,
    /// The circumstances in which the finding is accepted. Entries written by earlier versions omit this field, and
    /// accept the finding in all circumstances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub circumstances: Option<Circumstances>,
    /// The IDs of the finding's consequences, which are the violations that it causes. They are accepted only where a
    /// trial shows that they follow from the finding.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub symptoms: Vec<String>,
    /// The worst [`Damage`] that was seen when the entry was written.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fatal: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extent: Option<u64>,
    pub because: String,
    /// The last day on which the finding is accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "date")]
    pub until: Option<Date>,
}

impl KnownFile {
    pub fn open(path: Option<PathBuf>) -> anyhow::Result<KnownFile> {
        let last = path.as_deref().map(KnownFindings::read).transpose()?;
        Ok(KnownFile {
            path,
            last: last.unwrap_or_default(),
            last_warning: None,
        })
    }

    /// Returns the current content. While the file is unreadable or invalid, returns the last valid content.
    pub fn read(&mut self) -> &KnownFindings {
        let Some(path) = &self.path else {
            return &self.last;
        };
        match KnownFindings::read(path) {
            Ok(known) => (self.last, self.last_warning) = (known, None),
            Err(error) => {
                let error = with_causes(&error);
                if self.last_warning.as_ref() != Some(&error) {
                    warn(format_args!(
                        "{error}; using the last valid version of the file"
                    ));
                    self.last_warning = Some(error);
                }
            }
        }
        &self.last
    }
}

impl KnownFinding {
    /// Returns the known-findings entries that accept `finding`, one for each set of circumstances in which it
    /// occurred.
    pub fn of(finding: &TrackedFinding, because: &str, until: Option<Date>) -> Vec<KnownFinding> {
        let (fatal, extent) = Damage::to_keys(finding.damage);
        let entry = |circumstances| KnownFinding {
            fatal,
            extent,
            id: finding.id.clone(),
            id_version: ID_VERSION,
            what: finding.signature.to_string(),
            circumstances,
            symptoms: finding.symptoms.iter().map(Signature::id).collect(),
            because: because.to_owned(),
            until,
        };
        match finding.circumstances.as_slice() {
            // The circumstances are unknown: an earlier version recorded the finding, and its runs have since been
            // deleted.
            [] => vec![entry(None)],
            all => all.iter().cloned().map(Some).map(entry).collect(),
        }
    }

    /// Returns whether this entry refers to the finding with this signature. The IDs must be equal. Short IDs can
    /// collide, so the signature in `what` is compared too, unless it no longer hashes to the entry's ID.
    pub(super) fn names(&self, signature: &Signature) -> bool {
        let own = Signature::new(&*self.what);
        self.id == signature.id() && (own.id() != self.id || own == *signature)
    }

    pub(super) fn damage(&self) -> Option<Damage> {
        Damage::from_keys(self.fatal, self.extent)
    }

    /// Returns whether this entry covers every occurrence that `other` covers.
    fn includes(&self, other: &KnownFinding) -> bool {
        let is_as_broad = match (&self.circumstances, &other.circumstances) {
            (Some(own), Some(other)) => own.is_subset(other),
            (own, _) => own.is_none(),
        };
        self.names(&Signature::new(&*other.what))
            && is_as_broad
            && self.damage() >= other.damage()
            && other.symptoms.iter().all(|id| self.symptoms.contains(id))
            && self
                .until
                .is_none_or(|own| other.until.is_some_and(|other| other <= own))
    }

    pub fn reason(&self) -> String {
        match self.until {
            Some(until) => format!("{}, until {until}", self.because),
            None => self.because.clone(),
        }
    }

    pub fn is_over(&self, today: Date) -> bool {
        self.until.is_some_and(|until| today > until)
    }
}

impl KnownFindings {
    /// Reads the file. A missing file is treated as empty.
    pub fn read(path: &Path) -> anyhow::Result<KnownFindings> {
        let text = match text_file::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            text => text.with_context(|| format!("failed to read {}", path.display()))?,
        };
        let known: KnownFindings = toml_text::parse(&text)
            .with_context(|| format!("invalid file of known findings {}", path.display()))?;
        ensure!(
            known.format <= FORMAT,
            "the file of known findings {} has unsupported format {} (this version of keyquake supports up to \
             {FORMAT})",
            path.display(),
            known.format
        );
        for finding in &known.findings {
            for id in finding.symptoms.iter().chain([&finding.id]) {
                warn_if_malformed(id, path.display());
            }
        }
        for id in known.duplicates.iter().flat_map(|one| [&one.id, &one.of]) {
            warn_if_malformed(id, path.display());
        }
        for waiver in &known.waivers {
            warn_if_malformed(&waiver.id, path.display());
            ensure!(
                !waiver.because.trim().is_empty(),
                "the waiver of {} in {} has no reason; fill in `because`",
                waiver.id,
                path.display()
            );
        }
        Ok(known)
    }

    /// If an entry mentions an open finding, explains why it does not accept these occurrences.
    pub fn reopening(&self, open: &TrackedFinding) -> Option<String> {
        let own = self.findings.iter().filter(|known| {
            open.occurrence
                .was_named(known.id_version, |name| known.names(name))
        });
        if let Some(accepted) = own.clone().map(KnownFinding::damage).max()
            && let Some(damage) = open.damage
            && !damage.is_covered(accepted, open.occurrence.is_timing_related())
        {
            return Some(damage.describe_excess(accepted));
        }
        let required = BTreeSet::from_iter(own.filter_map(|known| known.circumstances.as_ref()));
        let Some(circumstances) = describe(required.iter().copied()) else {
            let cause = self
                .findings
                .iter()
                .find(|known| known.symptoms.contains(&open.id))?;
            return Some(format!(
                "accepted only as a consequence of {}; now seen independently",
                cause.id
            ));
        };
        let now = match Vec::from_iter(required.into_iter().flatten())[..] {
            [Circumstance::DuringFault] => "without one",
            _ => "on another node",
        };
        Some(format!("accepted only {circumstances}; now seen {now}"))
    }

    /// Appends an entry to the file. Returns false without writing if an existing entry already covers it, and is not
    /// `outdated`.
    pub fn accept(
        path: &Path,
        finding: KnownFinding,
        is_outdated: impl Fn(&KnownFinding) -> bool,
    ) -> anyhow::Result<bool> {
        let mut known = Self::read(path)?.findings.into_iter();
        let is_new = !known.any(|known| known.includes(&finding) && !is_outdated(&known));
        if is_new {
            append(path, "finding", &finding)?;
        }
        Ok(is_new)
    }

    /// Appends an entry to the file, unless it is there already.
    pub fn mark_duplicate(path: &Path, duplicate: &Duplicate) -> anyhow::Result<()> {
        if Self::read(path)?.duplicates.contains(duplicate) {
            return Ok(());
        }
        append(path, "duplicate", duplicate)
    }
}

fn append(path: &Path, table: &str, entry: &impl Serialize) -> anyhow::Result<()> {
    let start = if path.exists() {
        String::new()
    } else {
        format!("format = {FORMAT}\n")
    };
    let text = format!("{start}\n[[{table}]]\n{}", toml::to_string(entry)?);
    text_file::append(path, &text).with_context(|| format!("failed to write {}", path.display()))
}

#[cfg(test)]
mod tests;
