//! Seeded bugs in waiting for the response to a forwarded command.

use tokio::time::Instant;
use tonic::transport::Channel;

use crate::api::executor::{ExecuteError, ExecuteResult, Executor};
use crate::bugs::{self, Bug};
use crate::consensus::RequestRejection;
use crate::wire::Command;

impl Executor {
    /// Forwards a command to the leader of a term and waits for the response.
    pub(in crate::api) async fn forward_in_term(
        &self,
        (address, term): (&str, u64),
        channel: Channel,
        command: Command,
        deadline: Instant,
    ) -> ExecuteResult {
        if !bugs::on(Bug::LateAnswerTaken) {
            return self.forward(address, channel, command, deadline).await;
        }
        let (number, waiter) = self.responses.expect(term);
        let (executor, address) = (self.clone(), address.to_owned());
        tokio::spawn(async move {
            let response = executor.forward(&address, channel, command, deadline);
            executor.responses.take(number, term, response.await);
        });
        let mut status = self.node.watch();
        let another_leads = status.wait_for(|status| status.term != term && status.leader != 0);
        tokio::select! {
            Ok(response) = waiter => response,
            _ = another_leads => Err(RequestRejection::LeadershipLost.into()),
        }
    }

    /// For `lost-answer-repeated`: returns true if a command should be resent, given the term in which it was sent and
    /// its outcome.
    pub(in crate::api) fn repeats(&self, term: u64, outcome: &ExecuteResult) -> bool {
        matches!(outcome, Err(ExecuteError::Call { is_reset: true, .. }))
            && self.node.status().term == term
            && bugs::acts(Bug::LostAnswerRepeated)
    }
}
