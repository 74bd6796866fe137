//! Tracks whether a call is in flight, for the `during` trigger.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;

/// The resolution of tokio's timer.
const TIMER_TICK: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The call has not been sent yet, or it has returned and may be sent again.
    Idle,
    Sent(Instant),
    /// The call will not be sent again.
    Over,
}

/// A call's state, and when it was first sent.
#[derive(Clone, Copy, Debug)]
struct Call {
    state: State,
    /// The number of requests awaiting a response. A call may send several concurrently.
    out: u32,
    first_sent: Option<Instant>,
    /// Whether the sender waited until the request was written to the connection before marking it as sent. If so, even
    /// a fault with zero delay cannot be injected before the request has been written.
    is_written: bool,
    /// Whether the call's effect has become visible, or `None` if the sender does not watch for it.
    has_effect: Option<bool>,
}

impl Call {
    /// Checks whether a trigger should wait out this delay by blocking the thread instead of using tokio's timer.
    fn blocks_for(&self, after: Duration) -> bool {
        if self.is_written {
            after <= TIMER_TICK
        } else {
            !after.is_zero() && after < TIMER_TICK
        }
    }
}

/// The state of a call. The sender updates it, and the faults that target the call read it. Clones share the state.
#[derive(Clone, Debug)]
pub struct InFlight(Arc<watch::Sender<Call>>);

impl Default for InFlight {
    fn default() -> Self {
        let call = Call {
            state: State::Idle,
            out: 0,
            first_sent: None,
            is_written: false,
            has_effect: None,
        };
        Self(Arc::new(watch::channel(call).0))
    }
}

impl InFlight {
    /// Records that a request was sent. The call is in flight from its first request to its last response.
    pub fn sent(&self) {
        let now = Instant::now();
        self.0.send_modify(|call| {
            if call.out == 0 {
                call.state = State::Sent(now);
            }
            call.out += 1;
            call.first_sent.get_or_insert(now);
        });
    }

    /// Records that a response has arrived or is no longer awaited.
    pub fn mark_completed(&self) {
        self.0.send_modify(|call| {
            call.out = call.out.saturating_sub(1);
            if call.out == 0 {
                call.state = State::Idle;
            }
        });
    }

    /// Runs `request`, and marks it as in flight from the time that `written` completes until the request returns. A
    /// trigger with a delay of up to 1 ms is guaranteed to fire.
    pub async fn track<F: Future>(&self, request: F, written: impl Future) -> F::Output {
        let announce = async {
            written.await;
            self.0.send_modify(|call| call.is_written = true);
            self.sent();
            // Let the triggers see the request in flight, even if its response has already arrived.
            tokio::task::yield_now().await;
        };
        let (response, ()) = tokio::join!(biased; request, announce);
        self.mark_completed();
        response
    }

    /// Records whether the call's effect is visible. A sender that watches for it must report `false` before sending.
    pub fn report_effect(&self, is_visible: bool) {
        self.0
            .send_modify(|call| call.has_effect = Some(is_visible));
    }

    /// Waits until the effect of a sent call is visible or its step is over, and returns whether it is visible. Returns
    /// `None` if the sender does not watch for it.
    pub(crate) async fn effect(&self) -> Option<bool> {
        let mut calls = self.0.subscribe();
        let is_known = |call: &Call| call.has_effect != Some(false) || call.state == State::Over;
        calls.wait_for(is_known).await.ok()?.has_effect
    }

    /// Returns whether the sender has seen the call's effect.
    pub fn has_effect(&self) -> bool {
        self.0.borrow().has_effect == Some(true)
    }

    /// Returns when the first request was sent.
    pub fn first_sent(&self) -> Option<Instant> {
        self.0.borrow().first_sent
    }

    pub(crate) fn awaits_response(&self) -> bool {
        self.0.borrow().out > 0
    }

    /// Records that the call will not be sent again.
    pub fn over(&self) {
        self.0.send_modify(|call| call.state = State::Over);
    }

