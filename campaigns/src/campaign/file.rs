//! The campaign file, which specifies the store under test and the faults and settings for its random trials.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use keyquake_nemesis::{FAULTS, FaultKind};
use keyquake_operator::{CATALOGUE, Leaders};
use keyquake_plan::untried::OPERATOR;
use keyquake_plan::{Encryption, Plan, Programs, RuntimeName, size};
use keyquake_systems::user_path::resolve;
use keyquake_systems::{SystemName, duration_text, in_directory, text_file, toml_text};
use keyquake_trials::binaries::{self, resolve_spec};
use serde::{Deserialize, Deserializer, de};
use toml::Table;

use super::kms::KekSource;

const FORMAT: u32 = 1;
/// The value of `variant` that selects the store's own settings.
pub const DEFAULT_VARIANT: &str = "default";

/// A parsed campaign file. Missing fields have the defaults of `keyquake run`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct CampaignFile {
    pub format: u32,
    #[serde(default = "reference")]
    pub system: SystemName,
    /// The store's binaries, in the syntax of `--binary`. Paths are relative to this file's directory.
    #[serde(default)]
    pub binary: Vec<String>,
    /// The store's images, in the syntax of `--image`.
    #[serde(default)]
    pub image: Vec<String>,
    /// How long the workloads of a trial run.
    #[serde(default = "trial_time", with = "duration_text")]
    pub time: Duration,
    /// The storage limit for trial data, in bytes.
    #[serde(default = "default_keep", deserialize_with = "bytes")]
    pub keep: u64,
    /// The file of known findings, relative to this file's directory.
    pub known: Option<PathBuf>,
    /// A shell command that a campaign runs in this file's directory for each new group of findings.
    pub on_new: Option<String>,
    /// The directory or S3 bucket to which shards upload their results, in the syntax of `--share`. Paths are relative
    /// to this file's directory.
    pub share: Option<String>,
    /// The directory that contains this file.
    #[serde(skip)]
    pub folder: PathBuf,
    /// The value of `--runtime`, which also applies to the fixed plans.
    #[serde(skip)]
    runtime: Option<RuntimeName>,
    /// The reason why trials on this host cannot have file triggers.
    #[serde(skip)]
    pub no_file_triggers: Option<String>,
    #[serde(default)]
    pub combine: Combine,
    /// Fixed plans that run periodically.
    #[serde(default, rename = "plan")]
    pub plans: Vec<FixedPlan>,
    #[serde(default)]
    pub gate: GateRules,
}

/// The requirements that a build must meet to pass `keyquake gate`.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct GateRules {
    /// The number of random trials to run in addition to the plans.
    pub random: usize,
    /// The time limit. Trials that would not finish within it are not started.
    #[serde(with = "duration_text")]
    pub limit: Duration,
    /// The file that records the performance of the last release, relative to this file's directory.
    pub baseline: Option<PathBuf>,
    /// A build fails the gate if it is slower than the baseline by more than this factor.
    pub slower: f64,
    /// The plans that are allowed to be inconclusive. The name `random` refers to the random trials.
    pub inconclusive: Vec<PathBuf>,
    /// The binaries and images of the previous release, in the same syntax as `binary` and `image`.
    pub previous_binary: Vec<String>,
    pub previous_image: Vec<String>,
    /// Whether findings that also occur in the previous release block the gate, unless they are accepted.
    pub block_pre_existing: bool,
    /// Whether to run the built-in plans that trigger the startup guards, even without the rest of the suite.
    pub startup_guards: bool,
    pub suite: SuiteSelection,
    /// Whether the suite also rolls the cluster back to the previous release.
    pub rollback: bool,
    /// A copy of the campaigns' `reproducers` directory, relative to this file's directory.
    pub reproducers: Option<PathBuf>,
    rounds: Option<NonZeroUsize>,
}

/// The built-in plans that a gate runs.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged, expecting = "expected true, false or a list of plan names")]
pub enum SuiteSelection {
    All(bool),
    Plans(Vec<String>),
}

impl SuiteSelection {
    pub fn is_on(&self) -> bool {
        match self {
            SuiteSelection::All(is_on) => *is_on,
            SuiteSelection::Plans(names) => !names.is_empty(),
        }
    }

