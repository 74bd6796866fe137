//! Turns a template into a plan for one store, by removing what the store or its release does not support.

use std::fmt;
use std::time::Duration;

use anyhow::bail;
use keyquake_invariants::Invariant;
use keyquake_nemesis::{POWER_LOSS, PlannedFault, Target};
use keyquake_operator::{
    CATALOGUE, Call, CallRequest, MEMBER, Member, MemberChange, Release, TRANSFER, UNNAMED_RELEASE,
    check_step,
};
use keyquake_plan::{ClusterPlan, Encryption, FORMAT, Plan};
use keyquake_runner::closing_restart;
use keyquake_systems::StoreFacts;
use keyquake_trials::situations::{Need, SITUATIONS};
use serde::de::DeserializeSeed;
use toml::{Table, Value};

use super::form::{PlanForm, Weakening, select};
use super::requirement::StoreRequirement;
use super::template::{Template, WeakerStep};
use super::{PREVIOUS_BUILD, SuiteOptions, ending, workloads};
use crate::campaign::available::unpromised;

/// The reason why a template does not apply to a store.
#[derive(Debug)]
pub(super) struct Inapplicable(pub String);

impl fmt::Display for Inapplicable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// Builds each form of one template for one store.
#[derive(Clone, Debug)]
pub struct PlanForms {
    pub(super) template: Template,
    store: StoreFacts,
    /// The settings that the template does not override.
    cluster: ClusterPlan,
    seed: u64,
}

impl PlanForms {
    pub(super) fn new(
        template: Template,
        store: &StoreFacts,
        options: &SuiteOptions<'_>,
    ) -> PlanForms {
        let release = options.release.unwrap_or(if store.has_rollout {
            Release::DEFAULT.as_str()
        } else {
            UNNAMED_RELEASE
        });
        let cluster = ClusterPlan {
            runtime: options.runtime,
            kms: options
                .kms
                .as_ref()
                .filter(|_| template.needs_kms)
                .map(|kms| kms.kind),
            release: release.to_owned(),
            ..ClusterPlan::new(options.system, 3)
        };
        let mut forms = PlanForms {
            template,
            store: store.clone(),
            cluster,
            seed: options.seed,
        };
        // A step can remove the restart that is the last entry of the template.
        let general = forms.steps().iter().filter(|step| !step.is_per_workload());
        let weakest = PlanForm::from_iter(general.map(|step| Weakening {
            step: step.name.clone(),
            workload: None,
        }));
        let has_ending = |form: &PlanForm| forms.final_entry(form).is_some();
        if has_ending(&PlanForm::new()) || !weakest.is_empty() && has_ending(&weakest) {
            forms.template.weaker.push(ending::weaker_step());
        }
        forms
    }

    /// Returns the template's steps, followed by [`ending::FINAL_RESTART`] if the plan gets that ending.
    pub fn steps(&self) -> &[WeakerStep] {
        &self.template.weaker
    }

    pub fn has_race(&self) -> bool {
        self.template.has_race
    }

    /// Returns whether the plan's question is about keys, rotations, cutovers, guards or the KMS. Other plans may use
    /// encryption too, but still have a purpose without it.
    pub fn is_about_encryption(&self) -> bool {
        use StoreRequirement::{Encryption, KeyFile, KeySteps, OnlineRotation, RotateKey};
        let Template { since, needs, .. } = &self.template;
        let is_about_keys =
            |need| [Encryption, KeyFile, KeySteps, OnlineRotation, RotateKey].contains(need);
        since.is_some() || self.template.needs_kms || needs.iter().any(is_about_keys)
    }

    /// Returns whether this index into the faults of a form's plan belongs to the [`ending`].
    pub fn is_final_entry(&self, form: &PlanForm, entry: u32) -> bool {
        self.final_entry(form) == Some(entry as usize)
    }

    fn final_entry(&self, form: &PlanForm) -> Option<usize> {
        closing_restart(&self.plan(form).ok()?)
    }

    /// Fails if the form is not a valid plan, for example because it has no workload left.
    pub fn plan(&self, form: &PlanForm) -> anyhow::Result<Plan> {
        plan(self, form)
    }

