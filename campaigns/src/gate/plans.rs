//! Selects the plans of a gate: those of its file, those of the built-in suite, and random ones.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{anyhow, bail, ensure};
use keyquake_plan::names::unknown;
use keyquake_plan::version::newest;
use keyquake_plan::{Plan, Programs};
use keyquake_runner::{HostSupport, RunError, RunErrorKind};
use keyquake_trials::plan_features::features;
use keyquake_trials::progress::warn;
use keyquake_trials::width::Width;
use keyquake_trials::{Coverage, Shard};

use super::blind_spot::BlindSpot;
use super::builds::GateBuilds;
use super::fixes::{self, FixedFinding};
use super::kms;
use super::log::{RANDOM, form_digest};
use super::session::ChosenPlan;
use super::strength::FormChoice;
use super::suite::{OmittedPlan, PlanForm, PlanForms, Suite, SuiteOptions, suite};
use crate::campaign::chooser::{Chooser, GeneratedPlan};
use crate::campaign::file::{CampaignFile, SuiteSelection};
use crate::campaign::named::Named;
use crate::campaign::nightly::TRIAL_OVERHEAD;
use crate::compare::samples::BuildSide;

/// How many times a required random trial that does not complete may be replaced by another one.
const SPARES: usize = 3;
/// A plan with more workloads than this can keep two CPUs busy.
pub(crate) const LIGHT_WORKLOADS_MAX: usize = 10;
/// The prefix of the plans that `startup-guards = true` selects.
const GUARDS: &str = "startup-guards";

pub struct GatePlan {
    /// The plan's name in the suite, its path as written in the gate file, or [`RANDOM`].
    pub name: String,
    pub plan: Plan,
    /// What the plan tests, if it is built in.
    pub question: Option<String>,
    /// The forms of a built-in plan.
    pub forms: Option<Arc<PlanForms>>,
    /// The form that the record of the previous release leads to.
    pub recorded: FormChoice,
    /// Whether the record has enough trials of that form. Otherwise, the gate may weaken it further.
    pub is_decided: bool,
    /// See [`PlanSamples::is_repeatable`](crate::compare::samples::PlanSamples::is_repeatable).
    pub is_repeatable: bool,
    /// The faults and settings from the gate file that a random plan was generated from.
    pub named: BTreeSet<Named>,
    /// The replacements for a random plan.
    pub spares: Vec<GeneratedPlan>,
}

impl GatePlan {
    fn fixed(name: String, plan: Plan, question: Option<String>) -> GatePlan {
        let (named, spares) = (BTreeSet::new(), Vec::new());
        GatePlan {
            name,
            plan,
            question,
            forms: None,
            recorded: FormChoice::default(),
            is_decided: false,
            is_repeatable: false,
            named,
            spares,
        }
    }

    pub fn random(
        GeneratedPlan { plan, named, .. }: GeneratedPlan,
        spares: Vec<GeneratedPlan>,
    ) -> GatePlan {
        GatePlan {
            named,
            spares,
            ..GatePlan::fixed(RANDOM.to_owned(), plan, None)
        }
    }

    /// Returns whether few trials of such plans may run concurrently. See [`heavy_trials_max`].
    pub(super) fn is_heavy(&self) -> bool {
        self.forms.is_some() && self.plan.workloads.len() > LIGHT_WORKLOADS_MAX
    }

    pub(super) fn can_be_weakened(&self) -> bool {
        self.forms
            .as_ref()
            .is_some_and(|forms| !forms.steps().is_empty())
    }

    pub(super) fn in_form(&self, form: &PlanForm) -> anyhow::Result<Plan> {
        match &self.forms {
            Some(forms) if !form.is_empty() => forms.plan(form),
            _ => Ok(self.plan.clone()),
        }
    }

    /// Describes the plan in a form. `owner` has the findings that have weakened it.
    pub(super) fn chosen(
        &self,
        choice: &FormChoice,
        owner: &str,
        builds_differ: bool,
    ) -> anyhow::Result<ChosenPlan> {
        let plan = self.in_form(&choice.form)?;
        let mut chosen = ChosenPlan {
            name: self.name.clone(),
            plan: form_digest(&plan, &choice.form)?,
            is_repeatable: self.is_repeatable,
            ..ChosenPlan::default()
        };
        if let Some(forms) = &self.forms {
            chosen.situations = forms.situations(&choice.form, &plan, builds_differ);
            chosen.blind_spots = BlindSpot::of_form(&self.name, forms, choice, owner);
            chosen.is_about_encryption = forms.is_about_encryption();
        }
        Ok(chosen)
    }

    pub fn with_spares(&self) -> impl Iterator<Item = &Plan> {
        std::iter::once(&self.plan).chain(self.spares.iter().map(|spare| &spare.plan))
    }
}