    pub fn has(&self, plan: &str) -> bool {
        match self {
            SuiteSelection::All(is_on) => *is_on,
            SuiteSelection::Plans(names) => names.iter().any(|name| name == plan),
        }
    }
}

/// The default of `rounds` in a gate with the suite. Fewer would miss too many intermittent data losses.
pub(crate) const SUITE_ROUNDS: usize = 3;

impl GateRules {
    /// Returns whether `rounds` is set. It then also applies to the built-in plans that have no race.
    pub fn has_rounds(&self) -> bool {
        self.rounds.is_some()
    }

    /// Returns how often a plan that is repeated runs on the candidate if there is time.
    pub fn rounds(&self) -> usize {
        self.rounds.map_or(
            if self.suite.is_on() { SUITE_ROUNDS } else { 1 },
            NonZeroUsize::get,
        )
    }
}

impl Default for GateRules {
    fn default() -> Self {
        GateRules {
            random: 0,
            limit: Duration::from_secs(30 * 60),
            baseline: None,
            slower: 2.0,
            inconclusive: Vec::new(),
            previous_binary: Vec::new(),
            previous_image: Vec::new(),
            block_pre_existing: false,
            startup_guards: false,
            suite: SuiteSelection::All(false),
            rollback: false,
            reproducers: None,
            rounds: None,
        }
    }
}

/// The `[combine]` table, which lists the faults and settings that each random trial picks from.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Combine {
    pub nodes: Vec<u16>,
    /// The possible numbers of Raft groups.
    pub groups: Vec<u16>,
    /// The leader placements to test if there are several Raft groups: `together` or `apart`.
    pub leaders: Vec<Leaders>,
    pub release: Vec<String>,
    pub encryption: Vec<Encryption>,
    /// The sources of the key-encryption key: `file` (the default), `vault` or `aws`.
    pub kms: Vec<KekSource>,
    /// The configuration variants to test. Each is a name from the store file, or [`DEFAULT_VARIANT`].
    pub variant: Vec<String>,
    /// The faults to test. Each trial picks one to three of them. If the list contains `operator`, some trials
    /// also have operator steps.
    pub faults: Vec<String>,
    /// Triggers that may replace the start time of a fault, in the syntax of a plan's `when`.
    pub when: Vec<Table>,
    /// The admin calls that operator steps must never make.
    pub without: Vec<String>,
    /// Each trial runs up to four of these workloads.
    pub workload: Vec<String>,
    /// Operations per second of each workload.
    pub rate: Vec<f64>,
    pub protocol: Vec<String>,
    pub target: Vec<String>,
    pub runtime: Vec<RuntimeName>,
    pub snapshot_every: Vec<u64>,
    /// Seeded bugs of the reference store, for measuring what a campaign detects. Each trial uses one entry, which
    /// may be a comma-separated list.
    pub bug: Vec<String>,
}

impl Combine {
    /// Returns the runtimes of random trials and of the gate's suite.
    pub fn runtimes(&self) -> &[RuntimeName] {
        match self.runtime[..] {
            [] => &[RuntimeName::Process],
            _ => &self.runtime,
        }
    }

    /// Fails with all listed faults that need more nodes than any trial has.
    pub fn check_cluster_sizes(&self) -> anyhow::Result<()> {
        let Some(&most) = self.nodes.iter().max() else {
            return Ok(());
        };
        let too_large = Vec::from_iter(self.faults.iter().filter_map(|name| {
            let kinds = CATALOGUE.family(name).ok()?;
            let least = kinds.iter().map(|kind| kind.nodes_min).min()?;
            (least > most).then(|| format!("`{name}` needs at least {least} nodes"))
        }));
        ensure!(
            too_large.is_empty(),
            "some faults cannot be used in any trial, because `nodes` is at most {most}: {}; add a larger cluster to \
             `nodes`, or remove them from `faults` in [combine]",
            too_large.join(", ")
        );
        Ok(())
    }

