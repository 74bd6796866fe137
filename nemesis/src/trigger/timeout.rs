//! The timeout of a trigger, which counts only the time in which the trigger can fire.

use std::time::Duration;

use tokio::time::Instant;

use crate::active::ActiveFaults;

pub(crate) struct Timeout<'a> {
    left: Duration,
    polled: Instant,
    active: &'a ActiveFaults,
    /// The node that the trigger watches, or `None` for any node.
    node: Option<u16>,
}

impl<'a> Timeout<'a> {
    pub(crate) fn start(limit: Duration, active: &'a ActiveFaults, node: Option<u16>) -> Self {
        Timeout {
            left: limit,
            polled: Instant::now(),
            active,
            node,
        }
    }

    /// Must be polled frequently. The timeout is suspended while a step runs or a watched node is down or isolated,
    /// because the event may be the result of that step or of the node's return.
    pub(crate) fn has_expired(&mut self) -> bool {
        let elapsed = std::mem::replace(&mut self.polled, Instant::now()).elapsed();
        let is_suspended = self.active.now().iter().any(|fault| {
            let is_watched = self.node.is_none_or(|node| fault.nodes.contains(&node));
            fault.kind.step || fault.kind.isolates.is_some() && is_watched
        });
        if !is_suspended {
            self.left = self.left.saturating_sub(elapsed);
        }
        self.left.is_zero()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::KILL;
    use crate::active::ActiveFault;

    #[tokio::test(start_paused = true)]
    async fn starts_when_the_watched_node_is_back() {
        let (active, second) = (ActiveFaults::default(), Duration::from_secs(1));
        let [mut killed, mut other] =
            [2, 1].map(|node| Timeout::start(2 * second, &active, Some(node)));
        let kill = active.show(ActiveFault {
            fault: 0,
            kind: &KILL,
            title: String::new(),
            nodes: vec![2],
            cuts: Vec::new(),
            since: std::time::Instant::now(),
        });
        sleep(30 * second).await;
        assert!(other.has_expired() && !killed.has_expired());
        drop(kill);
        for has_expired in [false, true] {
            sleep(second).await;
            assert_eq!(killed.has_expired(), has_expired);
        }
    }
}
