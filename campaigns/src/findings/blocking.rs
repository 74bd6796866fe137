//! What a finding keeps from being tested.

use keyquake_results::counted;
use serde::Serialize;

use super::totals::StoreTotals;

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Blocked {
    /// The trials whose remaining plan the finding has disrupted.
    pub trials: usize,
    /// The situations that no trial has reached, because the finding came first.
    pub situations: usize,
    pub gate_plans: usize,
}

impl Blocked {
    pub(super) fn by(id: &str, store: &StoreTotals) -> Blocked {
        let situations = store.situations.by_id.values().filter(|one| {
            let attempts = [&one.aimed, &one.without_recovery];
            one.times == 0 && attempts.iter().any(|all| all.blockers.contains_key(id))
        });
        let disrupted = store.disrupted.get(id);
        Blocked {
            trials: disrupted.map_or(0, |all| all.trials),
            situations: situations.count(),
            gate_plans: disrupted.map_or(0, |all| all.gate_plans.len()),
        }
    }

    pub fn total(self) -> usize {
        self.trials + self.situations + self.gate_plans
    }

    /// Returns a text such as "3 trials, 4 gate plans", unless nothing is blocked.
    pub fn describe(self) -> Option<String> {
        let all = [
            (self.trials, "trial"),
            (self.situations, "situation"),
            (self.gate_plans, "gate plan"),
        ];
        let parts = all.into_iter().filter(|(count, _)| *count > 0);
        let text = Vec::from_iter(parts.map(|(count, what)| counted(count, what))).join(", ");
        (!text.is_empty()).then_some(text)
    }
}