    /// Waits until the first request has been sent, whether or not its response has arrived since.
    pub(crate) async fn was_sent(&self) -> Result<Instant, String> {
        let mut calls = self.0.subscribe();
        let known = |call: &Call| call.first_sent.is_some() || call.state == State::Over;
        let sent = calls
            .wait_for(known)
            .await
            .ok()
            .and_then(|call| call.first_sent);
        sent.ok_or_else(|| "it was never sent".to_owned())
    }

    /// Waits until a request has been in flight for `after`, and returns the time at which it was sent.
    pub(crate) async fn reach(&self, after: Duration) -> Result<Instant, String> {
        let mut calls = self.0.subscribe();
        loop {
            let call = *calls.borrow_and_update();
            match call.state {
                // Sleep on the thread, because tokio's timer would round this delay up and a fast response could arrive
                // first. The request runs on the same task, so its response cannot be processed during the sleep.
                State::Sent(sent) if call.blocks_for(after) => {
                    std::thread::sleep(after.saturating_sub(sent.elapsed()));
                    return Ok(sent);
                }
                State::Sent(sent) => {
                    tokio::select! {
                        // If both branches are ready, treat the response as having arrived first.
                        biased;
                        _ = calls.changed() => {}
                        () = tokio::time::sleep_until((sent + after).into()) => return Ok(sent),
                    }
                }
                State::Over if call.first_sent.is_none() => {
                    return Err("it was never sent".to_owned());
                }
                State::Over => {
                    return Err(format!(
                        "it returned before it had been in flight for {} ms",
                        after.as_secs_f64() * 1e3
                    ));
                }
                State::Idle => drop(calls.changed().await),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AFTER: Duration = Duration::from_millis(20);

    #[tokio::test]
    async fn fires_while_call_is_in_flight() {
        let flight = InFlight::default();
        let waiting = tokio::spawn({
            let flight = flight.clone();
            async move { flight.reach(AFTER).await.map(|sent| sent.elapsed()) }
        });
        tokio::task::yield_now().await;
        flight.sent();
        let since = waiting.await.unwrap().unwrap();
        assert!(since >= AFTER, "{since:?}");
    }

    #[tokio::test]
    async fn a_delay_below_the_timer_resolution_precedes_a_fast_response() {
        let flight = InFlight::default();
        let delay = Duration::from_micros(500);
        let call = async {
            flight.sent();
            tokio::task::yield_now().await;
            flight.mark_completed();
            flight.over();
        };
        let ((), sent) = tokio::join!(biased; call, flight.reach(delay));
        assert!(sent.unwrap().elapsed() >= delay);
    }

    #[tokio::test]
    async fn a_delay_of_up_to_one_tick_cannot_miss_a_tracked_request() {
        for delay in [Duration::ZERO, TIMER_TICK / 2, TIMER_TICK] {
            let flight = InFlight::default();
            let call = async {
                flight.track(async {}, async {}).await;
                flight.over();
            };
            let ((), sent) = tokio::join!(biased; call, flight.reach(delay));
            assert!(sent.unwrap().elapsed() >= delay);
        }
    }

    #[tokio::test]
    async fn misses_if_response_arrives_first() {
        let flight = InFlight::default();
        let waiting = tokio::spawn({
            let flight = flight.clone();
            async move { flight.reach(Duration::from_secs(60)).await }
        });
        for _ in 0..2 {
            flight.sent();
            tokio::task::yield_now().await;
            flight.mark_completed();
            tokio::task::yield_now().await;
        }
        flight.over();
        let error = waiting.await.unwrap().unwrap_err();
        assert_eq!(
            error,
            "it returned before it had been in flight for 60000 ms"
        );
        let unsent = InFlight::default();
        unsent.over();
        assert_eq!(unsent.reach(AFTER).await.unwrap_err(), "it was never sent");
        assert!(unsent.was_sent().await.is_err());
        assert!(
            flight.was_sent().await.is_ok(),
            "the first send is remembered"
        );
    }
}
