//! Generates random plans for the next trial on the [agenda](super::agenda), and picks the one that adds the most
//! coverage.
//!
//! Coverage counts pairs of values. The variations of a fault count as values too: a long duration,
//! each clock or network setting, and operator steps during the fault. So do the store's default settings, a restart of
//! an empty store, and a workload at full speed.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};
use keyquake_nemesis::SeededRng;
use keyquake_operator::Leaders;
use keyquake_plan::generate::{self, Aim, HostCapabilities, LIGHT_DIVISOR, PlanOptions, TrialKind};
use keyquake_plan::untried::{NONE, OPERATOR};
use keyquake_plan::{ClusterPlan, Encryption, Plan, Programs};
use keyquake_trials::plan_features::features;
use keyquake_trials::{Coverage, Shard};
use toml::{Table, Value};

use super::agenda::{Agenda, Assignment, Goal};
use super::avoidance::Avoidance;
use super::fault_mix::{FaultMix, promised};
use super::file::{CampaignFile, Combine, DEFAULT_VARIANT};
use super::kms::{KekSource, any_build_has_kms, needs_kms, releases_with_kms};
use super::named::{Named, NamedKind};
use super::preferences::{for_lifecycle, narrow, overdue, within};
use super::releases::{assumed_release, warn_of_unknown_stages};

/// The number of random plans from which each trial is chosen.
const CANDIDATES: usize = 20;
/// The number of random plans that are sampled to estimate which combinations are possible.
const SAMPLES: usize = 400;
/// One in this many trials ignores the known triggers, because other bugs may share them.
const UNRESTRICTED_EVERY: u64 = 10;
/// How many candidates are regenerated to avoid the known triggers. That takes many times as long as generating them.
const STEERED_MAX: usize = 3;

/// One random combination of the values in the campaign file.
struct Choice {
    kind: &'static TrialKind,
    options: PlanOptions,
    /// A trigger that replaces the start time of a fault.
    when: Option<Table>,
    /// The values that were picked from the campaign file.
    named: BTreeSet<Named>,
}

/// A generated plan, and the values of the campaign file that it was generated from.
pub struct GeneratedPlan {
    pub plan: Plan,
    pub named: BTreeSet<Named>,
    pub kind: &'static TrialKind,
    /// The ID of the situation that the trial aims at first.
    pub aim: Option<String>,
}

/// Generates plans from the values in a campaign file.
pub struct Chooser<'a> {
    file: &'a CampaignFile,
    programs: &'a Programs,
    machine: HostCapabilities<'a>,
    rng: SeededRng,
    shard: Shard,
    /// A counter over the trials of all shards, which selects the seeded bugs round-robin.
    turn: usize,
    /// The campaign file values that appear in the plans chosen so far.
    planned: BTreeSet<Named>,
    pub(super) agenda: Agenda,
    /// The release of every trial, if the campaign file lists none.
    assumed_release: Option<String>,
    /// The values of `release` that support a KMS. Empty if the campaign file lists no KMS.
    kms_releases: Vec<String>,
}

impl<'a> Chooser<'a> {
    /// Creates a chooser. A given seed always generates the same plans, but each shard gets different ones.
    pub fn new(
        file: &'a CampaignFile,
        binaries: &'a Programs,
        host: HostCapabilities<'a>,
        seed: u64,
        shard: Shard,
    ) -> Self {
        Chooser {
            file,
            programs: binaries,
            machine: host,
            rng: SeededRng::new(*b"keyquake campaign ______ draw 01", shard.seed(seed)),
            shard,
            turn: shard.number() as usize - 1,
            planned: BTreeSet::new(),
            agenda: Agenda::new(file),
            assumed_release: assumed_release(file, binaries),
            kms_releases: if file.combine.has_kms() {
                releases_with_kms(file.system, &file.combine.release, binaries)
            } else {
                Vec::new()
            },
        }
    }

    /// Samples random plans and marks their combinations as possible in `coverage`. Fails if a value in the file
    /// cannot be used in any trial.
    pub fn survey(&mut self, coverage: &mut Coverage) -> anyhow::Result<()> {
        self.sample(coverage, true)
    }

    /// Like [`Self::survey`], but generates only enough plans to tell whether the values in the file can be used.
    pub fn validate(&mut self, coverage: &mut Coverage) -> anyhow::Result<()> {
        self.sample(coverage, false)
    }

