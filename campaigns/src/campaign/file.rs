//! The campaign file: the store, and what is combined.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use keyquake_operator::Leaders;
use keyquake_plan::{Encryption, Programs, RuntimeName, names};
use keyquake_systems::{SystemError, SystemName, in_folder, text_file};
use keyquake_trials::programs::{self, split_release};
use serde::{Deserialize, Deserializer, de};
use toml::Table;

const FORMAT: u32 = 1;
/// The example for stores with releases and keys, which an operator changes.
const EXAMPLE: &str = include_str!("example.toml");
/// The example for all other stores.
const STORE_EXAMPLE: &str = include_str!("store-example.toml");

/// What `keyquake campaign --example` prints for this store, a name or the path of its file.
pub fn example(word: &str) -> Result<String, SystemError> {
    for_store(word, EXAMPLE, STORE_EXAMPLE)
}

/// The first text for a store with releases and keys, which an operator changes, and the second for all other stores.
/// The file will name the store by this word.
pub fn for_store(word: &str, text: &str, other: &str) -> Result<String, SystemError> {
    let has_rollout = keyquake_systems::system(word.parse()?).has_rollout();
    let text = if has_rollout { text } else { other };
    let quoted = toml::Value::from(word).to_string();
    Ok(text.replacen("\"{system}\"", &quoted, 1))
}

/// Missing fields have the defaults of `keyquake run`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct CampaignFile {
    pub format: u32,
    #[serde(default = "reference")]
    pub system: SystemName,
    /// As `--binary` has them; paths from this file's folder.
    #[serde(default)]
    pub binary: Vec<String>,
    /// As `--image` has them.
    #[serde(default)]
    pub image: Vec<String>,
    /// How long the workloads of a trial run.
    #[serde(default = "trial_time", deserialize_with = "duration")]
    pub time: Duration,
    /// Bytes that the data of trials may take.
    #[serde(default = "room", deserialize_with = "bytes")]
    pub keep: u64,
    /// The file of known findings, from this file's folder.
    pub known: Option<PathBuf>,
    /// A command for a shell in this file's folder: a campaign runs it for each new finding.
    pub on_new: Option<String>,
    /// Where the results of many machines meet, as `--share` has it; a folder is named from this file's.
    pub share: Option<String>,
    /// This file's folder.
    #[serde(skip)]
    pub folder: PathBuf,
    #[serde(default)]
    pub combine: Combine,
    /// Plans that are run again and again.
    #[serde(default, rename = "plan")]
    pub plans: Vec<FixedPlan>,
    #[serde(default)]
    pub gate: GateRules,
}

/// What a build must hold to pass `keyquake gate`.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct GateRules {
    /// Random trials beside the plans.
    pub random: usize,
    /// Trials that would not end within this time are not run.
    #[serde(deserialize_with = "duration")]
    pub limit: Duration,
    /// The file with the speed of the last release, from this file's folder.
    pub baseline: Option<PathBuf>,
    /// A build that is slower than the baseline by this factor does not pass.
    pub slower: f64,
    /// Plans that may be inconclusive; `random` stands for the random trials.
    pub inconclusive: Vec<PathBuf>,
    /// The previous release, in the form of `binary` and `image`.
    pub previous_binary: Vec<String>,
    pub previous_image: Vec<String>,
    /// Whether findings that the previous release has too must be accepted.
    pub block_pre_existing: bool,
    /// Whether to run the built-in plan that triggers each startup guard.
    pub startup_guards: bool,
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
        }
    }
}

/// The choices for each trial.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Combine {
    pub nodes: Vec<u16>,
    /// Numbers of Raft groups.
    pub groups: Vec<u16>,
    /// Where the leaders of several groups are kept.
    pub leaders: Vec<Leaders>,
    pub release: Vec<String>,
    pub encryption: Vec<Encryption>,
    /// One to three at a time, and an operator in three of four trials.
    pub faults: Vec<String>,
    /// Triggers that a fault may have in place of a time, as `when` in a plan.
    pub when: Vec<Table>,
    /// Calls that the operator never makes.
    pub without: Vec<String>,
    /// Up to four at a time.
    pub workload: Vec<String>,
    /// Operations per second of each workload.
    pub rate: Vec<f64>,
    pub protocol: Vec<String>,
    pub target: Vec<String>,
    pub runtime: Vec<RuntimeName>,
    pub snapshot_every: Vec<u64>,
    /// Seeded bugs of the reference store, to see what a campaign finds. Each trial has one entry, which may name
    /// several with commas.
    pub bug: Vec<String>,
}

