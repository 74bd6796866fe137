//! Decides when a campaign interrupts its concurrent trials to repeat some in isolation.

/// The size of a batch. Starting one is expensive, because all running trials must finish first.
const BATCH: usize = 3;
/// The number of other trials between two batches, once repetitions can no longer change the verdict.
const RATION: usize = 45;

#[derive(Default)]
pub struct RepeatBatches {
    left_in_batch: usize,
    others_since: usize,
}

impl RepeatBatches {
    /// Returns whether the next trial is one of the `waiting` repetitions. The remaining time is enough for `slots`
    /// consecutive trials.
    pub(super) fn is_due(&mut self, waiting: usize, slots: usize, is_violated: bool) -> bool {
        let may_start = !is_violated || self.others_since >= RATION;
        if self.left_in_batch == 0 && may_start && (waiting >= BATCH || slots < waiting + 2) {
            self.left_in_batch = waiting.min(BATCH);
        }
        if self.left_in_batch == 0 {
            self.others_since += 1;
            return false;
        }
        (self.left_in_batch, self.others_since) = (self.left_in_batch - 1, 0);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the positions of the repetitions among 100 trials.
    fn positions(mut waiting: usize, is_violated: bool) -> Vec<usize> {
        let mut batches = RepeatBatches::default();
        Vec::from_iter((0..100).filter(|position| {
            let is_due = batches.is_due(waiting, 100 - position, is_violated);
            waiting -= usize::from(is_due);
            is_due
        }))
    }

    #[test]
    fn repeats_whole_batches_and_the_rest_before_the_deadline() {
        assert_eq!(positions(4, false), [0, 1, 2, 98]);
    }

    #[test]
    fn violated_campaign_spends_most_of_its_time_on_new_trials() {
        assert_eq!(positions(50, true), [45, 46, 47, 93, 94, 95]);
    }
}
