//! Builds certificates for verdicts on transactions. [`crate::linear::Report`] does the same for linearizability.
//! [`crate::verify`] checks certificates with independent code.

mod anomaly;

use crate::certificate::{Certificate, FORMAT, Hop, Shows, TRANSACTIONS};
use crate::levels::Level;
use crate::txn::{Because, Decision, Outcome, Proof, Store};

pub(crate) struct Subject<'a> {
    pub model: &'a str,
    pub entries: u64,
    pub outcome: &'a Outcome,
}

impl Subject<'_> {
    fn blank(&self, verdict: &str) -> Certificate {
        Certificate {
            format: FORMAT,
            kind: TRANSACTIONS.to_owned(),
            model: self.model.to_owned(),
            level: Some(self.outcome.level.name().to_owned()),
            entries: self.entries,
            verdict: verdict.to_owned(),
            ..Certificate::default()
        }
    }

    pub fn of_bank(
        &self,
        total: Option<i64>,
        overdrafts: bool,
        shows: Option<Shows>,
    ) -> Result<Certificate, String> {
        match (&self.outcome.decision, shows) {
            (Decision::Valid, _) => Ok(Certificate {
                total,
                overdrafts,
                ..self.blank("valid")
            }),
            (Decision::Violated { findings }, Some(shows)) => Ok(Certificate {
                total,
                overdrafts,
                anomaly: findings.first().map(|finding| finding.anomaly.clone()),
                shows: Some(shows),
                ..self.blank("violated")
            }),
            _ => Err(undecided()),
        }
    }

    /// Returns the certificate for a verdict on transactions. The error explains why no certificate exists.
    pub fn of_store(&self, store: &Store) -> Result<Certificate, String> {
        match (&self.outcome.decision, &self.outcome.proof) {
            (Decision::Undecided { .. }, _) => Err(undecided()),
            (Decision::Valid, proof) => self.valid(store, proof),
            (Decision::Violated { .. }, Proof::Cycle(anomaly, cycle)) => Ok(Certificate {
                anomaly: Some(anomaly.clone()),
                cycle: Some(cycle.iter().map(hop).collect()),
                ..self.blank("violated")
            }),
            (Decision::Violated { findings }, _) => {
                let mut shown = findings
                    .iter()
                    .filter_map(|finding| Some((finding, anomaly::shows(store, finding)?)));
                let (finding, shows) = shown.next().ok_or_else(|| {
                    let names: Vec<&str> = findings.iter().map(|f| f.anomaly.as_str()).collect();
                    format!(
                        "the {} anomaly cannot be proven from a small set of operations; see the finding's \
                         explanation instead",
                        names.join(" or ")
                    )
                })?;
                Ok(Certificate {
                    anomaly: Some(finding.anomaly.clone()),
                    shows: Some(shows),
                    ..self.blank("violated")
                })
            }
        }
    }

    fn valid(&self, store: &Store, proof: &Proof) -> Result<Certificate, String> {
        let level = self.outcome.level;
        if store.contradicts() && !level.is_snapshot_or_more() {
            return Err(format!(
                "reads within a transaction contradict each other; {level} allows this, but a certificate needs an \
                 order of transactions that explains every read"
            ));
        }
        if !level.forbids("incompatible-order") && !store.branches.is_empty() {
            return Err(format!(
                "some reads of a list contradict each other; {level} allows this, but a certificate needs an order of \
                 appends that explains every read"
            ));
        }
        match proof {
            Proof::Order(order) => Ok(Certificate {
                order: Some(order.clone()),
                ..self.blank("valid")
            }),
            Proof::StartsAndCommits(events) => {
                let event = |&(position, commits): &(u64, bool)| {
                    let position = position as i64;
                    if commits { -1 - position } else { position }
                };
                Ok(Certificate {
                    moments: Some(events.iter().map(event).collect()),
                    ..self.blank("valid")
                })
            }
            Proof::None | Proof::Cycle(..) => Err(not_shown(level)),
        }
    }
}

fn undecided() -> String {
    "the check was inconclusive".to_owned()
}

fn not_shown(level: Level) -> String {
    format!(
        "the history has an anomaly that {level} allows, so there is no order of transactions to certify"
    )
}

fn hop(because: &Because) -> Hop {
    Hop {
        before: because.before,
        after: because.after,
        kind: because.kind.to_owned(),
        rule: because.rule.map(str::to_owned),
        key: because.key,
        value: because.value,
        next: because.next,
    }
}