    /// Returns whether a random trial could have this plan's runtime, cluster size, KMS, faults and steps.
    pub fn allows(&self, plan: &Plan) -> bool {
        let (cluster, kinds) = (&plan.cluster, self.fault_kinds());
        let has_steps = self.faults.is_empty() || self.faults.iter().any(|name| name == OPERATOR);
        let is_listed = |kind: &'static FaultKind| {
            if kind.step {
                has_steps
            } else {
                kinds.contains(&kind)
            }
        };
        self.runtimes().contains(&cluster.runtime)
            && (self.nodes.is_empty() || self.nodes.contains(&cluster.nodes))
            && (cluster.kms.is_none() || self.kms.contains(&KekSource(cluster.kms)))
            && plan.faults.iter().all(|fault| is_listed(fault.kind))
    }

    /// Returns the seeded bugs that random trials may have.
    pub fn seeded_bugs(&self) -> impl Iterator<Item = &str> {
        let names = self.bug.iter().flat_map(|entry| entry.split(','));
        names.map(str::trim).filter(|bug| *bug != "none")
    }

    /// Returns whether any random trial may use a KMS.
    pub fn has_kms(&self) -> bool {
        self.kms.iter().any(|source| *source != KekSource::FILE)
    }

    /// Returns the kinds of fault that random trials may use.
    pub fn fault_kinds(&self) -> Vec<&'static FaultKind> {
        if self.faults.is_empty() {
            return FAULTS
                .into_iter()
                .filter(|kind| !kind.only_by_name || (kind.needs_kms && self.has_kms()))
                .collect();
        }
        let families = self
            .faults
            .iter()
            .filter_map(|name| CATALOGUE.family(name).ok());
        families.flatten().collect()
    }
}

/// A plan that a campaign runs periodically.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FixedPlan {
    /// The plan's path, relative to the campaign file's directory.
    pub file: PathBuf,
    /// The plan runs once in this many trials.
    #[serde(default = "default_interval")]
    pub every: usize,
}

fn reference() -> SystemName {
    SystemName::Reference
}

fn trial_time() -> Duration {
    Duration::from_secs(40)
}

fn default_interval() -> usize {
    10
}

fn default_keep() -> u64 {
    20_000_000_000
}

fn bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let text = String::deserialize(deserializer)?;
    size::parse(&text).ok_or_else(|| {
        de::Error::custom(format!(
            "invalid size {text:?}; expected a value such as \"20GB\""
        ))
    })
}

impl CampaignFile {
    /// Selects the runtime. The option overrides the file, and images imply Docker unless the file sets a runtime.
    pub fn select_runtime(&mut self, option: Option<RuntimeName>, has_images: bool) {
        self.runtime = option;
        let implied =
            (has_images && self.combine.runtime.is_empty()).then_some(RuntimeName::Docker);
        if let Some(runtime) = option.or(implied) {
            self.combine.runtime = vec![runtime];
        }
    }

    /// Reads one of the file's fixed plans.
    pub fn read_plan(&self, fixed: &FixedPlan) -> anyhow::Result<Plan> {
        let mut plan = Plan::read(&fixed.file)?;
        plan.cluster.runtime = self.runtime.unwrap_or(plan.cluster.runtime);
        Ok(plan)
    }

    /// Gives the plan of an earlier trial the current description of the store, and one of this file's runtimes.
    pub fn adapt(&self, plan: &mut Plan) {
        let (cluster, runtimes) = (&mut plan.cluster, self.combine.runtimes());
        cluster.system = self.system;
        if !runtimes.contains(&cluster.runtime) {
            (cluster.runtime, cluster.network, cluster.first_port) =
                (runtimes[0], Default::default(), None);
        }
    }

    /// Returns the runtimes of all trials, including the fixed plans.
    pub fn runtimes(&self) -> anyhow::Result<Vec<RuntimeName>> {
        let mut all = self.combine.runtimes().to_vec();
        for fixed in &self.plans {
            all.push(self.read_plan(fixed)?.cluster.runtime);
        }
        Ok(all)
    }

    /// Reads a campaign file, and makes its paths relative to the current directory.
    pub fn read(path: &Path) -> anyhow::Result<CampaignFile> {
        let text = text_file::read(path)
            .with_context(|| format!("failed to read the campaign file {}", path.display()))?;
        let dir = path.parent().unwrap_or(Path::new(""));
        let file = in_directory(dir, || CampaignFile::parse(&text)).map(|file| file.within(dir));
        file.with_context(|| format!("invalid campaign file {}", path.display()))
    }

