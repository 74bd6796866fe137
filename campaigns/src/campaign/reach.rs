//! Summarizes which situations a campaign has reached, and why it has not reached the others.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use keyquake_results::counted;
use keyquake_trials::situation_totals::{Attempts, SituationTotals};
use keyquake_trials::situations::{SITUATIONS, Situation};
use serde::{Deserialize, Serialize};

use super::file::CampaignFile;
use super::needs::settings;
use super::section::{LinkedText, Section};

/// The IDs of the situations that apply to a store, each with any required setting that is missing.
pub type Applicable = BTreeMap<String, Option<String>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reach {
    Blocked,
    NeverReached,
    Reached,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ListedSituation {
    pub id: String,
    pub title: String,
    pub state: Reach,
    /// Whether the campaign's settings and builds allow the situation.
    pub is_possible: bool,
    pub times: u32,
    /// The number of trials that reached it.
    pub trials: usize,
    /// How often the event occurred, but the node did not serve again.
    pub unrecovered: u32,
    /// The IDs of the findings that block it, most frequent first.
    pub blocked_by: Vec<String>,
    /// Why it was not reached.
    pub reason: Option<String>,
    /// The ID of a trial that aimed at it and failed to run, if it was not reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_run: Option<String>,
}

pub fn applicable(file: &CampaignFile) -> Applicable {
    let store = keyquake_systems::facts(file.system);
    let situations = SITUATIONS.iter().filter(|one| one.applies_to(&store));
    situations
        .map(|one| (one.id.clone(), settings(file, one).err()))
        .collect()
}

/// Lists the applicable situations, with the blocked and never reached ones first.
pub fn situations(applicable: &Applicable, totals: &SituationTotals) -> Vec<ListedSituation> {
    let list = |one: &Situation| Some(listed(one, applicable.get(&one.id)?.as_ref(), totals));
    let mut all = Vec::from_iter(SITUATIONS.iter().filter_map(list));
    all.sort_by_key(|one| (one.state, !one.is_possible));
    all
}

fn listed(
    situation: &Situation,
    obstacle: Option<&String>,
    totals: &SituationTotals,
) -> ListedSituation {
    let id = &situation.id;
    let total = totals.by_id.get(id).cloned().unwrap_or_default();
    let mut listed = ListedSituation {
        id: id.clone(),
        title: situation.title.clone(),
        state: Reach::Reached,
        is_possible: true,
        times: total.times,
        trials: total.trials,
        unrecovered: total.unrecovered,
        blocked_by: Vec::new(),
        reason: None,
        failed_run: None,
    };
    if listed.times > 0 {
        return listed;
    }
    // The trials in which the event occurred are better evidence than those that only aimed at it.
    let own = if total.unrecovered > 0 {
        &total.without_recovery
    } else {
        &total.aimed
    };
    // A trial works on every open situation of its kind, but records only the first one.
    let of_kind = totals.failed.get(situation.kind.name);
    let attempts = of_kind
        .filter(|_| own.trials == 0 && obstacle.is_none())
        .unwrap_or(own);
    listed.blocked_by = blockers(attempts);
    listed.state = if listed.blocked_by.is_empty() {
        Reach::NeverReached
    } else {
        Reach::Blocked
    };
    listed.is_possible = obstacle.is_none() || attempts.trials > 0;
    let (count, failed) = (counted(attempts.trials, "trial"), attempts.failed);
    listed.failed_run.clone_from(&attempts.last_failed);
    listed.reason = Some(if attempts.trials == 0 {
        obstacle
            .map_or(
                "no trial has aimed at it yet; allow more time",
                String::as_str,
            )
            .to_owned()
    } else if listed.unrecovered > 0 {
        format!("the event occurred in {count}, but the node did not serve again")
    } else if failed == attempts.trials {
        format!("{count} aimed at it, but failed to run")
    } else if failed > 0 {
        format!("{count} aimed at it, of which {failed} failed to run")
    } else if attempts.conclusive == 0 {
        format!("{count} aimed at it, without a conclusive verdict")
    } else {
        format!("{count} aimed at it, but it did not occur")
    });
    listed
}

/// Returns the findings that first disrupted each trial, provided that most of the trials were disrupted.
fn blockers(attempts: &Attempts) -> Vec<String> {
    let counts = &attempts.blockers;
    if counts.values().sum::<usize>() * 2 <= attempts.trials {
        return Vec::new();
    }
    let mut ids = Vec::from_iter(counts.keys().cloned());
    ids.sort_by_key(|id: &String| Reverse(counts[id]));
    ids
}

/// Returns why a campaign is inconclusive if it missed a situation that its settings allow and no finding blocks.
pub fn never_reached(all: &[ListedSituation]) -> Option<String> {
    let mut missed = all
        .iter()
        .filter(|one| one.is_possible && one.state == Reach::NeverReached);
    let first = &missed.next()?.title;
    Some(match missed.count() {
        0 => format!("no trial reached the situation \"{first}\""),
        more => format!(
            "no trial reached {} situations, such as \"{first}\"",
            more + 1
        ),
    })
}

/// Returns the counts as one line, or `None` for the summary of an earlier version.
pub fn headline(all: &[ListedSituation]) -> Option<String> {
    let possible = || all.iter().filter(|one| one.is_possible);
    let count = |state| possible().filter(|one| one.state == state).count();
    let others = match all.len() - possible().count() {
        0 => String::new(),
        others => format!("; {others} more would need other settings or builds"),
    };
    (!all.is_empty()).then(|| {
        format!(
            "{} of {} reached, {} blocked by findings, {} never reached{others}",
            count(Reach::Reached),
            counted(possible().count() as u64, "situation"),
            count(Reach::Blocked),
            count(Reach::NeverReached),
        )
    })
}

/// Returns the tables of the situations that were not reached, and of those that were.
pub fn sections(all: &[ListedSituation]) -> [Section; 2] {
    let (reached, missed): (Vec<_>, Vec<_>) =
        all.iter().partition(|one| one.state == Reach::Reached);
    let has_failures = missed.iter().any(|one| one.failed_run.is_some());
    let heads = &["situation", "state", "reason", "failed trial"][..3 + usize::from(has_failures)];
    let missed = missed.into_iter().map(|one| {
        let state = match one.state {
            Reach::Blocked => format!("blocked by {}", one.blocked_by.join(", ")),
            _ => "never reached".to_owned(),
        };
        let cells = [
            one.title.clone(),
            state,
            one.reason.clone().unwrap_or_default(),
        ];
        let run = has_failures.then(|| one.failed_run.as_ref().map_or("".into(), LinkedText::run));
        Vec::from_iter(cells.map(LinkedText::from).into_iter().chain(run))
    });
    let reached = reached.into_iter().map(|one| {
        let mut text = format!(
            "{} in {}",
            counted(one.times, "time"),
            counted(one.trials as u64, "trial")
        );
        if one.unrecovered > 0 {
            text += &format!("; {} more without recovery", one.unrecovered);
        }
        vec![one.title.clone(), text]
    });
    [
        Section::new("Situations not reached", heads, missed),
        Section::new("Situations reached", &["situation", "reached"], reached),
    ]
}

#[cfg(test)]
mod tests {
    use keyquake_judge::Verdict;
    use keyquake_trials::TrialRecord;
    use keyquake_trials::situations::SituationCount;

    use super::*;
    use crate::findings::tracked::tests::trial;

    const ID: &str = "leader-kill-in-rotation";

    fn attempt(reached: u32, unrecovered: u32, disruptions: &[(&str, u32)]) -> TrialRecord {
        let mut trial = trial("1", &[]);
        trial.verdict = Some(Verdict::Violated);
        trial.note.aim = Some(ID.to_owned());
        trial.situations = [(
            ID.to_owned(),
            SituationCount {
                reached,
                unrecovered,
            },
        )]
        .into();
        trial.disruptions = disruptions
            .iter()
            .map(|(id, at)| (id.to_string(), *at))
            .collect();
        trial
    }

    fn row(faults: &str, trials: &[&TrialRecord]) -> String {
        let text = format!("format = 1\nsystem = 'vault'\n[combine]\nfaults = [{faults}]");
        let mut all = situations(
            &applicable(&CampaignFile::parse(&text).unwrap()),
            &SituationTotals::of(trials),
        );
        assert!(all.is_sorted_by_key(|one| one.state));
        assert!(all.iter().all(|one| !one.id.contains("cutover")));
        all.retain(|one| one.id == ID);
        let cells = sections(&all)
            .into_iter()
            .flat_map(|one| one.rows)
            .flatten();
        Vec::from_iter(cells.skip(1).map(|cell| cell.text)).join(": ")
    }

    #[test]
    fn tells_reached_blocked_and_never_reached_apart() {
        let row = |trials: &[&TrialRecord]| row("'kill', 'operator'", trials);
        let (missed, failed) = (attempt(0, 0, &[]), attempt(0, 1, &[("F-a", 5), ("F-b", 1)]));
        assert_eq!(
            row(&[&attempt(2, 0, &[]), &failed]),
            "2 times in 1 trial; 1 more without recovery"
        );
        assert!(
            row(&[&missed, &failed]).starts_with("blocked by F-b: the event occurred in 1 trial")
        );
        let disrupted = attempt(0, 0, &[("F-a", 0)]);
        assert!(row(&[&disrupted]).starts_with("blocked by F-a: "));
        assert!(row(&[&disrupted, &missed]).starts_with("never reached: 2 trials aimed at it"));
        assert!(row(&[]).ends_with("allow more time"));
        let unchecked = TrialRecord {
            verdict: Some(Verdict::Inconclusive),
            ..attempt(2, 0, &[])
        };
        assert!(row(&[&unchecked]).ends_with("without a conclusive verdict"));
    }

    #[test]
    fn names_what_the_file_lacks() {
        assert_eq!(
            row("'kill'", &[]),
            "never reached: needs operator among the faults"
        );
        assert_eq!(
            row("'operator'", &[]),
            "never reached: needs kill among the faults"
        );
    }
}