    fn sample(&mut self, coverage: &mut Coverage, generates_all: bool) -> anyhow::Result<()> {
        warn_of_unknown_stages(self.file);
        ensure!(
            !self.file.combine.has_kms()
                || any_build_has_kms(self.file.system, self.programs) != Some(false),
            "none of the binaries supports a KMS; use another build, or remove `kms` and the KMS faults from [combine]"
        );
        ensure!(
            !(keyquake_systems::facts(self.file.system).always_encrypts
                && self.file.combine.encryption.contains(&Encryption::Off)),
            "{} always encrypts its data; remove `off` from `encryption` in [combine]",
            self.file.system
        );
        let mut used = BTreeSet::new();
        let mut refused: Option<(BTreeSet<Named>, anyhow::Error)> = None;
        let lifecycle = for_lifecycle(&self.file.combine);
        for sample in 0..SAMPLES {
            self.turn += 1;
            let narrowed = lifecycle.as_ref().filter(|_| sample % 4 == 0);
            let mix = FaultMix {
                operates: sample % 2 == 0,
                ..FaultMix::default()
            };
            let choice = self.choice(narrowed.unwrap_or(&self.file.combine), mix);
            let is_settled = refused.iter().all(|(named, _)| named.is_subset(&used));
            if !generates_all && is_settled && choice.named.is_subset(&used) {
                continue;
            }
            match self.plan(&choice, &BTreeMap::new()) {
                Ok(plan) => {
                    coverage.is_possible(&features(&plan));
                    used.extend(choice.named);
                }
                Err(error) => refused = Some((choice.named, error)),
            }
        }
        let Some((named, error)) = refused else {
            return Ok(());
        };
        match named.into_iter().find(|one| !used.contains(one)) {
            Some(one) => Err(error.context(format!(
                "`{}` cannot be used in any trial",
                one.word.trim_end()
            ))),
            None => Ok(()),
        }
    }

    /// Returns the next random plan of a gate, which depends only on the seed and on the earlier plans.
    pub fn next_for_gate(&mut self, coverage: &mut Coverage) -> anyhow::Result<GeneratedPlan> {
        self.turn += self.shard.total() as usize;
        let assignment = self.agenda.next_for_gate(&mut self.rng);
        let chosen = self.choose(&assignment, coverage, None, false)?;
        Ok(self.mark_planned(chosen))
    }

    /// Returns the next plan of a campaign. If possible, half of the plans omit the features that accepted findings
    /// depend on, and most avoid the triggers of the bugs that keep disrupting trials.
    pub fn next(
        &mut self,
        coverage: &mut Coverage,
        avoidance: &Avoidance,
    ) -> anyhow::Result<GeneratedPlan> {
        self.turn += self.shard.total() as usize;
        let steers = avoidance.has_triggers() && !self.rng.once_in(UNRESTRICTED_EVERY);
        let assignment = self.agenda.next(&mut self.rng);
        let chosen = self.choose(&assignment, coverage, Some(avoidance), steers)?;
        Ok(self.mark_planned(chosen))
    }

    fn mark_planned(&mut self, chosen: GeneratedPlan) -> GeneratedPlan {
        let features = features(&chosen.plan);
        let tried = chosen
            .named
            .iter()
            .filter(|named| named.was_tried(&features));
        self.planned.extend(tried.cloned());
        chosen
    }

