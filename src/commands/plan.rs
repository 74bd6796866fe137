//! `keyquake plan`: prints the plan for a seed or scenario.

use anyhow::anyhow;
use keyquake_cluster::{NetworkKind, NetworkMode};
use keyquake_operator::Scenario;
use keyquake_plan::Plan;
use keyquake_plan::generate::{self, HostCapabilities, PlanOptions};
use keyquake_runner::HostSupport;
use keyquake_trials::progress::warn;

use crate::cli::PlanArgs;
use crate::exit::{Done, Failure, input};

/// Prints the plan as TOML, in the form that `run --plan` accepts.
pub fn print(mut args: Box<PlanArgs>) -> Result<Done, Failure> {
    args.shape.set_runtime();
    let options = args.shape.options();
    let (system, runtime) = (options.cluster.system, options.cluster.runtime);
    system.warnings().into_iter().for_each(warn);
    let binaries = args.programs.for_store(system, runtime).map_err(input)?;
    if let Some(scenario) = args.built_in.scenario {
        return print_if_runnable(&scenario_plan(scenario, &options).map_err(input)?);
    }
    let support = this_host();
    let host = HostCapabilities {
        network: (options.cluster.network == NetworkMode::Loopback).then_some(&support.network),
        ..support.capabilities(&[runtime])
    };
    let generated = generate::plan(&options, &binaries, host).map_err(input)?;
    if let Some(note) = &generated.note {
        eprintln!("{note}");
    }
    print_if_runnable(&generated.plan)
}

/// Returns the plan of a scenario for this host, and prints what it omits.
pub(super) fn scenario_plan(scenario: &Scenario, options: &PlanOptions) -> anyhow::Result<Plan> {
    let has_disks = this_host().capabilities(&[options.cluster.runtime]).power;
    let plan = generate::scenario_plan(scenario, options, has_disks)?;
    for (title, needs) in generate::scenario_gaps(&plan) {
        eprintln!("not tested: {title} (needs {needs})");
    }
    Ok(plan)
}

fn this_host() -> HostSupport {
    let network = NetworkKind::Loopback {
        why: "loopback was requested".to_owned(),
    };
    HostSupport {
        network,
        is_elsewhere: false,
    }
}

