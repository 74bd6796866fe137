//! Verifies certificates for transaction histories.
//!
//! Replaying an order, or comparing it with the reads, takes linear time. Verifying an edge of a cycle or the
//! evidence for an anomaly takes one or two passes over the history.

mod anomaly;
mod bank;
mod cycle;
mod history;
mod order;
mod order_search;
mod weak;

use super::VerifyError;
use crate::certificate::Certificate;
use crate::history::stream::Reader;
use crate::levels::Level;

/// Checks a certificate and describes its evidence.
pub(super) fn verify(certificate: &Certificate, reader: Reader) -> Result<String, VerifyError> {
    let refuted = VerifyError::Refuted;
    let name = certificate
        .level
        .as_deref()
        .ok_or_else(|| refuted("the certificate has no isolation level".to_owned()))?;
    let level: Level = name
        .parse()
        .map_err(|error| refuted(format!("invalid isolation level: {error}")))?;
    if certificate.model == "bank" {
        return bank::verify(certificate, level, reader);
    }
    let lists = match certificate.model.as_str() {
        "list-append" => true,
        "rw-register" | "rmw" | "long-fork" | "monotonic" => false,
        other => return Err(refuted(format!("unknown model {other:?}"))),
    };
    let mut history = history::read(reader, lists)?.map_err(refuted)?;
    history.growing = certificate.model == "monotonic";
    super::same_length(certificate, history.entries)?;
    let mut cited = Vec::from_iter(certificate.cycle.iter().flatten().map(|hop| hop.before));
    cited.extend(certificate.shows.iter().flat_map(|shows| &shows.ops));
    if let Some(reason) = history.doubt(&cited, certificate.verdict == "valid") {
        return Err(refuted(reason));
    }
    let shown = match certificate.verdict.as_str() {
        _ if history.completions_only && depends_on_real_time(certificate, level) => {
            Err("the history has no invocations, so its real-time order is unknown".to_owned())
        }
        "valid" if history.torn => Err("the history is truncated".to_owned()),
        "valid" => match (&certificate.order, &certificate.moments) {
            (Some(order), _) if is_weak(level) => weak::in_order(&history, level, order),
            (Some(order), _) => order::serial(&history, level, order),
            (None, Some(events)) => order::apart(&history, level, events),
            (None, None) => Err(
                "the certificate of a valid history must contain an order of transactions"
                    .to_owned(),
            ),
        },
        "violated" => match (&certificate.cycle, &certificate.shows) {
            (Some(cycle), _) => cycle::refute(&history, level, cycle),
            (None, Some(shows)) => {
                let anomaly = certificate.anomaly.as_deref().unwrap_or_default();
                anomaly::refute(&history, level, anomaly, shows)
            }
            (None, None) => Err("the certificate has neither a cycle nor an anomaly".to_owned()),
        },
        other => Err(format!("unknown verdict {other:?}")),
    };
    shown.map_err(refuted)
}

/// Returns whether a level allows reads to miss writes.
fn is_weak(level: Level) -> bool {
    let name = level.name();
    name.ends_with("read-committed") || name.ends_with("read-uncommitted")
}

/// Returns whether a verdict depends on real-time order.
fn depends_on_real_time(certificate: &Certificate, level: Level) -> bool {
    let mut hops = certificate.cycle.iter().flatten();
    match certificate.verdict.as_str() {
        "valid" => order::required_orders(level).1,
        _ => hops.any(|hop| hop.kind == "realtime" || hop.rule.as_deref() == Some("realtime")),
    }
}

fn forbids(level: Level, anomaly: &str) -> bool {
    let name = level.name();
    let dirty = name.ends_with("read-uncommitted");
    let apart = name.ends_with("serializable") || name.ends_with("snapshot-isolation");
    match anomaly {
        "thin-air" | "duplicate-elements" | "lost-append" | "cyclic-versions" => true,
        "G1a" | "G1b" | "dirty-update" | "incompatible-order" | "future-read" => !dirty,
        "lost-update" | "long-fork" | "wrong-total" | "negative-balance" => !is_weak(level),
        "internal" => apart,
        _ => false,
    }
}
