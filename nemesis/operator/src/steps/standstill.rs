//! Detects a committed call that halts every node that applies it. The halt is reported in the response or, if the
//! response was lost, in the members' logs.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use keyquake_invariants::Invariant;
use keyquake_rollout::Outcome;

use super::StepContext;
use crate::operator::{Answer, ExitReason};
use crate::rollout::{Members, StepRule};

/// How long members may take to log a halt that the response reported.
const HALT_LOG_TIMEOUT: Duration = Duration::from_secs(3);
/// How long members are watched after a lost response.
const WATCH_WINDOW: Duration = Duration::from_millis(500);
/// The interval at which the members' logs are read.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

const RULE: &str =
    "a request that no replica can apply must be rejected with a named error before it is proposed";

/// Returns the fallback rule for a call without an expected outcome: the call must not halt the cluster.
pub(super) fn no_halt_rule() -> StepRule {
    StepRule {
        invariant: Invariant::RolGate,
        outcomes: vec![
            Outcome::Accepted,
            Outcome::Refused(None),
            Outcome::Failed,
            Outcome::Indeterminate,
        ],
        because: RULE.to_owned(),
        members: Members::new(),
        modelled: None,
    }
}

impl StepContext<'_> {
    /// Checks whether a call halted the cluster, and returns the members that halted. If so, the outcome in `response`
    /// is replaced by the halt, with log lines as evidence. `may` lists the members that the rules allow to halt, and
    /// `from` holds the length of each log file before the call.
    pub(super) async fn detect_halt(
        &self,
        response: &mut Answer,
        may: &Members,
        from: &BTreeMap<u16, u64>,
    ) -> BTreeMap<u16, ExitReason> {
        let halt_reported = matches!(response.outcome, Outcome::Halts(_));
        if !halt_reported && response.outcome != Outcome::Indeterminate {
            return BTreeMap::new();
        }
        let until = Instant::now()
            + if halt_reported {
                HALT_LOG_TIMEOUT
            } else {
                WATCH_WINDOW
            };
        let could: Vec<_> = from
            .iter()
            .filter(|(node, _)| !may.contains_key(node))
            .collect();
        let halted = loop {
            let mut halted: BTreeMap<u16, ExitReason> = BTreeMap::new();
            for &(&node, &log) in &could {
                let reason = self.exit_reason_now(node, log).await;
                halted.extend(
                    reason
                        .filter(|reason| reason.halted)
                        .map(|reason| (node, reason)),
                );
            }
            if halted.len() * 2 > could.len() || Instant::now() >= until {
                break halted;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        // A minority of the members may halt for unrelated reasons.
        if !halt_reported && halted.len() * 2 <= could.len() {
            return BTreeMap::new();
        }
        let name = halted.values().find_map(|reason| reason.name.clone());
        response.outcome = Outcome::Halts(name);
        for (&node, reason) in &halted {
            let id = self.run.cluster.id(node);
            response.evidence += &format!("; {id} halts: {}", reason.line);
            if let Some(halt_reported) = self.halted(node, Some(reason)).await {
                response.evidence += &format!("; {halt_reported}");
            }
            self.rollout.exited(node);
            self.rollout.lose(node, Some(self.run.fault), &reason.line);
        }
        halted
    }

    async fn exit_reason_now(&self, node: u16, from: u64) -> Option<ExitReason> {
        let spec = self.run.cluster.spec(node).await.ok()?;
        self.operator.exit_reason(&spec, from, None)
    }
}
