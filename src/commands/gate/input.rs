//! Combines the options of `keyquake gate` with its file and the repository's defaults.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, ensure};
use keyquake_campaigns::campaign::file::CampaignFile;
use keyquake_campaigns::campaign::kms::check_servers;
use keyquake_campaigns::campaign::named::Untried;
use keyquake_campaigns::campaign::releases::drop_missing_releases;
use keyquake_campaigns::gate::baseline::Baseline;
use keyquake_campaigns::gate::blind_spot::BlindSpot;
use keyquake_campaigns::gate::builds::{GateBuilds, GateIdentities, describe};
use keyquake_campaigns::gate::fixes;
use keyquake_campaigns::gate::identity::short_name;
use keyquake_campaigns::gate::log::{RANDOM, digest};
use keyquake_campaigns::gate::plans::{GatePlans, spares_per_trial};
use keyquake_campaigns::gate::record::excerpt;
use keyquake_campaigns::gate::recorded::RecordExcerpt;
use keyquake_campaigns::gate::report::TestedBuilds;
use keyquake_campaigns::gate::session::GateOutline;
use keyquake_results::shell_quote;
use keyquake_runner::HostSupport;
use keyquake_trials::binaries;
use keyquake_trials::setup::{TrialSetup, network_mode};
use keyquake_trials::width::Width;

use crate::cli::GateArgs;
use crate::cli::defaults;
use crate::commands::quoted_options::quoted_options;
use crate::commands::sharding::share_options;
use crate::exit::{Failure, input, run_failure};

/// The settings of a gate without a file.
const DEFAULT_FILE: &str =
    "format = 1\nknown = \"known-findings.toml\"\n[gate]\nsuite = true\nlimit = \"1h\"\n";

const SUITE_TRIALS_PER_CPU: u32 = 2;

pub struct GateInput<'a> {
    pub args: &'a GateArgs,
    pub file: CampaignFile,
    pub builds: GateBuilds,
    baseline: Baseline,
    /// The faults and settings that the random trials must cover.
    configured: Untried,
    /// The releases of random trials that have no binary.
    pub missing_releases: Vec<String>,
}

impl<'a> GateInput<'a> {
    pub fn read(args: &'a GateArgs) -> anyhow::Result<Self> {
        let mut file = match &args.file {
            Some(path) => CampaignFile::read(path)?,
            None => default_file(args)?,
        };
        ensure!(
            !args.save_baseline || file.gate.baseline.is_some(),
            "--save-baseline requires a file name; set `baseline` in the [gate] table of a gate file"
        );
        if args.record.is_some() {
            (file.gate.random, file.gate.baseline) = (0, None);
        }
        let baseline = match &file.gate.baseline {
            // With `--save-baseline`, the baseline file may be missing, because the first gate run creates it.
            Some(path) if path.exists() || !args.save_baseline => Baseline::read(path)?,
            _ => Baseline::default(),
        };
        file.select_runtime(args.runtime, false);
        let builds = builds(args, &file)?;
        let mut configured = Untried::default();
        if file.gate.random > 0 {
            check_servers(&file.combine.kms)?;
            configured = Untried::for_random_trials(&file);
        }
        file.select_runtime(args.runtime, builds.has_images());
        let missing_releases = drop_missing_releases(&mut file, &builds.candidate)?;
        Ok(GateInput {
            args,
            file,
            builds,
            baseline,
            configured,
            missing_releases,
        })
    }

