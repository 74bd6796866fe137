//! The `between` trigger, which fires when one member has applied a call and another has not yet.
//!
//! Each member is polled independently and queried again as soon as it responds, so a slow member does not delay the
//! others. The trigger fires only if one member returns the new value, and a query sent after that still gets the old
//! value from another member.

use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::responses::{PolledNode, QUERY_TIMEOUT};
use super::{Fired, Watcher};
use crate::in_flight::InFlight;

/// How long after a call is sent the members are polled without a pause between queries. Fast polling is needed because
/// they apply a call within a few milliseconds of each other.
const FAST_POLL_WINDOW: Duration = Duration::from_secs(1);
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(2);

pub(super) struct Between<'a> {
    pub(super) watcher: &'a dyn Watcher,
    pub(super) flight: InFlight,
    /// The name of the call, for the evidence.
    pub(super) call: &'static str,
    pub(super) question: &'static str,
    /// Each member's response before the call was sent.
    pub(super) members: Vec<PolledNode>,
}

/// The pause before a query.
#[derive(Clone, Copy)]
enum Pause {
    None,
    /// Yields to the other tasks on this thread.
    Turn,
    Time(Duration),
}

/// One query to a member, with its response.
struct Answer {
    member: usize,
    sent: Instant,
    received: Instant,
    /// `None` if the member did not respond in time.
    response: Option<String>,
}

/// The state of a member, according to its responses since the call was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberState {
    /// There is no response yet, or no baseline to compare it with.
    Nothing,
    /// The member returned its old value to a query that was sent at this time.
    Before(Instant),
    /// The member returned a different value than before the call.
    Shown,
}

/// The responses of all members since the call was sent.
struct MemberResponses<'a> {
    members: &'a [PolledNode],
    states: Vec<MemberState>,
    /// When the first response with the new value arrived.
    first: Option<Instant>,
}

impl<'a> MemberResponses<'a> {
    fn of(members: &'a [PolledNode]) -> Self {
        Self {
            members,
            states: vec![MemberState::Nothing; members.len()],
            first: None,
        }
    }

    /// Records a response, and returns whether it is the first with the new value.
    fn take(&mut self, response: &Answer) -> bool {
        let before = self.members[response.member].before.as_ref();
        let state = &mut self.states[response.member];
        match (before, &response.response) {
            // Responses may arrive out of order.
            _ if *state == MemberState::Shown => {}
            (Some(before), Some(now)) if before != now => *state = MemberState::Shown,
            (Some(_), Some(_)) => {
                let sent = match *state {
                    MemberState::Before(sent) => sent.max(response.sent),
                    _ => response.sent,
                };
                *state = MemberState::Before(sent);
            }
            _ => *state = MemberState::Nothing,
        }
        let shows = *state == MemberState::Shown && self.first.is_none();
        if shows {
            self.first = Some(response.received);
        }
        shows
    }

    /// Returns the time at which a member first reported the new value, if another member still reported the old value
    /// to a query sent at least `after` later.
    fn between(&self, after: Duration) -> Option<Instant> {
        let first = self.first?;
        let not_yet = |state: &MemberState| matches!(state, MemberState::Before(sent) if *sent >= first + after);
        self.states.iter().any(not_yet).then_some(first)
    }

    fn names(&self, wanted: impl Fn(MemberState) -> bool) -> String {
        let names = self
            .members
            .iter()
            .zip(&self.states)
            .filter_map(|(member, state)| wanted(*state).then_some(&*member.name));
        names.collect::<Vec<_>>().join(", ")
    }
}

