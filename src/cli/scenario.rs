//! The `--scenario` option of `run` and `plan`.

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use keyquake_operator::{SCENARIOS, Scenario};

#[derive(Args)]
pub struct ScenarioArgs {
    /// Use a built-in scenario instead of random faults; --seed varies its target nodes and timing, and --time makes it
    /// longer
    #[arg(long, value_name = "NAME", value_parser = parser(), conflicts_with_all = [
        "nodes", "groups", "leaders_apart", "workload", "faults", "without", "rate", "clients", "protocol", "target",
        "cas", "release", "encryption", "snapshot_every",
    ])]
    pub scenario: Option<&'static Scenario>,
}

fn parser() -> impl TypedValueParser<Value = &'static Scenario> {
    let names = SCENARIOS
        .iter()
        .map(|scenario| PossibleValue::new(scenario.name).help(scenario.about));
    PossibleValuesParser::new(names)
        .try_map(|name| Scenario::named(&name).ok_or("unknown scenario"))
}