    /// Returns the best plan for an assignment. Only a campaign has an `avoidance`, whose triggers
    /// count if the trial `steers` around them.
    fn choose(
        &mut self,
        assignment: &Assignment,
        coverage: &mut Coverage,
        avoidance: Option<&Avoidance>,
        steers: bool,
    ) -> anyhow::Result<GeneratedPlan> {
        let mut candidates = Vec::new();
        let mut refused = None;
        let store = keyquake_systems::facts(self.file.system);
        let (kind, goal) = (
            within(assignment.kind, self.machine),
            assignment.goal.as_ref(),
        );
        let mix = FaultMix {
            has_aim: goal.is_some(),
            is_light: assignment.is_light && self.file.combine.rate.is_empty(),
            ..FaultMix::random(&mut self.rng, kind, &store)
        };
        let omitted = avoidance
            .map(|one| &one.of_accepted)
            .filter(|features| !features.is_empty() && self.rng.once_in(2));
        let avoidance = avoidance.filter(|_| steers);
        let mut overdue = overdue(&self.file.combine, &self.planned);
        if kind.is_scripted() {
            // A script works only with the settings that its kind prefers.
            overdue.clear();
        }
        let mut narrowed = goal
            .map_or(&self.file.combine, |goal| &goal.settings)
            .clone();
        narrow(
            &mut narrowed,
            kind,
            &store,
            &self.kms_releases,
            &overdue,
            &mut self.rng,
        );
        let tried = coverage.outcomes();
        for candidate in 0..SAMPLES {
            // If few values in the campaign file are compatible with each other, the first `CANDIDATES` plans may all
            // be invalid. Then use all values, until one plan is valid.
            let combine = match candidates.len() {
                _ if candidate < CANDIDATES => &narrowed,
                0 => &self.file.combine,
                _ => break,
            };
            match self.candidate(combine, mix, &assignment.aims, &tried) {
                Ok(one) => candidates.push(one),
                Err(error) => refused = Some(error),
            }
        }
        let mut ranked = Vec::from_iter(candidates.into_iter().map(|(choice, plan)| {
            let features = features(&plan);
            let is_free = omitted.is_none_or(|omitted| features.is_disjoint(omitted));
            // The verdict is inconclusive until every value has been tried, so prefer untried values.
            let new = choice.named.difference(&self.planned);
            let new = new.filter(|named| named.was_tried(&features));
            (
                (is_free, new.count()),
                coverage.worth(&features),
                (choice, plan),
            )
        }));
        ranked.sort_by(|a, b| b.0.cmp(&a.0).then(b.1.total_cmp(&a.1)));
        let mut candidates = Vec::from_iter(ranked.into_iter().map(|(.., candidate)| candidate));
        if let Some(avoidance) = avoidance {
            self.steer(avoidance, goal, &mut candidates, &tried);
        }
        match (candidates.into_iter().next(), refused) {
            (Some((Choice { named, .. }, plan)), _) => Ok(GeneratedPlan {
                plan,
                named,
                kind: assignment.kind,
                aim: goal.map(|goal| goal.situation.id.clone()),
            }),
            (None, Some(error)) => Err(error.context("failed to generate a trial")),
            (None, None) => anyhow::bail!("failed to generate a trial"),
        }
    }

    /// Regenerates the best candidates until one avoids the known triggers, and moves the safest one to the front.
    fn steer(
        &self,
        avoidance: &Avoidance,
        goal: Option<&Goal>,
        candidates: &mut [(Choice, Plan)],
        tried: &BTreeMap<String, u32>,
    ) {
        for (choice, plan) in candidates.iter_mut().take(STEERED_MAX) {
            while avoidance.adjust(&mut choice.options, plan, &self.file.combine, goal)
                && let Ok(adjusted) = self.plan(choice, tried)
            {
                *plan = adjusted;
            }
            if avoidance.entries_at_risk(plan) == 0 {
                break;
            }
        }
        // The safest plan may be the one that misses the goal.
        if goal.is_none_or(|goal| goal.reached > 0) {
            candidates.sort_by_cached_key(|(_, plan)| avoidance.entries_at_risk(plan));
        }
    }

    /// Returns a random choice and its plan. If operator steps cannot be generated, as for a release without a stage
    /// name, retries the same choice without them. Otherwise, only the faults that exclude steps would be left.
    fn candidate(
        &mut self,
        combine: &Combine,
        mix: FaultMix,
        aims: &[Aim],
        tried: &BTreeMap<String, u32>,
    ) -> anyhow::Result<(Choice, Plan)> {
        let mut choice = self.choice(combine, mix);
        choice.options.aims = aims.to_vec();
        let plan = self.plan(&choice, tried).or_else(|error| {
            let had_steps = choice.named.remove(&Named::new(NamedKind::Fault, OPERATOR));
            choice.options.faults.retain(|name| name != OPERATOR);
            choice.options.without.clear();
            // An empty list would select all faults.
            if !had_steps || choice.options.faults.is_empty() {
                return Err(error);
            }
            self.plan(&choice, tried)
        })?;
        Ok((choice, plan))
    }

    fn plan(&self, choice: &Choice, tried: &BTreeMap<String, u32>) -> anyhow::Result<Plan> {
        let mut plan = generate::candidate_plan(
            choice.kind,
            &choice.options,
            self.programs,
            self.machine,
            tried,
        )?;
        if let Some(when) = &choice.when {
            plan = triggered(&plan, when)?;
        }
        // A fault that did not fit into the plan must not make this trial inconclusive, because a later trial
        // covers it.
        plan.untried.clear();
        plan.check().context("the generated plan is invalid")?;
        Ok(plan)
    }