impl Between<'_> {
    /// Waits until the call has been sent and a member reports its result. Fires if another member still does not
    /// report the result once the delay `after` has passed.
    pub(super) async fn reach(self, after: Duration, within: Duration) -> Result<Fired, String> {
        let call = self.call;
        // Continue even if the call has already returned, because some members may not have applied it yet.
        let sent = self
            .flight
            .was_sent()
            .await
            .map_err(|reason| format!("{call}: {reason}"))?;
        let deadline = sent + within;
        let mut responses = MemberResponses::of(&self.members);
        let send_query = |member, pause| self.query_member(member, pause);
        let all = (0..self.members.len()).map(|member| send_query(member, Pause::None));
        let mut pending: FuturesUnordered<_> = all.collect();
        while let Some(response) = pending.next().await {
            let is_first = responses.take(&response);
            if let Some(since) = responses.between(after) {
                let what = self.describe(&responses);
                return Ok(Fired {
                    since,
                    what,
                    held: None,
                });
            }
            if is_first {
                // Query the other members again, because the queries in flight were sent too early to prove that a
                // member lags.
                let others = (0..self.members.len()).filter(|&other| other != response.member);
                pending.extend(others.map(|other| send_query(other, Pause::None)));
            }
            if responses.first.is_none() && response.received >= deadline {
                return Err(format!(
                    "{call}: timed out waiting for a member to apply the call"
                ));
            }
            let is_informative = match responses.states[response.member] {
                MemberState::Shown => false,
                MemberState::Before(_) => true,
                MemberState::Nothing => responses.first.is_none(),
            };
            if is_informative && response.received < deadline {
                let pause = if response.received < sent + FAST_POLL_WINDOW {
                    Pause::Turn
                } else {
                    Pause::Time(SLOW_POLL_INTERVAL)
                };
                pending.push(send_query(response.member, pause));
            }
        }
        Err(self.missed(&responses, after))
    }

    async fn query_member(&self, member: usize, pause: Pause) -> Answer {
        match pause {
            Pause::None => {}
            Pause::Turn => tokio::task::yield_now().await,
            Pause::Time(time) => tokio::time::sleep(time).await,
        }
        let sent = Instant::now();
        let request = self.watcher.query(self.members[member].node, self.question);
        let response = tokio::time::timeout(QUERY_TIMEOUT, request).await;
        Answer {
            member,
            sent,
            received: Instant::now(),
            response: response.ok().and_then(Result::ok),
        }
    }

    fn missed(&self, responses: &MemberResponses<'_>, after: Duration) -> String {
        let call = self.call;
        let late = responses.names(|state| state != MemberState::Shown);
        match late.is_empty() {
            true if after.is_zero() => {
                let all = responses.names(|_| true);
                format!(
                    "{call}: all members ({all}) applied the call at nearly the same time, so none was seen to lag"
                )
            }
            true => format!(
                "{call}: all members applied the call within {} ms of each other",
                after.as_secs_f64() * 1e3
            ),
            false => format!(
                "{call}: one member applied the call, but no response from {late} showed that it was still lagging"
            ),
        }
    }

    fn describe(&self, responses: &MemberResponses<'_>) -> String {
        let first = responses.first;
        let not_yet = |state| matches!(state, MemberState::Before(sent) if first.is_some_and(|first| sent >= first));
        let silent = responses.names(|state| state == MemberState::Nothing);
        let silent = if silent.is_empty() {
            String::new()
        } else {
            format!("; no response from {silent}")
        };
        format!(
            "{} was applied by {}, but not yet by {}{silent}",
            self.call,
            responses.names(|state| state == MemberState::Shown),
            responses.names(not_yet)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn members(before: &[Option<&str>]) -> Vec<PolledNode> {
        let member = |(node, before): (usize, &Option<&str>)| PolledNode {
            node: node as u16,
            name: format!("n{}", node + 1),
            before: before.map(str::to_owned),
        };
        before.iter().enumerate().map(member).collect()
    }

    fn answer(started: Instant, member: usize, ms: (u32, u32), response: Option<&str>) -> Answer {
        Answer {
            member,
            sent: started + ms.0 * MS,
            received: started + ms.1 * MS,
            response: response.map(str::to_owned),
        }
    }

    #[test]
    fn only_queries_sent_after_the_first_change_count() {
        let (members, started) = (members(&[Some("7"), Some("7")]), Instant::now());
        let mut responses = MemberResponses::of(&members);
        assert!(!responses.take(&answer(started, 1, (0, 4), Some("7"))));
        assert!(responses.take(&answer(started, 0, (1, 3), Some("9"))));
        assert_eq!(
            responses.between(Duration::ZERO),
            None,
            "the query was sent too early"
        );
        responses.take(&answer(started, 1, (2, 5), Some("7")));
        assert_eq!(
            responses.between(Duration::ZERO),
            None,
            "this query was also too early"
        );
        responses.take(&answer(started, 1, (3, 6), Some("7")));
        assert_eq!(responses.between(Duration::ZERO), Some(started + 3 * MS));
        assert_eq!(responses.between(MS), None);
        responses.take(&answer(started, 1, (4, 7), Some("7")));
        assert_eq!(responses.between(MS), Some(started + 3 * MS));
        responses.take(&answer(started, 1, (5, 8), Some("9")));
        assert_eq!(
            responses.between(Duration::ZERO),
            None,
            "all members have the new value"
        );
        // A late response to an earlier query does not revert the member's state.
        responses.take(&answer(started, 1, (4, 9), Some("7")));
        assert_eq!(responses.between(Duration::ZERO), None);
    }

    #[test]
    fn members_without_baseline_or_response_are_ignored() {
        let started = Instant::now();
        let members = members(&[Some("7"), None, Some("7")]);
        let mut responses = MemberResponses::of(&members);
        assert!(!responses.take(&answer(started, 1, (0, 1), Some("9"))));
        assert!(responses.take(&answer(started, 0, (0, 2), Some("9"))));
        responses.take(&answer(started, 1, (3, 4), Some("7")));
        responses.take(&answer(started, 2, (3, 4), None));
        assert_eq!(responses.between(Duration::ZERO), None);
        assert_eq!(
            responses.names(|state| state == MemberState::Nothing),
            "n2, n3"
        );
    }
}