    /// Returns the path of the gate file, or a name for a gate without one.
    pub fn path(&self) -> &'a Path {
        self.args.file.as_deref().unwrap_or(Path::new("gate"))
    }

    /// Returns the initial number of concurrent trials. The built-in plans send few requests, so more of them fit on a host.
    pub fn parallel(&self) -> u32 {
        self.args.parallel.unwrap_or_else(|| {
            if self.file.gate.suite.is_on() {
                SUITE_TRIALS_PER_CPU * Width::measured().now as u32
            } else {
                2
            }
        })
    }

    /// Returns the concurrency limit. Overload makes the suite's trials inconclusive and triggers old bugs, so the default
    /// adapts to it.
    pub fn width(&self) -> Width {
        if self.args.parallel.is_none() && self.file.gate.suite.is_on() {
            Width::around(self.parallel())
        } else {
            Width::fixed(Some(self.parallel()))
        }
    }

    pub fn plans(&self, host: &HostSupport) -> anyhow::Result<GatePlans> {
        let dir = self.path().parent().unwrap_or(Path::new(""));
        // A dry run only counts the replacements, which are slow to generate.
        let spares = if self.args.dry_run {
            0
        } else {
            spares_per_trial(&self.file)
        };
        // The hosts of a sharded gate have different results, but must agree on the plans.
        let is_shared = self.args.share.share.is_some() || self.file.share.is_some();
        let results =
            (!is_shared && self.args.record.is_none()).then_some(&*self.args.results.root);
        GatePlans::of(
            &self.file,
            (dir, results),
            &self.builds,
            host,
            self.args.seed,
            spares,
        )
    }

    /// Locks the work directory. Call this before starting any thread.
    pub fn setup(&self) -> Result<TrialSetup, Failure> {
        let network = network_mode(&self.file.runtimes().map_err(input)?);
        Ok(TrialSetup::open(
            &self.args.results.root,
            (".gate", "gate"),
            network,
            self.builds.candidate.clone(),
        )?)
    }

    /// Identifies the builds, and omits the plans that this host cannot run. Fails if the gate cannot run at all.
    pub fn prepare(
        &self,
        plans: &mut GatePlans,
        host: &HostSupport,
    ) -> Result<GateIdentities, Failure> {
        let identities = self
            .builds
            .identify(plans.all.iter().map(|one| &one.plan))
            .map_err(input)?;
        plans.fit_to_host(&self.builds, host).map_err(run_failure)?;
        Ok(identities)
    }

    /// Reads the record of the previous release, and gives the plans the forms that it decides.
    pub fn record(
        &self,
        plans: &mut GatePlans,
        identities: &GateIdentities,
    ) -> anyhow::Result<Option<RecordExcerpt>> {
        if !identities.previous.is_fixed {
            return Ok(None);
        }
        let previous = short_name(&identities.previous.parts);
        excerpt::read(
            &self.args.results.root,
            self.file.system.as_str(),
            &previous,
            &mut plans.all,
        )
    }

    pub fn outline(
        &self,
        plans: &GatePlans,
        identities: &GateIdentities,
    ) -> anyhow::Result<GateOutline> {
        let rules = &self.file.gate;
        let mut digested = Vec::new();
        for one in plans.all.iter().filter(|one| one.name != RANDOM) {
            digested.push((one.name.clone(), digest(&one.plan)?));
        }
        let omitted = plans.omitted.iter().map(|(name, _)| name.clone());
        digested.extend(
            omitted
                .clone()
                .filter(|name| name != RANDOM)
                .map(|name| (name, String::new())),
        );
        let built_in = plans.all.iter().filter(|one| one.question.is_some());
        Ok(GateOutline {
            plans: digested,
            omitted: omitted.clone().collect(),
            random: rules.random,
            seed: self.args.seed,
            programs: identities.candidate.parts.clone(),
            words: self.configured.clone(),
            slower: rules.slower,
            inconclusive: rules.inconclusive.clone(),
            baseline: self.baseline.clone(),
            previous: identities.previous.parts.clone(),
            name: None,
            fixed: plans.fixed.clone(),
            block_pre_existing: rules.block_pre_existing,
            suite: built_in
                .map(|one| one.name.clone())
                .chain(omitted.filter(|name| {
                    name != RANDOM
                        && !name.starts_with(fixes::PREFIX)
                        && plans.listed.iter().all(|listed| listed != name)
                }))
                .collect(),
            is_random_optional: rules.suite.is_on(),
            blind_spots: plans
                .inapplicable
                .iter()
                .flat_map(|one| {
                    one.untested
                        .iter()
                        .map(|what| BlindSpot::new(&one.name, what, &one.reason))
                })
                .collect(),
        })
    }

    pub fn tested(&self, plans: &GatePlans, identities: &GateIdentities) -> TestedBuilds {
        // A listed plan names its own store, which can differ from that of the gate file.
        let systems: BTreeSet<&str> = plans
            .all
            .iter()
            .map(|one| one.plan.cluster.system.as_str())
            .collect();
        let on_path = plans
            .all
            .iter()
            .find_map(|one| one.plan.cluster.system.on_path().ok().flatten());
        TestedBuilds {
            system: Vec::from_iter(systems).join(", "),
            candidate: describe(&self.builds.candidate)
                .or(on_path.map(|path| path.display().to_string()))
                .unwrap_or_else(|| "the store that is built into keyquake".to_owned()),
            previous: self.builds.previous.as_ref().and_then(describe),
            are_identical: identities.are_identical(),
        }
    }

    /// Returns a command line that runs this gate again.
    pub fn command(&self) -> String {
        let args = self.args;
        let mut argv = vec!["keyquake gate".to_owned()];
        argv.extend(args.file.iter().map(|file| shell_quote(file.as_os_str())));
        argv.extend(quoted_options(&[
            ("--system", args.system.as_slice()),
            ("--binary", &args.candidate.binary),
            ("--image", &args.candidate.image),
            ("--previous-binary", &args.previous_binary),
            ("--previous-image", &args.previous_image),
        ]));
        argv.extend(args.runtime.map(|runtime| format!("--runtime {runtime}")));
        let results = shell_quote(args.results.root.as_os_str());
        argv.push(format!(
            "--seed {}{} --results {results}",
            args.seed,
            (args.parallel).map_or(String::new(), |trials| format!(" --parallel {trials}"))
        ));
        argv.extend(args.save_baseline.then(|| "--save-baseline".to_owned()));
        argv.extend(share_options(&args.share));
        argv.join(" ")
    }
}