fn print_if_runnable(plan: &Plan) -> Result<Done, Failure> {
    // `Plan::check` does not reject network faults on loopback. The run does, but with a generic error about missing
    // network namespaces, so report the specific cause here.
    if plan.needs_links() && plan.cluster.network == NetworkMode::Loopback {
        return Err(input(anyhow!(
            "the plan has network faults, which need network namespaces; remove --network loopback, or select other \
             faults"
        )));
    }
    print!("{}", plan.to_toml()?);
    Ok(Done::Fine)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::Parser;
    use keyquake_operator::ROTATE_KEY;

    use super::*;
    use crate::cli::{Cli, Command};
    use keyquake_operator::UNNAMED_RELEASE;

    /// The length of a run without `--time`.
    const DEFAULT_TIME: Duration = Duration::from_secs(30);

    fn generated_with_note(command_line: &str) -> (Plan, Option<String>) {
        let command_line = ["keyquake", "plan"]
            .into_iter()
            .chain(command_line.split(' '));
        let Ok(Command::Plan(args)) = Cli::try_parse_from(command_line).map(|cli| cli.command)
        else {
            panic!("invalid arguments for `plan`");
        };
        let host = HostCapabilities {
            network: None,
            power: true,
        };
        let generated = generate::plan(
            &args.shape.options(),
            &args.programs.read().expect("programs"),
            host,
        );
        let generated = generated.expect("a plan");
        (generated.plan, generated.note)
    }

    fn generated_plan(args: &str) -> Plan {
        generated_with_note(args).0
    }

    #[test]
    fn load_backs_off_unless_a_rate_is_given() {
        for (args, backoff) in [("--seed 1", true), ("--seed 1 --rate 300", false)] {
            let plan = generated_plan(args);
            assert!(plan.workloads.iter().all(|one| one.backoff == backoff));
        }
    }

    #[test]
    fn default_time_fits_all_requested_faults() {
        for faults in [
            "kill,pause,partition,operator",
            "kill,operator",
            "kill,pause,partition,restart,crash-loop",
            "operator",
        ] {
            let is_slow = std::env::var_os("KEYQUAKE_SLOW").is_some();
            for seed in 0..if is_slow { 25 } else { 6 } {
                let args = format!("--seed {seed} --encryption raft --faults {faults}");
                let (plan, note) = generated_with_note(&args);
                assert_eq!(plan.untried, [] as [&str; 0], "{args}");
                assert_eq!(note.is_some(), plan.time > DEFAULT_TIME, "{note:?}");
                assert!(plan.time <= 2 * DEFAULT_TIME, "{args}: {:?}", plan.time);
            }
        }
    }

    #[test]
    fn rotates_key_once_as_last_fault() {
        let turns = |args: &str| {
            let plan = generated_plan(format!("--system nats --seed 5 {args}").trim());
            plan.check().expect("a plan that can be run");
            let turns = plan.faults.iter().map(|fault| fault.kind == &ROTATE_KEY);
            turns.collect::<Vec<_>>()
        };
        let with_key = turns("--encryption storage");
        let (last, others) = with_key.split_last().expect("faults");
        assert!(*last && !others.is_empty() && !others.contains(&true));
        assert!(!turns("").contains(&true));
        assert!(!turns("--encryption storage --faults kill").contains(&true));
    }

    #[test]
    fn keeps_explicit_time_and_suggests_longer_one() {
        let args = "--seed 3 --faults kill,pause,partition,operator --time";
        let (plan, note) = generated_with_note(&format!("{args} 9s"));
        assert_eq!(plan.time, Duration::from_secs(9));
        let note = note.expect("it is too short");
        let (_, enough) = note.split_once("--time ").expect("another time");
        let enough = enough.split([' ', ',']).next().unwrap_or_default();
        let longer = generated_plan(&format!("{args} {enough}"));
        assert_eq!(longer.untried, [] as [&str; 0], "{note}");
    }

    #[test]
    fn spare_gets_newest_named_release() {
        let args = "--system elastickv --binary 6a=A --binary 6b=B --seed 1 --faults";
        let plan = generated_plan(&format!("{args} kill,operator --release n1=6b,n2=6a,n3=6a"));
        assert_eq!((plan.cluster.spares, &*plan.cluster.release), (1, "6b"));
        // Nodes without an explicit release run the cluster's default release.
        let some = generated_plan(&format!("{args} kill --release n1=6b"));
        assert_eq!(some.cluster.release, UNNAMED_RELEASE);
        let unordered = generated_plan(&format!("{args} kill --release n1=main,n2=main,n3=fix"));
        assert_eq!(unordered.cluster.release, "fix");
    }

    #[test]
    fn plan_records_requested_but_missing_faults() {
        for seed in 0..20 {
            let plan = generated_plan(&format!("--seed {seed} --time 4s --faults pause"));
            assert_eq!(plan.untried, ["pause"]);
            let again = Plan::parse(&plan.to_toml().expect("TOML")).expect("a plan");
            let message = again.untried_message().expect("something is missing");
            assert!(message.contains("`pause`"), "{message}");
            assert!(message.contains("4s is too short"), "{message}");
            assert!(message.ends_with("--time 6s is enough"), "{message}");
            let plan = generated_plan(&format!("--seed {seed} --time 6s --faults pause"));
            assert_eq!(plan.untried_message(), None);
        }
    }

    #[test]
    fn requires_each_named_fault_but_one_per_family() {
        for seed in 0..50 {
            let plan = generated_plan(&format!("--seed {seed} --time 6s --faults kill,restart"));
            assert_eq!(plan.untried.len(), 1);
            let plan = generated_plan(&format!("--seed {seed} --time 12s --faults kill,restart"));
            assert_eq!(plan.untried.len(), 0);
            let plan = generated_plan(&format!("--seed {seed} --time 6s --faults partition"));
            assert_eq!(plan.untried.len(), 0);
        }
        assert_eq!(
            generated_plan("--seed 1 --time 2s --faults operator").untried,
            ["operator"]
        );
        for nothing in ["--seed 1 --time 4s", "--seed 1 --time 9s --faults none"] {
            assert_eq!(generated_plan(nothing).untried_message(), None, "{nothing}");
        }
    }

    #[test]
    fn manually_scheduled_fault_counts_as_tried() {
        let mut plan = generated_plan("--seed 1 --time 4s --faults kill");
        plan.faults = generated_plan("--seed 1 --time 9s --faults kill").faults;
        assert_eq!(plan.untried_message(), None);
    }
}
