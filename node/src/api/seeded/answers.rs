//! The seeded bugs in waiting for the answer to a command that was passed on.

use tokio::time::Instant;
use tonic::transport::Channel;

use crate::api::executor::{ExecuteError, ExecuteResult, Executor};
use crate::bugs::{self, Bug};
use crate::consensus::Refusal;
use crate::wire::Command;

impl Executor {
    /// Passes a command on to the leader of a term, and waits for the answer.
    pub(in crate::api) async fn pass_on(
        &self,
        (address, term): (&str, u64),
        channel: Channel,
        command: Command,
        deadline: Instant,
    ) -> ExecuteResult {
        if !bugs::on(Bug::LateAnswerTaken) {
            return self.forward(address, channel, command, deadline).await;
        }
        let (number, waiter) = self.answers.expect(term);
        let (executor, address) = (self.clone(), address.to_owned());
        tokio::spawn(async move {
            let answer = executor.forward(&address, channel, command, deadline);
            executor.answers.take(number, term, answer.await);
        });
        let mut status = self.node.watch();
        let another_leads = status.wait_for(|status| status.term != term && status.leader != 0);
        tokio::select! {
            Ok(answer) = waiter => answer,
            _ = another_leads => Err(Refusal::LeadershipLost.into()),
        }
    }

    /// `lost-answer-repeated`: whether a command that was sent in a term, and ended so, is to be sent again.
    pub(in crate::api) fn repeats(&self, term: u64, outcome: &ExecuteResult) -> bool {
        matches!(outcome, Err(ExecuteError::Call { is_reset: true, .. }))
            && self.node.status().term == term
            && bugs::acts(Bug::LostAnswerRepeated)
    }
}
