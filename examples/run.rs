//! Runs a plan on the reference store and prints the verdict: `cargo run --example run`.

use std::process::ExitCode;

use keyquake::{Plan, RunOptions};

const PLAN: &str = r#"
    format = 1
    seed = 7
    time = "5s"
    faults = [{ at = "2s", for = "1s", fault = "kill", target = "leader" }]

    [cluster]
    system = "reference"
    nodes = 3

    [[workloads]]
    name = "register"
"#;

fn main() -> Result<ExitCode, Box<dyn std::error::Error>> {
    // The nodes of the reference store run as child processes of this same binary.
    if let Some(code) = keyquake::serve(std::env::args_os()) {
        return Ok(code);
    }
    let plan = Plan::parse(PLAN)?;
    let options = RunOptions {
        network: keyquake::allow_own_networks(plan.cluster.network)?,
        ..RunOptions::new(std::env::temp_dir().join("keyquake-runs"))
    };
    let run = keyquake::run(&plan, &options)?;
    println!("{}\n{}", run.judgement, run.folder.path().display());
    Ok(ExitCode::from(run.judgement.verdict.exit_code()))
}
