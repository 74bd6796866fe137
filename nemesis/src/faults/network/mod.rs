//! `network-degraded` and `network-hold`: links that delay, drop or corrupt packets.
//!
//! With these faults, all of the nodes' packets pass through a packet switch. The target selects the links, and the
//! fields select the packets and what happens to them.

mod datagrams;
mod fault;
mod fields;
mod healed;
mod links;
mod proof;
mod random;
mod responses;

pub use random::impairments;

use self::fault::ImpairedLinks;
use self::fields::Settings;
use self::responses::DelayedResponses;
use crate::fault::{Fault, ResolvedTarget};
use crate::kind::FaultKind;
use crate::target::Targets;

pub use fault::{check_port, port_of};
pub use fields::{hits_clients, is_lossy, proxied_port};

/// The properties that both kinds share.
const NETWORK: FaultKind = FaultKind {
    needs: "network namespaces (root, or unprivileged user namespaces), /dev/net/tun, and at least 2 nodes",
    nodes_min: 2,
    needs_links: true,
    needs_switch: true,
    // Keep these faults opt-in. Enabling them by default would change the schedules that existing seeds generate.
    only_by_name: true,
    targets: Targets {
        fits: |_| true,
        all: "nodes, links or groups",
        may_overlap: true,
        ..Targets::NODES
    },
    draw_target: random::target,
    check_details: |details, target| {
        fields::check_target(details, target)?;
        links::check(target)
    },
    ..FaultKind::HELD
};

pub static NETWORK_DEGRADED: FaultKind = FaultKind {
    name: "network-degraded",
    does: "makes links delay packets (`delay`, `jitter`), drop them (`loss`), duplicate them (`duplicate`), reorder \
        them (`reorder`) or flip a bit in them (`corrupt`), reset connections (`reset`), or limit their bandwidth \
        (`bandwidth`)",
    proves: "probe datagrams between all endpoints show the impairment on the affected links and still arrive on all \
        other links; after healing, all of them arrive without delay",
    draw_details: random::degraded,
    fields: fields::DEGRADED,
    describe: |details| fields::describe(details, fields::DEGRADED, false),
    ..NETWORK
};

pub static NETWORK_HOLD: FaultKind = FaultKind {
    name: "network-hold",
    does: "holds all packets on the affected links; on healing, delivers them in order",
    proves: "no probe datagram arrives on the affected links, and some arrive on every other link; after healing, \
        the held datagrams arrive in order and new ones without delay",
    draw_details: random::hold,
    fields: fields::HOLD,
    describe: |details| fields::describe(details, fields::HOLD, true),
    ..NETWORK
};

pub(super) fn degraded(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    fault(&resolved, false)
}

pub(super) fn hold(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    fault(&resolved, true)
}

fn fault(resolved: &ResolvedTarget<'_>, hold: bool) -> Box<dyn Fault> {
    // The plan has been validated, so its fields parse.
    let settings = Settings::of(resolved.details, hold).unwrap_or_default();
    let links = links::links(resolved, &settings);
    match settings.answers_to.clone() {
        Some(method) => Box::new(DelayedResponses::new(method, &settings, links)),
        None => Box::new(ImpairedLinks::new(settings, links, resolved.cluster_size)),
    }
}