pub struct GatePlans {
    pub all: Vec<GatePlan>,
    /// The name of each plan that this host can't run, and the reason.
    pub omitted: Vec<(String, String)>,
    /// The names of the plans that the gate file lists, whether or not they are omitted.
    pub listed: Vec<String>,
    /// See [`Suite::inapplicable`].
    pub inapplicable: Vec<OmittedPlan>,
    pub fixed: Vec<FixedFinding>,
}

impl GatePlans {
    /// Returns the plans of a gate file in `dir`. The same seed yields the same plans, regardless of the number of
    /// `spares` per random plan. The reproducers of fixed findings are read from `results` by default.
    pub fn of(
        file: &CampaignFile,
        (dir, results): (&Path, Option<&Path>),
        builds: &GateBuilds,
        host: &HostSupport,
        seed: u64,
        spares: usize,
    ) -> anyhow::Result<GatePlans> {
        let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
        // The log identifies a plan by its name and digest.
        for fixed in file.plans.iter().filter(|one| seen.insert(&one.file)) {
            let name = fixed.file.strip_prefix(dir).unwrap_or(&fixed.file);
            let plan = file.read_plan(fixed)?;
            all.push(GatePlan::fixed(name.display().to_string(), plan, None));
        }
        let listed = Vec::from_iter(all.iter().map(|one| one.name.clone()));
        let mut fixed = Vec::new();
        for (finding, plan) in fixes::read(file, results, &builds.candidate)? {
            // The findings of a group share a reproducer.
            if all.iter().all(|one| one.name != finding.plan) {
                all.push(GatePlan::fixed(finding.plan.clone(), plan, None));
            }
            fixed.push(finding);
        }
        let Suite {
            plans,
            omitted,
            inapplicable,
        } = built_in(file, builds, seed)?;
        all.extend(plans.into_iter().map(|one| GatePlan {
            is_repeatable: !one.forms.has_race() && !file.gate.has_rounds(),
            forms: Some(Arc::new(one.forms)),
            ..GatePlan::fixed(one.name, one.plan, Some(one.question))
        }));
        all.extend(random(file, &builds.candidate, host, seed, spares)?);
        ensure!(
            !all.is_empty() || !omitted.is_empty(),
            "the gate has no trials; set `suite = true` or `random` in [gate], or add a [[plan]]"
        );
        let omitted = omitted
            .into_iter()
            .map(|one| (one.name, one.reason))
            .collect();
        let plans = GatePlans {
            all,
            omitted,
            listed,
            inapplicable,
            fixed,
        };
        plans.warn_of_unknown(&file.gate.inconclusive);
        Ok(plans)
    }

    /// Fails if the builds cannot run here, or if a plan of the gate file is invalid. Moves the plans whose faults this
    /// host cannot inject to `omitted`, which makes the gate inconclusive.
    pub fn fit_to_host(&mut self, builds: &GateBuilds, host: &HostSupport) -> Result<(), RunError> {
        // This tests the engine, so it comes before the check that reports an engine that does not work.
        let reasons = Vec::from_iter(self.all.iter().map(|one| host.missing(&one.plan).pop()));
        builds.check(self.all.iter().map(|one| &one.plan), host)?;
        for one in self
            .all
            .iter()
            .filter(|one| self.listed.contains(&one.name))
        {
            match host.check(&one.plan, &builds.programs(&one.plan, BuildSide::Candidate)) {
                Err(error) if error.kind == RunErrorKind::Plan => {
                    return Err(error.context(format!("cannot run the plan {}", one.name)));
                }
                _ => {}
            }
        }
        for (one, missing) in std::mem::take(&mut self.all).into_iter().zip(reasons) {
            match missing {
                None => self.all.push(one),
                // All random plans have the same name.
                Some(_) if self.omitted.iter().any(|(name, _)| *name == one.name) => {}
                Some(missing) => self.omitted.push((one.name, missing.why)),
            }
        }
        Ok(())
    }

    /// Warns of each entry in `inconclusive` that names no plan of this gate.
    fn warn_of_unknown(&self, inconclusive: &[PathBuf]) {
        let mut names = vec![RANDOM];
        names.extend(self.all.iter().map(|one| one.name.as_str()));
        names.extend(self.omitted.iter().map(|(name, _)| name.as_str()));
        names.extend(self.inapplicable.iter().map(|one| one.name.as_str()));
        for name in inconclusive.iter().map(|name| name.to_string_lossy()) {
            if !names.contains(&&*name) {
                let message =
                    format!("`inconclusive` lists `{name}`, but the gate has no such plan");
                warn(unknown(message, &name, &names));
            }
        }
    }
}

/// Returns how many trials of heavy plans may run concurrently. More would starve each other into overtime, which costs
/// far more than waiting does.
pub(super) fn heavy_trials_max() -> usize {
    Width::measured().now.div_ceil(2)
}

/// Returns the number of replacements for each random trial. With the suite, random trials are optional and have none.
pub fn spares_per_trial(file: &CampaignFile) -> usize {
    if file.gate.suite.is_on() { 0 } else { SPARES }
}