    pub fn parse(text: &str) -> anyhow::Result<CampaignFile> {
        let file: CampaignFile = toml_text::parse(text)?;
        ensure!(
            file.format <= FORMAT,
            "unsupported format {} (this version of keyquake supports up to {FORMAT})",
            file.format
        );
        ensure!(
            file.time >= Duration::from_secs(5),
            "a trial of {} is too short to check anything; set `time` to 5s or more",
            humantime::format_duration(file.time)
        );
        ensure!(
            file.gate.slower > 1.0,
            "`slower` is {}, but must be above 1; otherwise a build that is as fast as the baseline would fail",
            file.gate.slower
        );
        for FixedPlan { file, every } in &file.plans {
            ensure!(*every > 0, "{}: `every` must be 1 or more", file.display());
        }
        Ok(file)
    }

    pub fn programs(&self) -> anyhow::Result<Programs> {
        binaries::parse(&self.binary, &self.image)
    }

    fn within(mut self, dir: &Path) -> CampaignFile {
        // An empty path means the current directory.
        self.folder = Path::new(".").join(dir);
        for spec in self.binary.iter_mut().chain(&mut self.gate.previous_binary) {
            *spec = resolve_spec(dir, spec);
        }
        for plan in &mut self.plans {
            plan.file = resolve(dir, &plan.file);
        }
        self.known = self.known.map(|known| resolve(dir, known));
        self.share = self.share.map(|share| {
            if share.contains("://") {
                share
            } else {
                resolve(dir, share).display().to_string()
            }
        });
        self.gate.reproducers = self.gate.reproducers.map(|path| resolve(dir, path));
        self.gate.baseline = self.gate.baseline.map(|baseline| resolve(dir, baseline));
        self
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn paths_are_relative_to_the_file() {
        let text = "format = 1\nsystem = \"elastickv\"\nbinary = [\"6b=./a\", \"/b\"]\nknown = \"k.toml\"\n\
                    [[plan]]\nfile = \"p.toml\"\nevery = 5\n";
        let file = CampaignFile::parse(text).unwrap().within(Path::new("x"));
        assert_eq!(file.binary, ["6b=x/./a", "/b"]);
        assert_eq!(file.known.unwrap(), Path::new("x/k.toml"));
        assert_eq!(file.plans[0].file, Path::new("x/p.toml"));
    }

    /// Returns the keys that a table accepts. Serde passes them to the error for an unknown key.
    fn keys<T: de::DeserializeOwned>() -> &'static [&'static str] {
        #[derive(Debug)]
        struct Keys(&'static [&'static str]);
        impl std::fmt::Display for Keys {
            fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(out, "{:?}", self.0)
            }
        }
        impl std::error::Error for Keys {}
        impl de::Error for Keys {
            fn custom<M: std::fmt::Display>(message: M) -> Self {
                panic!("{message}")
            }
            fn unknown_field(_: &str, expected: &'static [&'static str]) -> Self {
                Keys(expected)
            }
        }
        let table = de::value::MapDeserializer::<_, Keys>::new([("?", 0)].into_iter());
        T::deserialize(table).err().expect("an unknown key").0
    }

    #[test]
    fn the_manual_lists_every_key() {
        let page = include_str!("../../../docs/campaign-file.md");
        for (heading, keys) in [
            ("Top-level keys", keys::<CampaignFile>()),
            ("[combine]", keys::<Combine>()),
            ("[[plan]]", keys::<FixedPlan>()),
            ("[gate]", keys::<GateRules>()),
        ] {
            let section = page.split("\n## ").find(|text| text.starts_with(heading));
            let rows = section.expect(heading).lines();
            let listed: BTreeSet<_> = rows
                .filter_map(|row| row.strip_prefix("| `")?.split('`').next())
                .collect();
            assert_eq!(listed, keys.iter().copied().collect(), "{heading}");
        }
    }

    #[test]
    fn rejects_invalid_files() {
        for (text, expected) in [
            ("format = 2", "format 2"),
            ("format = 1\ntime = \"1s\"", "too short"),
            ("format = 1\nkeep = \"20\"", "such as \"20GB\""),
            (
                "format = 1\n[combine]\nfault = [\"kill\"]",
                "did you mean `faults`",
            ),
            ("format = 1\n[[plan]]\nfile = \"x\"\nevery = 0", "1 or more"),
            ("format = 1\n[gate]\nslower = 0.8", "above 1"),
        ] {
            let error = format!("{:#}", CampaignFile::parse(text).unwrap_err());
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
