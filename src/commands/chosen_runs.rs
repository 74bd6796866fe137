//! Selects stored runs by the filter options.

use std::collections::BTreeSet;

use anyhow::anyhow;
use keyquake_campaigns::findings::catch_up::ResultsLedger;
use keyquake_invariants::Invariant;
use keyquake_plan::names::unknown;
use keyquake_results::{ListedRun, Runs};

use crate::cli::{ResultsArgs, RunFilterArgs};
use crate::exit::{Failure, input};

/// Returns the stored runs that match the filter, newest first.
pub fn chosen(results: &ResultsArgs, filter: &RunFilterArgs) -> Result<Vec<ListedRun>, Failure> {
    let root = &results.root;
    // The default directory does not exist before the first run, but one given with `--results` must exist.
    if !root.is_dir() && results.is_given() {
        return Err(input(anyhow!(
            "the directory {} does not exist; --results must name the directory of the stored runs",
            root.display()
        )));
    }
    if let Some(id) = &filter.invariant {
        let known = Vec::from_iter(Invariant::ALL.iter().map(|one| one.as_str()));
        if !known.iter().any(|one| one.eq_ignore_ascii_case(id)) {
            let error = anyhow!("unknown invariant {id}");
            return Err(input(unknown(error, id, &known)));
        }
    }
    let mut shown: Option<BTreeSet<String>> = None;
    if let Some(id) = &filter.finding {
        let findings = ResultsLedger::read(root)?
            .find(id)
            .map_err(input)?
            .into_iter();
        shown = Some(findings.flat_map(|finding| finding.trials).collect());
    }
    let mut runs = Runs::at(root).list()?;
    runs.retain(|run| {
        let is_shown = shown.as_ref().is_none_or(|shown| shown.contains(&run.id));
        is_shown && fits(run, filter)
    });
    Ok(runs)
}

fn fits(run: &ListedRun, filter: &RunFilterArgs) -> bool {
    let RunFilterArgs {
        verdict,
        invariant,
        finding: _,
        release,
        system,
        since,
        before,
    } = filter;
    let info = run.run.as_ref();
    let is_broken = |id: &String| run.violated.iter().any(|one| one.eq_ignore_ascii_case(id));
    let is_on = |release: &String| {
        let nodes = info.iter().flat_map(|info| &info.nodes);
        nodes
            .flat_map(|node| {
                [
                    node.release.as_str(),
                    keyquake_plan::version::split_build(&node.release).0,
                ]
            })
            .any(|name| name.eq_ignore_ascii_case(release))
    };
    (verdict.is_empty() || verdict.iter().any(|one| one.fits(run.verdict)))
        && invariant.as_ref().is_none_or(is_broken)
        && release.as_ref().is_none_or(is_on)
        && system.is_none_or(|system| info.is_some_and(|info| info.system == system.as_str()))
        && since.is_none_or(|since| info.is_some_and(|info| info.started >= since))
        && before.is_none_or(|before| info.is_some_and(|info| info.started < before))
}
