//! Checks that `keyquake run` can generate plans for a store.

use anyhow::Context;
use keyquake_plan::generate::{self, HostCapabilities, PlanOptions};
use keyquake_plan::{ClusterPlan, Plan, Programs};
use keyquake_systems::{SystemName, facts};

/// The number of seeds to try. The seed selects the workloads.
const SEEDS: u64 = 4;

/// Generates and validates default plans for the store and for each of its variants.
pub(super) fn check(name: SystemName) -> anyhow::Result<()> {
    check_default_plans(name).context("`keyquake run` would reject the store")?;
    for variant in facts(name).variants {
        check_default_plans(name.with_variant(&variant).unwrap_or(name))
            .with_context(|| format!("`keyquake run` would reject the variant `{variant}`"))?;
    }
    Ok(())
}

fn check_default_plans(name: SystemName) -> anyhow::Result<()> {
    let host = HostCapabilities {
        network: None,
        power: true,
    };
    for seed in 0..SEEDS {
        let options = PlanOptions {
            seed: Some(seed),
            ..PlanOptions::new(ClusterPlan::new(name, facts(name).usual_size()))
        };
        let generated = generate::plan(&options, &Programs::default(), host)?;
        // Check that the plan can be parsed again, because it embeds the store file and a replay must read it.
        Plan::parse(&generated.plan.to_toml()?)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_stores_and_variants_have_valid_plans() {
        for name in SystemName::all() {
            check(name).unwrap();
        }
    }
}