/// A plan that is run again and again.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FixedPlan {
    /// From this file's folder.
    pub file: PathBuf,
    /// The plan runs once in this many trials.
    #[serde(default = "now_and_then")]
    pub every: usize,
}

fn reference() -> SystemName {
    SystemName::Reference
}

fn trial_time() -> Duration {
    Duration::from_secs(40)
}

fn now_and_then() -> usize {
    10
}

fn room() -> u64 {
    20_000_000_000
}

fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(deserializer)?;
    let time = humantime::parse_duration(&text);
    time.map_err(|error| {
        de::Error::custom(format!("{text:?} is no duration ({error}); write \"40s\""))
    })
}

fn bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    const UNITS: [(&str, u64); 4] = [
        ("TB", 1_000_000_000_000),
        ("GB", 1_000_000_000),
        ("MB", 1_000_000),
        ("GiB", 1 << 30),
    ];
    let text = String::deserialize(deserializer)?;
    let size = UNITS.iter().find_map(|(unit, bytes)| {
        let number: u64 = text.strip_suffix(unit)?.trim_end().parse().ok()?;
        number.checked_mul(*bytes)
    });
    size.ok_or_else(|| de::Error::custom(format!("{text:?} is no amount of room; write \"20GB\"")))
}

impl CampaignFile {
    /// Reads a file, and makes its paths relative to the current folder.
    pub fn read(path: &Path) -> anyhow::Result<CampaignFile> {
        let text = text_file::read(path)
            .with_context(|| format!("failed to read the campaign {}", path.display()))?;
        let folder = path.parent().unwrap_or(Path::new(""));
        let file = in_folder(folder, || CampaignFile::parse(&text)).map(|file| file.within(folder));
        file.with_context(|| format!("the campaign {} can't be used", path.display()))
    }

    pub fn parse(text: &str) -> anyhow::Result<CampaignFile> {
        let file: CampaignFile =
            toml::from_str(text).map_err(|error| names::unknown_in_file(&error))?;
        ensure!(
            file.format <= FORMAT,
            "it has format {}, this keyquake knows up to {FORMAT}",
            file.format
        );
        ensure!(
            file.time >= Duration::from_secs(5),
            "a trial of {} is too short to judge anything: give it 5s or more",
            humantime::format_duration(file.time)
        );
        ensure!(
            file.gate.slower > 1.0,
            "`slower` is {}: a build that is as fast as the last one must pass, so it has to be above 1",
            file.gate.slower
        );
        for FixedPlan { file, every } in &file.plans {
            ensure!(*every > 0, "{}: `every` must be 1 or more", file.display());
        }
        Ok(file)
    }

    pub fn programs(&self) -> anyhow::Result<Programs> {
        programs::parse(&self.binary, &self.image)
    }

    fn within(mut self, folder: &Path) -> CampaignFile {
        // A folder without a name is the current one.
        self.folder = Path::new(".").join(folder);
        for word in self.binary.iter_mut().chain(&mut self.gate.previous_binary) {
            let (release, path) = split_release(word);
            let release = release.map_or(String::new(), |release| format!("{release}="));
            *word = format!("{release}{}", folder.join(path).display());
        }
        for plan in &mut self.plans {
            plan.file = folder.join(&plan.file);
        }
        self.known = self.known.map(|known| folder.join(known));
        self.share = self.share.map(|share| match share.contains("://") {
            true => share,
            false => folder.join(share).display().to_string(),
        });
        self.gate.baseline = self.gate.baseline.map(|baseline| folder.join(baseline));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_is_a_campaign() {
        for system in SystemName::all() {
            let file = CampaignFile::parse(&example(system.as_str()).unwrap()).unwrap();
            assert_eq!((file.system, file.keep), (system, 20_000_000_000));
            assert!(file.combine.faults.len() > 1);
        }
    }

    #[test]
    fn paths_are_from_the_folder_of_the_file() {
        let text = "format = 1\nsystem = \"elastickv\"\nbinary = [\"6b=./a\", \"/b\"]\nknown = \"k.toml\"\n\
                    [[plan]]\nfile = \"p.toml\"\nevery = 5\n";
        let file = CampaignFile::parse(text).unwrap().within(Path::new("x"));
        assert_eq!(file.binary, ["6b=x/./a", "/b"]);
        assert_eq!(file.known.unwrap(), Path::new("x/k.toml"));
        assert_eq!(file.plans[0].file, Path::new("x/p.toml"));
    }

    #[test]
    fn what_makes_no_sense_is_refused_in_words() {
        for (text, expected) in [
            ("format = 2", "format 2"),
            ("format = 1\ntime = \"1s\"", "too short"),
            ("format = 1\nkeep = \"20\"", "write \"20GB\""),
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
