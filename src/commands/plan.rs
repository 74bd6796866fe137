//! `keyquake plan`: print the plan of a seed or scenario.

use crate::cli::PlanArgs;
use crate::draw::{self, Machine};
use crate::exit::{Done, Failure, input};

/// Prints the plan as the TOML that `run --plan` takes.
pub fn print(mut args: Box<PlanArgs>) -> Result<Done, Failure> {
    args.shape.set_runtime();
    let (system, runtime) = (args.shape.system, args.shape.runtime.unwrap_or_default());
    let programs = args.programs.for_store(system, runtime).map_err(input)?;
    if let Some(scenario) = args.built_in.scenario {
        let plan = draw::scenario_plan(scenario, &args.shape).map_err(input)?;
        print!("{}", plan.to_toml()?);
        return Ok(Done::Fine);
    }
    let machine = Machine {
        network: None,
        power: keyquake::can_lose_power(),
    };
    let drawn = draw::plan(&args.shape, &programs, machine).map_err(input)?;
    if let Some(note) = &drawn.note {
        eprintln!("{note}");
    }
    print!("{}", drawn.plan.to_toml()?);
    Ok(Done::Fine)
}
