//! The reproducers of fixed findings in a gate. Such a finding blocks even if the previous release has it too, because
//! the fix may be newer than that release.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{bail, ensure};
use keyquake_plan::{Plan, Programs};
use keyquake_trials::progress::warn;
use serde::{Deserialize, Serialize};

use crate::campaign::file::CampaignFile;
use crate::findings::investigation::{Investigations, REPRODUCERS};

/// The start of the names of these plans.
pub const PREFIX: &str = "reproducer ";

/// A finding that must not occur under one plan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FixedFinding {
    pub id: String,
    pub plan: String,
    /// The name of the build that fixed it.
    pub build: String,
    /// See [`ProvenFix::acceptances`](crate::findings::investigation::ProvenFix::acceptances).
    pub acceptances: BTreeSet<String>,
    /// Whether the plan needs a conclusive trial.
    pub is_conclusive: bool,
}

/// Reads the reproducers in the directory that the gate file names, or else in `results`.
pub(super) fn read(
    file: &CampaignFile,
    results: Option<&Path>,
    candidate: &Programs,
) -> anyhow::Result<Vec<(FixedFinding, Plan)>> {
    if let Some(dir) = &file.gate.reproducers {
        ensure!(
            dir.is_dir(),
            "`reproducers` names {}, which is no directory; copy `{REPRODUCERS}` from the results of your campaigns",
            dir.display()
        );
    }
    let Some(dir) =
        (file.gate.reproducers.clone()).or(results.map(|results| results.join(REPRODUCERS)))
    else {
        return Ok(Vec::new());
    };
    let (investigations, mut all) = (Investigations::read(&dir, file.system.as_str()), Vec::new());
    if let Some(error) = investigations.damaged.first() {
        bail!("{error}; restore the file, or delete it to gate without that finding");
    }
    for (id, one) in &investigations.all {
        let Some(fix) = &one.fix else { continue };
        for reproducer in investigations.showing(id) {
            let mut plan = investigations.plan(reproducer)?;
            file.adapt(&mut plan);
            plan.cluster
                .bugs
                .retain(|bug| file.combine.seeded_bugs().any(|own| own == bug));
            let is_missing = |release: &String| {
                candidate.all().next().is_some() && candidate.of(release).is_none()
            };
            if let Some(release) = plan.releases().into_iter().find(is_missing) {
                warn(format_args!(
                    "skipping the reproducer of {id}, because release {release} has no build"
                ));
                continue;
            }
            let fixed = FixedFinding {
                id: id.clone(),
                plan: format!("{PREFIX}{}", reproducer.file.trim_end_matches(".toml")),
                build: fix.build.name.clone(),
                is_conclusive: fix.is_conclusive,
                acceptances: fix.acceptances.clone(),
            };
            all.push((fixed, plan));
        }
    }
    Ok(all)
}
