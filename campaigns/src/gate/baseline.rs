//! The speed of the last release by plan, in a file that CI keeps.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};

use super::result::GateResult;
use super::speed::Speed;

const FORMAT: u32 = 1;

/// The speed of a build that has passed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Baseline {
    format: u32,
    /// Releases and digests.
    pub builds: Vec<String>,
    /// By plan, as the gate file names them.
    pub plans: BTreeMap<String, Speed>,
    /// The kinds of machines that they ran on, also by plan.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub machines: BTreeMap<String, String>,
}

impl Baseline {
    pub fn new(
        builds: Vec<String>,
        plans: BTreeMap<String, Speed>,
        machines: BTreeMap<String, String>,
    ) -> Baseline {
        Baseline {
            format: FORMAT,
            builds,
            plans,
            machines,
        }
    }

    /// The speed that a result is compared with. `None` too if the last release ran on another kind of machine.
    pub fn before(&self, result: &GateResult) -> Option<&Speed> {
        let before = self.plans.get(&result.name);
        before.filter(|_| !self.is_of_other_machine(result))
    }

    /// Whether the last release ran a result's plan on another kind of machine.
    pub fn is_of_other_machine(&self, result: &GateResult) -> bool {
        let kinds = self
            .machines
            .get(&result.name)
            .zip(result.trial.machine.as_ref());
        kinds.is_some_and(|(before, now)| before != now)
    }

    pub fn is_slower(&self, result: &GateResult, factor: f64) -> bool {
        let pair = self.before(result).zip(result.speed.as_ref());
        pair.is_some_and(|(before, now)| now.slower_than(before, factor).is_some())
    }

    pub fn read(path: &Path) -> anyhow::Result<Baseline> {
        let text = fs::read_to_string(path).with_context(|| {
            format!(
                "failed to read the baseline {}; a build that passes writes it with --save-baseline",
                path.display()
            )
        })?;
        let baseline: Baseline = serde_json::from_str(&text)
            .with_context(|| format!("the baseline {} can't be used", path.display()))?;
        ensure!(
            baseline.format <= FORMAT,
            "the baseline {} has format {}, this keyquake knows up to {FORMAT}",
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
