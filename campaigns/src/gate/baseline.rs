//! The baseline file, which records the performance of the last release under each plan. CI keeps it between gates.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use keyquake_results::counted;
use keyquake_systems::text_file;
use serde::{Deserialize, Serialize};

use super::log::GateTrial;
use super::speed::Speed;
use super::suite::{FINAL_RESTART, PlanForm};

const FORMAT: u32 = 1;

/// The performance of a build that passed the gate.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Baseline {
    format: u32,
    /// The releases and digests of the build.
    pub builds: Vec<String>,
    /// The performance under each plan, keyed by the plan's name in the gate file.
    pub plans: BTreeMap<String, Speed>,
    /// The hardware of the host on which each plan ran.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub machines: BTreeMap<String, String>,
    /// The form of each plan that has several.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub forms: BTreeMap<String, PlanForm>,
}

impl Baseline {
    pub fn new(
        builds: Vec<String>,
        plans: BTreeMap<String, Speed>,
        hosts: BTreeMap<String, String>,
    ) -> Baseline {
        Baseline {
            format: FORMAT,
            builds,
            plans,
            machines: hosts,
            forms: BTreeMap::new(),
        }
    }

    /// Returns the performance of the last release under the same plan as `result`. Returns `None` if it was not
    /// measured, or was measured on different hardware or under another form.
    pub fn before(&self, result: &GateTrial) -> Option<&Speed> {
        let before = self.plans.get(&result.name);
        before.filter(|_| !self.is_from_other_host(result) && !self.is_of_other_form(result))
    }

    fn is_of_other_form(&self, result: &GateTrial) -> bool {
        let steps = |form: Option<&PlanForm>| {
            PlanForm::from_iter(
                form.into_iter()
                    .flatten()
                    .filter(|one| one.step != FINAL_RESTART)
                    .cloned(),
            )
        };
        self.plans.contains_key(&result.name)
            && steps(self.forms.get(&result.name)) != steps(result.form.as_ref())
    }

    /// Returns whether the baseline for the plan of `result` was measured on different hardware.
    pub fn is_from_other_host(&self, result: &GateTrial) -> bool {
        let kinds = self
            .machines
            .get(&result.name)
            .zip(result.trial.machine.as_ref());
        kinds.is_some_and(|(before, now)| before != now)
    }

    /// Returns a warning for each reason why the baseline does not apply to some of the results.
    pub fn warnings(&self, results: &[&GateTrial]) -> impl Iterator<Item = String> {
        let warning = |is_skipped: fn(&Baseline, &GateTrial) -> bool, how: &str| {
            let skipped = BTreeSet::from_iter(
                results
                    .iter()
                    .filter(|one| is_skipped(self, one))
                    .map(|one| &one.name),
            );
            let plans = counted(skipped.len(), "plan");
            (!skipped.is_empty()).then(|| format!("Performance was not compared under {plans}, because the baseline was measured {how}."))
        };
        [
            warning(Baseline::is_from_other_host, "on different hardware"),
            warning(
                Baseline::is_of_other_form,
                "under another form; save it again",
            ),
        ]
        .into_iter()
        .flatten()
    }

    pub fn read(path: &Path) -> anyhow::Result<Baseline> {
        let text = text_file::read(path).with_context(|| {
            format!(
                "failed to read the baseline {}; create it by running a passing gate with --save-baseline",
                path.display()
            )
        })?;
        let baseline: Baseline = serde_json::from_str(&text)
            .with_context(|| format!("invalid baseline {}", path.display()))?;
        ensure!(
            baseline.format <= FORMAT,
            "the baseline {} has unsupported format {} (this version of keyquake supports up to {FORMAT})",
            path.display(),
            baseline.format
        );
        Ok(baseline)
    }

    pub fn write(&self, path: &Path) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self)? + "\n";
        fs::write(path, text).with_context(|| format!("failed to write {}", path.display()))
    }
}