    /// Returns the IDs of the situations that a form's plan must reach.
    pub fn situations(&self, form: &PlanForm, plan: &Plan, builds_differ: bool) -> Vec<String> {
        let is_omitted = |id| {
            let mut applied = self
                .steps()
                .iter()
                .filter(|step| form.iter().any(|one| one.step == step.name));
            applied.any(|step| step.situations.contains(id))
        };
        let is_planned = |need: &Need| match *need {
            Need::Protocol(protocol) => plan.workloads.iter().any(|one| one.protocol == protocol),
            Need::Encrypted => plan.cluster.encryption != Encryption::Off,
            Need::KeyChange(Call::RotateRaft) => plan.cluster.encryption == Encryption::Raft,
            Need::MixedBuilds => builds_differ,
            _ => true,
        };
        SITUATIONS
            .iter()
            .filter(|one| self.template.situations.contains(&one.id) && !is_omitted(&one.id))
            .filter(|one| one.applies_to(&self.store) && one.needs.iter().all(is_planned))
            .map(|one| one.id.clone())
            .collect()
    }
}

fn plan(forms: &PlanForms, form: &PlanForm) -> anyhow::Result<Plan> {
    let PlanForms {
        template, store, ..
    } = forms;
    let (system, release) = (forms.cluster.system, forms.cluster.release.as_str());
    let stage = store
        .has_rollout
        .then(|| release.to_ascii_lowercase().parse::<Release>())
        .transpose()?;
    let since: Option<Release> = template.since.as_deref().map(str::parse).transpose()?;
    // `None` is less than every stage.
    if let Some(since) = since.filter(|_| stage < since) {
        bail!(Inapplicable(format!(
            "needs stage {since} of the encryption rollout"
        )));
    }
    let unmet = Vec::from_iter(
        template
            .needs
            .iter()
            .filter(|fact| !fact.is_met(store))
            .map(ToString::to_string),
    );
    if !unmet.is_empty() {
        bail!(Inapplicable(format!("needs {}", unmet.join(", "))));
    }

    let mut cluster = Table::try_from(&forms.cluster)?;
    cluster.extend(with_release(&template.cluster, release));
    cluster.extend(
        template
            .steps_of(form, None)
            .iter()
            .flat_map(|step| step.cluster.clone()),
    );
    let mut cluster: ClusterPlan = cluster.try_into()?;
    let wanted_nodes = cluster.nodes;
    cluster.nodes = store.nearest_size(wanted_nodes);
    let is_encryption_missing = cluster.encryption > highest_encryption(store, stage);
    cluster.encryption = cluster
        .encryption
        .min(highest_encryption(store, stage))
        .for_store(system);

    let entries = select(&template.faults, form, store)?
        .into_iter()
        .map(|entry| with_release(&entry, release))
        .map(with_file_system);
    let entries = CATALOGUE.deserialize(Value::from(Vec::from_iter(entries)))?;
    let mut faults = without_optional_steps(entries, store, stage);
    if cluster.nodes == 1 && wanted_nodes > 1 {
        faults.retain(|fault| fault.kind != &TRANSFER);
        for fault in faults
            .iter_mut()
            .filter(|fault| fault.target != Target::All)
        {
            fault.target = Target::Nodes(vec![0]);
        }
    } else if !store.reports_leader {
        faults.iter_mut().for_each(replace_role);
    }
    let mut time = humantime::parse_duration(&template.time)?;
    if let Some(last) = faults.last_mut().filter(|_| template.adds_recovery_bound) {
        last.hold += store.recovery_bound;
        time += store.recovery_bound;
    }
    let unpromised = unpromised(system, None);
    for fault in &faults {
        if let Some(reason) = unpromised.get(fault.kind.name) {
            bail!(Inapplicable(format!(
                "the store does not promise to survive `{}`: {reason}",
                fault.kind
            )));
        }
        if let Err(reason) = check_step(fault, store.maintenance.as_ref()) {
            bail!(Inapplicable(reason));
        }
    }
    if faults.iter().all(|fault| fault.kind != &MEMBER) {
        if template.needs.contains(&StoreRequirement::Members) {
            bail!(Inapplicable(
                "the store supports none of its membership changes".to_owned()
            ));
        }
        cluster.spares = 0;
    }
    let workloads = workloads::of(template, form, store, time)?;
    if workloads.is_empty() {
        bail!(Inapplicable(
            "the store supports none of its workloads".to_owned()
        ));
    }

    let audits_rotation =
        store.lists_envelopes && template.needs.contains(&StoreRequirement::OnlineRotation);
    let is_encrypted = cluster.encryption != Encryption::Off
        || template.needs.contains(&StoreRequirement::KeySteps);
    let is_checked = |id: &&str| match stage {
        Some(_) => !(is_encryption_missing && id.starts_with("ENC-")),
        None if *id == Invariant::EncPlain.as_str() => is_encrypted,
        None if audits_rotation && id.starts_with("ENC-") => true,
        // The other disk checks need to parse the store's files.
        None => !id.starts_with("ENC-") && *id != Invariant::Conv.as_str(),
    };
    let of_workloads = workloads.iter().flat_map(workloads::invariants);
    let mut require: Vec<String> = (template.require.iter().map(String::as_str))
        .filter(is_checked)
        .map(str::to_owned)
        .chain(of_workloads.map(|id| id.as_str().to_owned()))
        .collect();
    require.sort();
    require.dedup();

    let mut plan = Plan {
        format: FORMAT,
        seed: forms.seed,
        time,
        untried: Vec::new(),
        require,
        probe: template.probe.unwrap_or(true),
        cluster,
        workloads,
        faults,
        writes: None,
        must: None,
    };
    ending::append(&mut plan, template, form);
    match plan.check() {
        Err(_) if plan.cluster.nodes != wanted_nodes => {
            bail!(Inapplicable(format!("needs {wanted_nodes} nodes")))
        }
        checked => checked.map(|()| plan),
    }
}