fn default_file(args: &GateArgs) -> anyhow::Result<CampaignFile> {
    let mut file = CampaignFile::parse(DEFAULT_FILE)?;
    // The reference store is not a default here, because a gate that tests it by accident would always pass.
    file.system = match &args.system {
        Some(name) => name.parse()?,
        None => defaults()
            .system
            .context("no store to test; pass --system, or a gate file")?,
    };
    file.known = defaults().known.clone().or(file.known);
    if args.candidate.image.is_empty() && args.previous_image.is_empty() {
        file.combine.runtime.extend(defaults().runtime);
    }
    Ok(file)
}

fn builds(args: &GateArgs, file: &CampaignFile) -> anyhow::Result<GateBuilds> {
    let runtime = file.combine.runtimes()[0];
    let mut candidate = if args.file.is_some() && args.candidate.is_empty() {
        file.programs()?
    } else {
        args.candidate.for_store(file.system, runtime)?
    };
    let sources = [
        (&args.previous_binary, &args.previous_image),
        (&file.gate.previous_binary, &file.gate.previous_image),
    ];
    let previous = (sources.into_iter())
        .find(|(binaries, images)| binaries.len() + images.len() > 0)
        .map(|(binaries, images)| {
            binaries::parse(binaries, images).context("invalid previous release")
        })
        .transpose()?;
    // An upgrade runs both builds, so a candidate from the `PATH` must be named too.
    if previous.is_some() && file.gate.suite.is_on() || args.record.is_some() {
        candidate = candidate.or_on_path(file.system)?;
    }
    Ok(GateBuilds {
        // A record has the trials that a gate would run on its previous release.
        previous: args.record.map(|_| candidate.clone()).or(previous),
        candidate,
    })
}
