//! Turns outages into violations.

use std::collections::BTreeSet;

use elle_rs::history::words;
use keyquake_invariants::Anomaly;
use keyquake_record::{Location, OutageLength, Violation, counted};

use super::cause;
use super::gaps::{Gap, SHOWN, Source};
use super::outages::Outage;
use super::requirements::Activity;
use super::times::Times;
use crate::run::{Run, seconds};

/// Substrings of the errors that a store returns while its Raft groups have different leaders.
const LEADERS_APART: [&str; 2] = ["not leader", "spans multiple shard leaders"];

/// Returns one violation per outage, except that those caused by different leaders of the Raft groups share one. `apart`
/// holds the times at which the leaders differed.
pub(super) fn findings(
    run: &Run<'_>,
    outages: &[Outage<'_>],
    apart: &Times,
    bound_ns: u64,
) -> Vec<Violation> {
    let (rejected, others): (Vec<_>, Vec<_>) = outages
        .iter()
        .partition(|outage| is_of_leaders(outage, apart, bound_ns));
    let mut findings = Vec::from_iter(others.iter().map(|outage| violation(run, outage, bound_ns)));
    if let Some(outage) = rejected.first() {
        let first = violation(run, outage, bound_ns);
        findings.push(Violation {
            anomaly: Anomaly::LeadersApart.into(),
            explanation: format!(
                "the store rejected operations while different nodes led the Raft groups. This caused {}. First \
                 outage: {}",
                counted(rejected.len(), "outage"),
                first.explanation
            ),
            about: None,
            outage: None,
            location: Location::default(),
            ..first
        });
    }
    findings
}

/// Returns whether the store rejected the requests because of its leaders, and the rest of the outage is tolerable.
fn is_of_leaders(outage: &Outage<'_>, apart: &Times, bound_ns: u64) -> bool {
    let is_rejection = |message: &str| LEADERS_APART.iter().any(|part| message.contains(part));
    let required = &outage.first.required;
    required.without(apart).total_ns() <= bound_ns.min(required.total_ns() / 2)
        && outage
            .errors()
            .typical()
            .iter()
            .any(|error| is_rejection(&error.message))
}

fn violation(run: &Run<'_>, outage: &Outage<'_>, bound_ns: u64) -> Violation {
    let scope = &outage.first.gap.scope;
    let (history, ops) = examples(outage).unwrap_or_default();
    // Finding IDs are derived from `about` or, without it, from whether all of `ops` are writes.
    let (anomaly, about) = match &scope.command {
        Some(command) => (Anomaly::Unavailable, Some(command.as_str())),
        None if outage.first.needs_fault => (Anomaly::MajorityUnserved, None),
        None => (
            Anomaly::Unavailable,
            only_kind(outage).filter(|_| ops.is_empty()),
        ),
    };
    // A narrower gap can stay open merely because no more of its requests were sent.
    let is_open = |gap: &&Gap| {
        gap.time.end == u64::MAX
            && !gap.scope.only_during_faults
            && gap.scope.command == scope.command
    };
    Violation {
        outage: Some(OutageLength {
            duration_ns: outage.first.required.total_ns(),
            end_ns: Some(outage.first.required.span().end),
            has_ended: !outage.gaps.iter().any(is_open),
            is_of_one_workload: !ops.is_empty()
                && outage
                    .gaps
                    .iter()
                    .all(|gap| gap.source == outage.first.gap.source),
        }),
        ops,
        history,
        about: about.map(str::to_owned),
        error_class: outage.errors().majority_class(),
        time_ns: Some(outage.first.required.span().start),
        ..Violation::of_node(anomaly, scope.node, explanation(run, outage, bound_ns))
    }
}

/// Returns the kind of the first client's failed requests, unless both kinds failed. It is part of finding IDs.
fn only_kind(outage: &Outage<'_>) -> Option<&'static str> {
    let (source, writes) = (&outage.first.gap.source, outage.first.gap.scope.writes);
    let is_alone = outage
        .gaps
        .iter()
        .all(|gap| gap.source != *source || gap.scope.writes == writes);
    is_alone.then_some(if writes { "writes" } else { "reads" })
}

/// Returns a history and a few of its failed operations. They include reads unless the outage only concerns writes.
fn examples(outage: &Outage<'_>) -> Option<(Option<String>, Vec<u64>)> {
    let gaps = outage.gaps.iter().filter(|gap| {
        !gap.attempts.ops.is_empty() && (gap.scope.writes || only_kind(outage) != Some("writes"))
    });
    let source = &gaps
        .clone()
        .min_by_key(|gap| (gap.scope.writes, &gap.source))?
        .source;
    let Source::Workload { history, .. } = source else {
        return None;
    };
    let chosen = Vec::from_iter(gaps.filter(|gap| gap.source == *source));
    let ops = chosen
        .iter()
        .flat_map(|gap| gap.attempts.ops.iter().take(SHOWN / chosen.len()));
    Some((
        history.clone(),
        Vec::from_iter(BTreeSet::from_iter(ops.copied())),
    ))
}

/// Describes what failed and for how long, as in "n2 served no writes for 6.1 s".
pub(super) fn headline(outage: &Outage<'_>) -> String {
    let scope = &outage.first.gap.scope;
    let subject = scope
        .node
        .map_or("the cluster".to_owned(), |node| names([&node]));
    let requests = match &scope.command {
        Some(command) => format!("{command} requests"),
        None => only_kind(outage).unwrap_or("requests").to_owned(),
    };
    let when = if scope.only_during_faults {
        " during faults"
    } else {
        ""
    };
    format!(
        "{subject} served no {requests}{when} for {}",
        seconds(outage.first.required.total_ns())
    )
}

fn explanation(run: &Run<'_>, outage: &Outage<'_>, bound_ns: u64) -> String {
    let (
        Gap {
            scope, attempts, ..
        },
        period,
    ) = (outage.first.gap, outage.first.period);
    let time = outage.first.required.span();
    let although = match period
        .members()
        .filter(|_| period.activity != Activity::Idle)
    {
        Some(members) => format!(
            ", although a majority was up and connected ({})",
            names(members.keys())
        ),
        None => String::new(),
    };
    let mut text = format!(
        "{} between {} and {} (limit {}){although}",
        headline(outage),
        seconds(time.start),
        seconds(time.end),
        seconds(bound_ns),
    );
    for (error, which) in outage
        .errors()
        .typical()
        .iter()
        .zip(["Requests", "Other requests"])
    {
        let from = if error.nodes.is_empty() {
            "the store".to_owned()
        } else {
            names(&error.nodes)
        };
        text += &format!(". {which} to {from} failed with \"{}\"", error.message);
    }
    let clients = BTreeSet::from_iter(outage.gaps.iter().map(|gap| match gap.source {
        Source::Probe => "probe",
        Source::Workload { name, .. } => name,
    }));
    text += &format!(". Affected clients: {}", Vec::from_iter(clients).join(", "));
    // The outage may have started long before the store had to serve again.
    let since_ns = match outage.first.gap.time.start {
        succeeded_ns if succeeded_ns > 0 && !scope.only_during_faults => succeeded_ns,
        _ => attempts.times.span().start,
    };
    match cause::near(run.timeline, scope.node, since_ns) {
        Some(cause) if since_ns + bound_ns < outage.first.required.span().start => {
            format!(
                "{text}. Requests had been failing since {}, when {cause}",
                seconds(since_ns)
            )
        }
        Some(cause) => format!("{text}. It started when {cause}"),
        None => format!("{text}. No node exit, fault or operator step explains the outage"),
    }
}

fn names<'a>(nodes: impl IntoIterator<Item = &'a u16>) -> String {
    Vec::from_iter(nodes.into_iter().map(|node| words::node(*node).to_string())).join(", ")
}
