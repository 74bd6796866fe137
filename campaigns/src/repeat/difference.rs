//! Names the first difference between a trial and the run that it repeats.

use keyquake_cluster::node_name;
use keyquake_nemesis::StoreProgress;
use keyquake_plan::Plan;
use keyquake_record::{Timeline, fault_number};

use super::observed::ObservedRun;

/// Write counts differ if they are further apart than this number plus a quarter of the original count.
const WRITES_TOLERANCE: u64 = 30;

/// Compares a trial with the progress in its plan. `original` is empty if the plan comes from a file. Returns `None` if
/// there is no difference, or nothing to compare.
pub fn first_difference(plan: &Plan, original: &Timeline, trial: &ObservedRun) -> Option<String> {
    let progress = trial.progress.as_ref()?;
    for (number, (entry, actual)) in (0..).zip(plan.faults.iter().zip(&progress.faults)) {
        if entry.progress.is_unknown() {
            continue;
        }
        let took_effect = |run: &Timeline| Some(run.faults.get(&number)?.was_effective());
        let effect = match (took_effect(original), took_effect(&trial.timeline)) {
            (_, None) => Some("did not start"),
            (Some(true), Some(false)) => Some("did not take effect"),
            (Some(false), Some(true)) => Some("took effect, unlike in the original run"),
            _ => None,
        };
        if let Some(difference) = at_start(&entry.progress, actual).or(effect.map(str::to_owned)) {
            return Some(format!(
                "fault {} ({}) {difference}",
                fault_number(number),
                entry.title()
            ));
        }
    }
    let (planned, actual) = (plan.writes?, progress.writes);
    (actual < planned && are_apart(planned, actual))
        .then(|| format!("the trial ended after {actual} acknowledged writes instead of {planned}"))
}

fn at_start(planned: &StoreProgress, actual: &StoreProgress) -> Option<String> {
    fn changed<T: PartialEq>(planned: Option<T>, actual: Option<T>) -> Option<(T, T)> {
        planned
            .zip(actual)
            .filter(|(planned, actual)| planned != actual)
    }
    let names = |planned: Option<u16>, actual: Option<u16>| {
        changed(planned.map(node_name), actual.map(node_name))
    };
    if let Some((planned, actual)) = names(planned.node, actual.node) {
        return Some(format!("targeted {actual} instead of {planned}"));
    }
    if let Some((planned, actual)) = names(planned.leader, actual.leader) {
        return Some(format!(
            "started with {actual} as the leader instead of {planned}"
        ));
    }
    if let Some((planned, actual)) = changed(planned.snapshots, actual.snapshots) {
        let actual = keyquake_results::counted(actual, "snapshot");
        return Some(format!("started after {actual} instead of {planned}"));
    }
    let (planned, actual) = changed(planned.writes, actual.writes)?;
    are_apart(planned, actual)
        .then(|| format!("started after {actual} acknowledged writes instead of {planned}"))
}

fn are_apart(planned: u64, actual: u64) -> bool {
    planned.abs_diff(actual) > planned / 4 + WRITES_TOLERANCE
}

#[cfg(test)]
mod tests {
    use keyquake_results::RunProgress;

    use super::super::candidates::tests::timeline;
    use super::*;

    #[test]
    fn names_the_earliest_entry_that_differs() {
        let plan = Plan::parse(
            r#"
            format = 1
            seed = 1
            time = "9s"
            writes = 900
            cluster = { system = "reference", nodes = 3 }
            workloads = [{ name = "register" }]
            faults = [
              { at = "2s", for = "1s", fault = "pause", target = "n1", progress = { writes = 200, leader = "n2" } },
              { at = "5s", for = "1s", fault = "kill", target = "leader", progress = { snapshots = 1, node = "n2" } },
            ]"#,
        )
        .unwrap();
        assert_eq!(Plan::parse(&plan.to_toml().unwrap()).unwrap(), plan);
        let difference = |change: fn(&mut RunProgress)| {
            let faults = plan.faults.iter().map(|entry| entry.progress).collect();
            let mut progress = RunProgress {
                faults,
                writes: 900,
                ms: 9_000,
            };
            change(&mut progress);
            let trial = ObservedRun {
                timeline: timeline(&plan),
                progress: Some(progress),
                ..ObservedRun::default()
            };
            first_difference(&plan, &trial.timeline, &trial).unwrap_or_default()
        };
        assert_eq!(difference(|run| run.faults[0].writes = Some(230)), "");
        assert_eq!(
            difference(|run| (run.faults[0].writes, run.faults[1].node) = (Some(20), Some(0))),
            "fault 1 (pause) started after 20 acknowledged writes instead of 200"
        );
        assert_eq!(
            difference(|run| run.faults[1].node = Some(0)),
            "fault 2 (kill) targeted n1 instead of n2"
        );
        assert_eq!(
            difference(|run| run.faults[1].snapshots = Some(0)),
            "fault 2 (kill) started after 0 snapshots instead of 1"
        );
        assert_eq!(
            difference(|run| run.writes = 300),
            "the trial ended after 300 acknowledged writes instead of 900"
        );
    }
}
