//! Generates example campaign and gate files that list all available faults and settings.

use std::collections::BTreeSet;
use std::fmt::Write;

use keyquake_docker::ImageSource;
use keyquake_operator::{Release, UNNAMED_RELEASE};
use keyquake_plan::generate::sustained_time;
use keyquake_plan::{Programs, RuntimeName};
use keyquake_systems::SystemName;
use toml::Value;

use super::available::Available;
use super::kms::KekSource;

/// The maximum length of a line in an example.
const WIDTH: usize = 120;
/// The shortest duration of a trial in seconds, which leaves enough time for operator steps.
const TIME_MIN_S: u64 = 40;

/// The templates for an example file, with the placeholders `{system}`, `{time}`, `{combine}` and `{releases}`.
pub struct Templates {
    /// The template for stores that support the staged encryption rollout.
    pub rollout: &'static str,
    pub other: &'static str,
}

pub const CAMPAIGN: Templates = Templates {
    rollout: include_str!("example.toml"),
    other: include_str!("store-example.toml"),
};

impl Templates {
    /// Returns the example file for a store. `spelling` is the value to write for `system`: the store's name or the
    /// path of its store file.
    /// If there are `programs`, the file lists them and only their releases.
    pub fn with_builds(
        &self,
        spelling: &str,
        system: SystemName,
        available: &Available,
        programs: &Programs,
        runtime: RuntimeName,
    ) -> String {
        let template = if keyquake_systems::facts(system).has_rollout {
            self.rollout
        } else {
            self.other
        };
        let time = sustained_time(keyquake_systems::facts(system).recovery_bound);
        let has_kek_file = available.kms.is_empty() || available.kms.contains(&KekSource::FILE);
        let runtime = list(
            "runtime",
            (!runtime.is_process()).then(|| runtime.to_string().into()),
        );
        template
            .replacen("{time}", &format!("{}s", time.as_secs().max(TIME_MIN_S)), 1)
            .replacen(
                "{releases}\n",
                &(releases(system, programs, has_kek_file) + &runtime),
                1,
            )
            .replacen("{combine}\n", &combine(available), 1)
            .replacen(
                "\"{system}\"\n",
                &format!("{}\n{}", Value::from(spelling), builds(programs)),
                1,
            )
    }
}

fn builds(programs: &Programs) -> String {
    let (mut binaries, mut images) = (Vec::new(), Vec::new());
    for (release, source) in programs.all() {
        let prefix = release.map_or(String::new(), |release| format!("{release}="));
        match source {
            ImageSource::Program(path) => {
                binaries.push(format!("{prefix}{}", path.display()).into())
            }
            ImageSource::Named(name) => images.push(format!("{prefix}{name}").into()),
        }
    }
    list("binary", binaries) + &list("image", images)
}

/// Lists each build's release, and a mix of each two consecutive ones. Without builds, lists the stages of the rollout.
fn releases(system: SystemName, programs: &Programs, has_kek_file: bool) -> String {
    let store = keyquake_systems::facts(system);
    let unnamed = if store.has_rollout {
        Release::DEFAULT.as_str()
    } else {
        UNNAMED_RELEASE
    };
    let names = BTreeSet::from_iter(
        programs
            .all()
            .map(|(release, _)| release.unwrap_or(unnamed)),
    );
    let mut values = Vec::from_iter(names.iter().map(ToString::to_string));
    let pairs = names.iter().zip(names.iter().skip(1));
    values.extend(pairs.map(|(one, other)| format!("{other},n1={one}")));
    if values.is_empty() && store.has_rollout {
        // Release 9, which adds the key lifecycle, is only known to exist for the reference store.
        values.extend(store.is_built_in.then(|| Release::R9.to_string()));
        values.push(unnamed.to_owned());
        // The older releases have no KMS.
        if has_kek_file {
            values.extend(store.older_releases.iter().map(ToString::to_string));
        }
    } else if values == [UNNAMED_RELEASE] {
        values.clear();
    }
    list("release", values.into_iter().map(Value::from))
}

fn combine(available: &Available) -> String {
    let strings = |names: Vec<String>| names.into_iter().map(Value::from);
    let numbers =
        |all: &[u16]| Vec::from_iter(all.iter().map(|number| Value::from(i64::from(*number))));
    let encryption = available.encryption.iter().map(ToString::to_string);
    let mut text = "# Each trial picks one value from each of these lists.\n".to_owned();
    text += &list("nodes", numbers(&available.nodes));
    text += &list("groups", numbers(&available.groups));
    if !available.groups.is_empty() {
        text += &list("leaders", ["together", "apart"].map(Value::from));
    }
    text += &list("encryption", strings(encryption.collect()));
    text += &list(
        "kms",
        available
            .kms
            .iter()
            .map(|source| Value::from(source.as_str())),
    );
    text += &list("variant", strings(available.variants.clone()));
    text += "# Each trial picks one to three faults.";
    if available.has_operator {
        text += " Some trials also include operator steps.";
    }
    text += "\n";
    text += &list(
        "faults",
        available.fault_names().into_iter().map(Value::from),
    );
    for (reason, faults) in &available.excluded {
        let reason = reason.replace('\n', " ");
        // Writing to a string cannot fail.
        let _ = writeln!(text, "# Omitted: {} ({reason})", faults.join(", "));
    }
    text
}