/// Returns the part of the suite that the gate file selects.
fn built_in(file: &CampaignFile, builds: &GateBuilds, seed: u64) -> anyhow::Result<Suite> {
    let rules = &file.gate;
    ensure!(
        !rules.startup_guards || keyquake_systems::facts(file.system).has_rollout,
        "`startup-guards` needs a store with the staged encryption rollout; remove it from [gate]"
    );
    ensure!(
        !rules.rollback || rules.suite.is_on() && builds.previous.is_some(),
        "`rollback` needs the suite and a previous release; set `suite = true` in [gate], and pass --previous-binary"
    );
    if !rules.suite.is_on() && !rules.startup_guards {
        return Ok(Suite::default());
    }
    let mut suite = suite(&SuiteOptions {
        system: file.system,
        release: release(file, builds),
        runtime: file.combine.runtimes()[0],
        upgrade: builds.previous.is_some(),
        rollback: rules.rollback,
        kms: kms::for_suite(file, builds, release(file, builds)),
        seed,
    })?;
    if let SuiteSelection::Plans(selected) = &rules.suite {
        if let Some(one) = suite
            .inapplicable
            .iter()
            .find(|one| selected.contains(&one.name))
        {
            bail!(
                "the plan `{}` does not apply ({}); remove it from `suite`",
                one.name,
                one.reason
            );
        }
        let omitted = suite.omitted.iter().map(|one| one.name.as_str());
        let names: Vec<&str> = suite
            .plans
            .iter()
            .map(|one| one.name.as_str())
            .chain(omitted)
            .collect();
        if let Some(name) = selected.iter().find(|name| !names.contains(&name.as_str())) {
            let error = anyhow!(
                "the suite for these builds has no plan `{name}`; it has {}",
                names.join(", ")
            );
            return Err(unknown(error, name, &names));
        }
    }
    let is_selected = |name: &str| {
        rules.suite.has(name)
            || rules.startup_guards && name.starts_with(GUARDS)
            || name.starts_with("rollback")
    };
    suite.plans.retain(|one| is_selected(&one.name));
    suite.omitted.retain(|one| is_selected(&one.name));
    suite.inapplicable.retain(|one| is_selected(&one.name));
    Ok(suite)
}

/// Returns the release as which both builds run the suite, or `None` for the store's newest one. The previous release
/// takes precedence, because it can't run plans for features that it does not have.
fn release<'a>(file: &'a CampaignFile, builds: &'a GateBuilds) -> Option<&'a str> {
    let named = |programs: &'a Programs| {
        // A binary without a release name is the newest release.
        let names: Vec<&str> = programs
            .all()
            .map(|(release, _)| release)
            .collect::<Option<_>>()?;
        newest(names.iter().copied())
            .ok()
            .flatten()
            .or(names.last().copied())
    };
    // Skip values that assign a release to each node, such as `n1=…,n2=…`.
    let listed = file
        .combine
        .release
        .iter()
        .find(|release| !release.contains('='));
    (builds.previous.as_ref().and_then(named))
        .or(listed.map(String::as_str))
        .or_else(|| named(&builds.candidate))
}

/// Fails if no random trial fits in the gate's time limit. Only warns if the gate can pass without these trials.
fn check_trial_time(file: &CampaignFile) -> anyhow::Result<()> {
    let (rules, trial) = (&file.gate, file.time + TRIAL_OVERHEAD);
    if trial > rules.limit {
        let message = format!(
            "the gate's `limit` of {} is too short for one random trial, which takes {}; raise `limit`, or lower \
             `time`, which is the length of each trial",
            humantime::format_duration(rules.limit),
            humantime::format_duration(trial)
        );
        ensure!(
            rules.suite.is_on() || rules.inconclusive.contains(&RANDOM.into()),
            message
        );
        warn(message);
    }
    Ok(())
}

fn random(
    file: &CampaignFile,
    binaries: &Programs,
    host: &HostSupport,
    seed: u64,
    spares: usize,
) -> anyhow::Result<Vec<GatePlan>> {
    let count = file.gate.random;
    let mut random: Vec<GatePlan> = Vec::new();
    if count == 0 {
        return Ok(random);
    }
    check_trial_time(file)?;
    file.combine.check_cluster_sizes()?;
    let host = host.capabilities(file.combine.runtimes());
    let mut chooser = Chooser::new(file, binaries, host, seed, Shard::UNSHARDED);
    let mut coverage = Coverage::default();
    chooser.validate(&mut coverage)?;
    for number in 0..count * (1 + spares) {
        let generated = chooser.next_for_gate(&mut coverage)?;
        coverage.start(&features(&generated.plan));
        if number < count {
            random.push(GatePlan::random(generated, Vec::new()));
        } else {
            random[number % count].spares.push(generated);
        }
    }
    Ok(random)
}
