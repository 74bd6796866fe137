//! Resolves and validates the store variant that a plan selects.

use anyhow::bail;
use keyquake_systems::SystemName;

use crate::ClusterPlan;
use crate::names::unknown;

impl ClusterPlan {
    /// Returns the store with the settings and guarantees of the plan's variant. Use it instead of `system` to start
    /// nodes or to look up guarantees. An unknown variant is ignored here, because validation rejects it.
    pub fn configured_system(&self) -> SystemName {
        self.variant
            .as_deref()
            .and_then(|variant| self.system.with_variant(variant))
            .unwrap_or(self.system)
    }
}

pub(super) fn check(cluster: &ClusterPlan) -> anyhow::Result<()> {
    let Some(variant) = &cluster.variant else {
        return Ok(());
    };
    let system = cluster.system;
    let known = keyquake_systems::facts(system).variants;
    if known.is_empty() {
        bail!("{system} has no variants; remove `variant` from [cluster]");
    }
    if !known.contains(variant) {
        let error = format!(
            "{system} has no variant `{variant}`; expected one of {}",
            known.join(", ")
        );
        let names = Vec::from_iter(known.iter().map(String::as_str));
        return Err(unknown(error, variant, &names));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::Plan;

    fn plan(system: &str, variant: &str) -> anyhow::Result<Plan> {
        Plan::parse(&format!(
            "format = 1\nseed = 1\ntime = \"9s\"\n[[workloads]]\nname = \"register\"\n\
             [cluster]\nsystem = \"{system}\"\nvariant = \"{variant}\"\nnodes = 3\n"
        ))
    }

    #[test]
    fn variant_round_trips() {
        let plan = plan("etcd", "frequent-snapshots").unwrap();
        assert_ne!(plan.cluster.configured_system(), plan.cluster.system);
        assert_eq!(Plan::parse(&plan.to_toml().unwrap()).unwrap(), plan);
    }

    #[test]
    fn rejects_unknown_variant() {
        for (system, expected) in [
            ("etcd", "expected one of frequent-snapshots"),
            ("reference", "has no variants"),
        ] {
            let error = plan(system, "fast").unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