    /// Picks a random value from each list in `combine`, and faults according to `mix`.
    fn choice(&mut self, combine: &Combine, mix: FaultMix) -> Choice {
        let release = pick(&mut self.rng, &combine.release);
        let protocol = pick(&mut self.rng, &combine.protocol);
        let target = pick(&mut self.rng, &combine.target);
        let bug = combine.bug.get(self.turn % combine.bug.len().max(1));
        let variant = pick(&mut self.rng, &combine.variant);
        let selected = variant.clone().filter(|name| name != DEFAULT_VARIANT);
        let supports_kms = release.iter().all(|one| self.kms_releases.contains(one));
        let kek_source = pick_kek_source(&mut self.rng, combine, supports_kms);
        let kms = kek_source.and_then(|source| source.0);
        let mut listed = promised(self.file, selected.as_deref());
        // Drop the KMS faults from a trial without a KMS. If the campaign file lists no KMS at all, keep them, so that
        // they are reported as unusable.
        if kms.is_none() && combine.has_kms() && listed.iter().any(|name| needs_kms(name)) {
            listed.retain(|name| !needs_kms(name));
            // An empty list would select all faults.
            if listed.is_empty() {
                listed.push(NONE.to_owned());
            }
        }
        let faults = mix.pick(&mut self.rng, listed, &self.planned);
        let operates = faults.iter().any(|name| name == OPERATOR);
        let workload = some(&mut self.rng, &combine.workload, 4);
        let mut levels = combine.encryption.clone();
        levels.retain(|level| kms.is_none() || *level != Encryption::Off);
        let encryption = pick(&mut self.rng, &levels);
        // Operator steps have their own triggers.
        let when = pick(&mut self.rng, &combine.when).filter(|_| !operates && self.rng.once_in(2));
        let split = |values: Option<&String>| -> Vec<String> {
            let values = values.iter().flat_map(|values| values.split(','));
            values.map(str::to_owned).collect()
        };
        let groups = pick(&mut self.rng, &combine.groups);
        let leaders = groups
            .filter(|groups| *groups > 1)
            .and_then(|_| pick(&mut self.rng, &combine.leaders));
        let seed = self.rng.below(1 << 32);
        let nodes = pick(&mut self.rng, &combine.nodes);
        let rate = pick(&mut self.rng, &combine.rate);
        let runtime = pick(&mut self.rng, &combine.runtime);
        let is_scaled = mix.is_light && self.file.combine.snapshot_every.is_empty();
        let divisor = if is_scaled { LIGHT_DIVISOR } else { 1 };
        let options = PlanOptions {
            seed: Some(seed),
            time: Some(self.file.time),
            cluster: ClusterPlan {
                groups: groups.unwrap_or(1),
                leaders: leaders.unwrap_or(Leaders::Together),
                encryption: encryption.unwrap_or_default(),
                kms,
                bugs: split(bug.filter(|bug| *bug != "none")),
                variant: selected,
                runtime: runtime.unwrap_or_default(),
                snapshot_every: pick(&mut self.rng, &combine.snapshot_every)
                    .map(|entries| entries / divisor),
                ..ClusterPlan::new(
                    self.file.system,
                    nodes.unwrap_or_else(|| keyquake_systems::facts(self.file.system).usual_size()),
                )
            },
            workload,
            faults,
            without: (combine.without.iter().filter(|_| operates).cloned()).collect(),
            rate,
            is_light: mix.is_light,
            clients: None,
            protocol,
            target,
            cas: false,
            aims: Vec::new(),
            filter: None,
            release: split(release.as_ref().or(self.assumed_release.as_ref())),
        };
        let named = Named::all(NamedKind::Release, &release)
            .chain(Named::all(NamedKind::Protocol, &options.protocol))
            .chain(Named::all(NamedKind::Target, &options.target))
            .chain(Named::all(NamedKind::Bug, bug))
            .chain(Named::all(NamedKind::Fault, &options.faults))
            .chain(Named::all(NamedKind::Workload, &options.workload))
            .chain(Named::all(NamedKind::Encryption, encryption))
            .chain(Named::all(NamedKind::Kms, kek_source))
            .chain(Named::all(NamedKind::Variant, variant))
            .chain(Named::all(NamedKind::When, &when))
            .chain(Named::all(NamedKind::Nodes, nodes))
            .chain(Named::all(NamedKind::Groups, groups))
            .chain(Named::all(NamedKind::Leaders, leaders))
            .chain(Named::all(NamedKind::Runtime, runtime))
            .collect();
        Choice {
            kind: mix.kind,
            options,
            when,
            named,
        }
    }
}