/// Completes a power loss that names no file system. Btrfs keeps the least unsynced data, and this `draw` discards as
/// much of its journal as possible. Without `like`, a power loss discards more than any real file system does.
fn with_file_system(mut entry: Table) -> Table {
    if entry.get("fault").and_then(Value::as_str) == Some(POWER_LOSS.name) {
        entry.entry("like").or_insert("btrfs".into());
        entry.entry("draw").or_insert(63.into());
    }
    entry
}

/// Replaces the placeholder in a table's `release` with the name of that build.
fn with_release(table: &Table, release: &str) -> Table {
    let mut table = table.clone();
    if let Some(name) = table.get_mut("release") {
        *name = if name.as_str() == Some(PREVIOUS_BUILD) {
            format!("{release}@{PREVIOUS_BUILD}").into()
        } else {
            release.into()
        };
    }
    table
}

/// Aims a fault at a fixed node, for a store whose nodes have no known roles.
fn replace_role(fault: &mut PlannedFault) {
    match fault.target {
        Target::Leader => fault.target = Target::Nodes(vec![0]),
        Target::Follower => fault.target = Target::Nodes(vec![1]),
        _ => {}
    }
}

fn highest_encryption(store: &StoreFacts, stage: Option<Release>) -> Encryption {
    match stage {
        Some(stage) if stage >= Call::EnableRaftEnvelope.needs() => Encryption::Raft,
        Some(stage) if stage >= Call::EnableStorageEnvelope.needs() => Encryption::Storage,
        Some(stage) if stage >= Release::FIRST_WITH_KEYS => Encryption::Keys,
        None if store.has_encryption => Encryption::Storage,
        _ => Encryption::Off,
    }
}

/// Removes the unsupported admin calls, leadership transfers and membership changes. An entry that waited for a
/// removed call gets a fixed start time.
fn without_optional_steps(
    entries: Vec<PlannedFault>,
    store: &StoreFacts,
    stage: Option<Release>,
) -> Vec<PlannedFault> {
    let maintenance = store.maintenance.as_ref();
    let is_supported = |entry: &PlannedFault| {
        if let Some(request) = CallRequest::of(entry) {
            stage >= Some(request.call.needs().max(Release::FIRST_WITH_KEYS))
        } else if let Some(member) = Member::of(entry) {
            let is_too_old = member.change == MemberChange::Replace
                && stage.is_some_and(|stage| stage < store.replaces_members_since);
            !is_too_old && check_step(entry, maintenance).is_ok()
        } else {
            entry.kind != &TRANSFER || store.transfers_leadership()
        }
    };
    let mut kept = Vec::new();
    let mut removed_at: Option<Duration> = None;
    for mut entry in entries {
        if entry.when.is_none() {
            removed_at = (!is_supported(&entry)).then_some(entry.at);
        } else if let Some(at) = removed_at {
            entry.when = None;
            entry.at += at;
        }
        if is_supported(&entry) {
            kept.push(entry);
        }
    }
    kept
}
