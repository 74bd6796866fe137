//! Divides a campaign's trials among the kinds.

use keyquake_nemesis::SeededRng;
use keyquake_plan::generate::TrialKind;
use keyquake_plan::generate::kinds::KINDS;
use keyquake_systems::StoreFacts;

/// The kinds that remain in the current round.
#[derive(Default)]
pub(super) struct Round(Vec<&'static TrialKind>);

impl Round {
    pub fn next(
        &mut self,
        rng: &mut SeededRng,
        store: &StoreFacts,
        is_campaign: bool,
    ) -> &'static TrialKind {
        if self.0.is_empty() {
            let kinds = KINDS.iter().filter(|kind| is_campaign || kind.is_in_gates);
            self.0
                .extend(kinds.flat_map(|&kind| vec![kind; (kind.share)(store)]));
        }
        rng.one_of(&mut self.0).expect("a round is not empty")
    }
}