/// Picks a value of `kms`. A release without KMS support uses the KEK file, if it is listed.
fn pick_kek_source(
    rng: &mut SeededRng,
    combine: &Combine,
    supports_kms: bool,
) -> Option<KekSource> {
    if !supports_kms && combine.kms.contains(&KekSource::FILE) {
        return Some(KekSource::FILE);
    }
    pick(rng, &combine.kms)
}

/// Replaces the start time of the first fault that has a duration with the trigger `when`.
fn triggered(plan: &Plan, when: &Table) -> anyhow::Result<Plan> {
    ensure!(
        plan.workloads.iter().all(|one| one.starts_at.is_zero()),
        "a trigger could time out before the workloads start"
    );
    let mut text: Table = plan.to_toml()?.parse()?;
    let mut faults = text
        .get_mut("faults")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
        .filter_map(Value::as_table_mut);
    if let Some(fault) = faults.find(|fault| fault.contains_key("for") && fault.contains_key("at"))
    {
        fault.remove("at");
        fault.insert("when".to_owned(), Value::Table(when.clone()));
    }
    Plan::parse(&toml::to_string(&text)?)
}

fn pick<T: Clone>(rng: &mut SeededRng, all: &[T]) -> Option<T> {
    all.get(rng.below(all.len() as u64) as usize).cloned()
}

/// Returns between one and `most` random elements.
fn some(rng: &mut SeededRng, all: &[String], most: u64) -> Vec<String> {
    let mut taken = rng.shuffled(all);
    taken.truncate(1 + rng.below(most) as usize);
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incompatible_settings_do_not_yield_candidates_without_steps() {
        // Release 6a cannot start with keys.
        let text = r#"
            format = 1
            system = "reference"
            time = "20s"
            [combine]
            release = ["6a", "6f"]
            encryption = ["raft"]
            faults = ["kill", "operator"]
        "#;
        let (file, programs) = (CampaignFile::parse(text).unwrap(), Programs::default());
        let host = HostCapabilities {
            network: None,
            power: true,
        };
        let mut chooser = Chooser::new(&file, &programs, host, 1, Shard::UNSHARDED);
        let mix = FaultMix {
            operates: true,
            ..FaultMix::default()
        };
        let valid =
            (0..40).flat_map(|_| chooser.candidate(&file.combine, mix, &[], &BTreeMap::new()));
        let faults = BTreeSet::from_iter(valid.map(|(choice, _)| choice.options.faults.join(" ")));
        assert_eq!(Vec::from_iter(faults), ["kill operator"]);
    }

    #[test]
    fn assumes_newest_release_for_operator_steps() {
        for (binary, release) in [("'./a'", "6f"), ("'6d=./a', '6e=./b'", "6e")] {
            let text = format!(
                "format = 1\nsystem = 'elastickv'\ntime = '40s'\nbinary = [{binary}]\n\
                 [combine]\nfaults = ['kill', 'operator']\n"
            );
            let file = CampaignFile::parse(&text).unwrap();
            let programs = file.programs().unwrap();
            let host = HostCapabilities {
                network: None,
                power: true,
            };
            let mut chooser = Chooser::new(&file, &programs, host, 1, Shard::UNSHARDED);
            let mix = FaultMix {
                operates: true,
                ..FaultMix::default()
            };
            let (_, plan) = chooser
                .candidate(&file.combine, mix, &[], &BTreeMap::new())
                .unwrap();
            assert_eq!(plan.cluster.release, release);
            assert!(plan.faults.iter().any(|entry| entry.kind.step));
        }
    }

    #[test]
    fn validation_rejects_only_values_that_no_trial_can_use() {
        // Release 6a cannot start with keys.
        for (levels, is_usable) in [("'raft'", false), ("'raft', 'off'", true)] {
            let text = format!(
                "format = 1\ntime = '20s'\n[combine]\nrelease = ['6a', '6f']\nfaults = ['kill']\n\
                 encryption = [{levels}]\n"
            );
            let (file, programs) = (CampaignFile::parse(&text).unwrap(), Programs::default());
            let host = HostCapabilities {
                network: None,
                power: true,
            };
            let mut chooser = Chooser::new(&file, &programs, host, 1, Shard::UNSHARDED);
            assert_eq!(
                chooser.validate(&mut Coverage::default()).is_ok(),
                is_usable
            );
        }
    }
}