/// Formats a key with a list of values, or nothing if the list is empty.
fn list(key: &str, values: impl IntoIterator<Item = Value>) -> String {
    let values: Vec<String> = values.into_iter().map(|value| value.to_string()).collect();
    let line = format!("{key} = [{}]\n", values.join(", "));
    match values.len() {
        0 => String::new(),
        _ if line.len() <= WIDTH => line,
        _ => {
            let rows: Vec<String> = values.chunks(6).map(|row| row.join(", ")).collect();
            format!("{key} = [\n  {},\n]\n", rows.join(",\n  "))
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use keyquake_nemesis::FaultKind;
    use keyquake_plan::Plan;
    use keyquake_plan::generate::HostCapabilities;
    use keyquake_trials::plan_features::features;
    use keyquake_trials::{Coverage, Shard};

    use super::*;
    use crate::campaign::avoidance::Avoidance;
    use crate::campaign::avoidance::tests::after_failed_restarts;
    use crate::campaign::chooser::Chooser;
    use crate::campaign::file::CampaignFile;

    impl Templates {
        fn example(&self, spelling: &str, system: SystemName, available: &Available) -> String {
            self.with_builds(
                spelling,
                system,
                available,
                &Programs::default(),
                RuntimeName::Process,
            )
        }
    }

    #[test]
    fn examples_use_everything_that_is_available() {
        for system in SystemName::all() {
            let available = Available::new(system, |_| None);
            for templates in [CAMPAIGN, crate::gate::TEMPLATES] {
                let text = templates.example(system.as_str(), system, &available);
                let file = CampaignFile::parse(&text).unwrap();
                assert_eq!(file.system, system);
                assert_eq!(available.unused(&file.combine), [].into());
                assert!(file.combine.faults.len() > 1);
            }
            let text = CAMPAIGN.example(system.as_str(), system, &available);
            assert_eq!(CampaignFile::parse(&text).unwrap().keep, 20_000_000_000);
        }
    }

    pub fn example(system: SystemName) -> CampaignFile {
        let text = CAMPAIGN.example(system.as_str(), system, &Available::new(system, |_| None));
        CampaignFile::parse(&text).unwrap()
    }

    /// Returns the first plans of the example campaign for the reference store.
    fn reference_plans(count: usize) -> Vec<Plan> {
        first_plans(&example(SystemName::Reference), count)
    }

    fn first_plans(file: &CampaignFile, count: usize) -> Vec<Plan> {
        plans_avoiding(file, count, &Avoidance::default())
    }

    fn plans_avoiding(file: &CampaignFile, count: usize, avoidance: &Avoidance) -> Vec<Plan> {
        let programs = Programs::default();
        let host = HostCapabilities {
            network: None,
            power: true,
        };
        let mut chooser = Chooser::new(file, &programs, host, 1, Shard::UNSHARDED);
        let mut coverage = Coverage::default();
        Vec::from_iter((0..count).map(|_| chooser.next(&mut coverage, avoidance).unwrap().plan))
    }

    #[test]
    fn most_trials_avoid_a_trigger_and_still_restart_encrypted_nodes() {
        let avoidance = after_failed_restarts();
        let mut plans = plans_avoiding(&example(SystemName::Reference), 14, &avoidance);
        plans.retain(|plan| avoidance.entries_at_risk(plan) == 0);
        assert!(plans.len() >= 9, "{}", plans.len());
        assert!(
            plans
                .iter()
                .any(|plan| features(plan).contains("brings many restarts with keys"))
        );
    }

    #[test]
    fn bug_in_every_restart_does_not_rule_out_crashes_in_rotations() {
        // With this setting, the campaign cannot disable snapshots instead.
        let mut file = example(SystemName::Reference);
        file.combine.snapshot_every = vec![200];
        let plan = plans_avoiding(&file, 1, &after_failed_restarts()).remove(0);
        let crashes = plan.faults.as_chunks().0.iter().map(|[step, crash]| {
            assert!(crash.kind.is_crash && crash.when.is_some());
            (step.call(), crash.kind.name, format!("{:?}", crash.target))
        });
        assert_eq!(BTreeSet::from_iter(crashes).len(), 7);
    }

    #[test]
    fn lists_and_mixes_the_given_builds() {
        for (store, binaries, releases) in [
            ("elastickv", "./a", "6f"),
            ("elastickv", "6d=./a ./b", "6d 6f 6f,n1=6d"),
            ("etcd", "./a", ""),
            ("etcd", "3.4=./a 3.5=./b", "3.4 3.5 3.5,n1=3.4"),
        ] {
            let binaries = Vec::from_iter(binaries.split(' ').map(str::to_owned));
            let programs = keyquake_trials::binaries::parse(&binaries, &[]).unwrap();
            let system = store.parse().unwrap();
            let text = CAMPAIGN.with_builds(
                store,
                system,
                &Available::new(system, |_| None),
                &programs,
                RuntimeName::Process,
            );
            let file = CampaignFile::parse(&text).unwrap();
            assert_eq!(file.combine.release.join(" "), releases);
            assert_eq!(
                BTreeSet::from_iter(file.binary),
                BTreeSet::from_iter(binaries)
            );
        }
    }

    #[test]
    fn each_round_reaches_empty_stores_full_speed_and_disk_operations() {
        for (store, has_plaintext) in [("nats", true), ("vault", false)] {
            let plans = first_plans(&example(store.parse().unwrap()), 21);
            let all = Vec::from_iter(plans.iter().map(features));
            let has = |labels: &[&str]| {
                all.iter()
                    .any(|one| labels.iter().all(|label| one.contains(label)))
            };
            assert!(has(&["store restarted while empty", "encryption storage"]));
            assert!(has(&["step rotate-key", "trigger file"]));
            assert!(has(&["store at full speed"]) && has(&["store with default settings"]));
            assert_eq!(has(&["encryption off"]), has_plaintext);
        }
    }

    #[test]
    fn each_round_probes_availability_during_long_faults() {
        let is_sustained = |plan: &Plan| {
            let long = plan.faults.iter().filter(|fault| fault.hold.as_secs() > 9);
            plan.probe && plan.cluster.nodes == 3 && long.count() == 2
        };
        assert!(reference_plans(20).iter().any(is_sustained));
    }

    #[test]
    fn only_the_reference_example_reaches_the_key_lifecycle() {
        let other = example("elastickv".parse().unwrap()).combine;
        assert!(other.kms.is_empty() && !other.release.contains(&"9".to_owned()));
        assert!(other.fault_kinds().iter().all(|kind| !kind.needs_kms));

        // One round of the reference store.
        let plans = reference_plans(44);
        let rewrites = |plan: &&Plan| {
            plan.faults
                .iter()
                .any(|step| step.call() == Some("rewrite"))
        };
        assert!(plans.iter().filter(rewrites).count() >= 3);
        assert!(plans.iter().any(|plan| plan.cluster.kms.is_some()));
    }

    #[test]
    fn build_with_only_a_kms_restarts_and_rotates_during_kms_faults() {
        let system = "elastickv".parse().unwrap();
        let text = CAMPAIGN.example(
            "elastickv",
            system,
            &Available::of_build(system, true, |_| None),
        );
        let plans = first_plans(&CampaignFile::parse(&text).unwrap(), 28);
        let mut during = Vec::new();
        for plan in plans.iter().filter(|plan| plan.cluster.kms.is_some()) {
            assert_eq!(plan.cluster.release, "6f");
            for [fault, step] in plan.faults.array_windows() {
                assert_ne!(step.call(), Some("rewrap-deks"));
                if fault.kind.needs_kms && step.at < fault.at + fault.hold {
                    during.push(step.call().unwrap_or(step.kind.name));
                }
            }
        }
        assert!(
            during.contains(&"roll") && during.contains(&"rotate-storage"),
            "{during:?}"
        );
    }

    #[test]
    fn example_explains_omitted_faults() {
        let no_links = |kind: &FaultKind| kind.needs_links.then(|| "no namespaces".to_owned());
        let system = SystemName::Reference;
        let text = CAMPAIGN.example("reference", system, &Available::new(system, no_links));
        let kinds = CampaignFile::parse(&text).unwrap().combine.fault_kinds();
        assert!(kinds.len() > 5 && kinds.iter().all(|kind| !kind.needs_links));
        assert!(text.contains("network-hold (no namespaces)"), "{text}");
    }

    #[test]
    fn trials_are_long_enough_for_the_recovery_bound_of_the_store() {
        for (store, time) in [
            ("reference", 40),
            ("etcd", 40),
            ("elastickv", 65),
            ("nats", 65),
        ] {
            let system = store.parse().unwrap();
            let text = CAMPAIGN.example(store, system, &Available::new(system, |_| None));
            assert!(text.contains(&format!("\ntime = \"{time}s\"")), "{text}");
        }
    }
}
