//! The shards of gates up to 0.3.0, which stored the candidate's trials in `done`, and abridged trials of both builds
//! in `compared`.

use std::collections::BTreeMap;

use keyquake_findings::FindingOccurrence;
use keyquake_judge::Verdict;
use keyquake_trials::situations::SituationCount;
use keyquake_trials::{TrialNote, TrialRecord};
use serde::Deserialize;
use serde_json::{Map, Value, json};

#[derive(Deserialize)]
struct StoredShard {
    done: Vec<Map<String, Value>>,
    #[serde(default)]
    compared: Vec<StoredComparison>,
    #[serde(default)]
    forms: BTreeMap<String, Map<String, Value>>,
}

#[derive(Deserialize)]
struct StoredComparison {
    name: String,
    plan: String,
    candidate: Vec<StoredSample>,
    previous: Vec<StoredSample>,
    #[serde(default)]
    is_repeatable: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredSample {
    run: String,
    was_concurrent: bool,
    sightings: Vec<FindingOccurrence>,
    gap: Option<StoredGap>,
    disruptions: BTreeMap<String, u32>,
    situations: BTreeMap<String, SituationCount>,
    is_earlier: bool,
}

#[derive(Deserialize)]
struct StoredGap {
    kind: String,
    invariants: Vec<String>,
    reason: String,
    #[serde(default)]
    is_unknown_format: bool,
}

/// Adds `log` and `plans` to a session that has neither.
pub fn add_log(session: &mut Value) -> serde_json::Result<()> {
    if session.get("done").is_none() {
        return Ok(());
    }
    let StoredShard {
        done,
        compared,
        mut forms,
    } = StoredShard::deserialize(&*session)?;
    let (mut plans, mut log) = (Vec::new(), Vec::new());
    for StoredComparison {
        name,
        plan,
        candidate,
        previous,
        is_repeatable,
    } in compared
    {
        let earlier = candidate
            .into_iter()
            .filter(|one| one.is_earlier)
            .map(|one| ("candidate", one));
        for (side, one) in earlier.chain(previous.into_iter().map(|one| ("previous", one))) {
            let is_earlier = one.is_earlier;
            log.push(json!({"name": name, "plan": plan, "side": side, "is_earlier": is_earlier, "trial": one.record()}));
        }
        if forms
            .get(&name)
            .is_none_or(|form| form.get("plan") == Some(&json!(plan)))
        {
            let form = forms.get(&name).cloned().unwrap_or_default();
            plans.push(with(
                form,
                json!({"name": name, "plan": plan, "is_repeatable": is_repeatable}),
            ));
        }
    }
    forms.retain(|name, _| plans.iter().all(|plan| plan["name"] != *name));
    plans.extend(
        forms
            .into_iter()
            .map(|(name, form)| with(form, json!({"name": name}))),
    );
    log.extend(
        done.into_iter()
            .map(|one| with(one, json!({"side": "candidate"}))),
    );
    (session["plans"], session["log"]) = (plans.into(), log.into());
    Ok(())
}

fn with(stored: Map<String, Value>, mut added: Value) -> Value {
    for (key, value) in stored {
        added[key] = value;
    }
    added
}

impl StoredSample {
    fn record(self) -> TrialRecord {
        let gap = self.gap.as_ref();
        let kind = gap.map(|gap| gap.kind.as_str());
        let unchecked = gap.into_iter().flat_map(|gap| {
            gap.invariants
                .iter()
                .map(|id| (id.clone(), gap.reason.clone()))
        });
        TrialRecord {
            id: self.run,
            verdict: match kind {
                Some("no-verdict") => None,
                Some(_) => Some(Verdict::Inconclusive),
                None if self.sightings.is_empty() => Some(Verdict::Valid),
                None => Some(Verdict::Violated),
            },
            is_incomplete: kind == Some("incomplete"),
            unchecked: unchecked.collect(),
            unknown_format: gap
                .filter(|gap| gap.is_unknown_format)
                .map(|gap| gap.reason.clone()),
            occurrences: self.sightings,
            disruptions: self.disruptions,
            situations: self.situations,
            note: TrialNote {
                parallel: 1 + u32::from(self.was_concurrent),
                failed: gap.map(|gap| gap.reason.clone()),
                ..TrialNote::default()
            },
            ..TrialRecord::default()
        }
    }
}
