//! Tracks which kinds of request are waiting for a success, so that a run does not end during an outage.

use std::collections::BTreeMap;

use super::Invocation;

/// The requests of one kind that were sent since the last one succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unserved {
    /// The index of the workload in the plan.
    pub workload: u16,
    /// `None` for the requests to all nodes.
    pub node: Option<u16>,
    pub writes: bool,
    /// `None` for the requests with any command.
    pub command: Option<String>,
    /// When the first of these requests was sent.
    pub since_ns: u64,
    pub in_flight: u32,
    pub failures: u64,
    /// The times of the first and the last failure.
    pub failed_ns: Option<(u64, u64)>,
}

type Scope = (u16, Option<u16>, bool, Option<String>);

#[derive(Default)]
pub(super) struct UnservedRequests(BTreeMap<Scope, Unserved>);

fn scopes(request: &Invocation) -> impl Iterator<Item = Scope> {
    let writes = request.operation.changed().is_some();
    let nodes = [None].into_iter().chain(request.node.map(Some));
    nodes.flat_map(move |node| {
        let commands = [None].into_iter().chain(request.command.clone().map(Some));
        commands.map(move |command| (request.workload, node, writes, command))
    })
}

impl UnservedRequests {
    fn entry(&mut self, scope: Scope, since_ns: u64) -> &mut Unserved {
        self.0
            .entry(scope)
            .or_insert_with_key(|&(workload, node, writes, ref command)| Unserved {
                workload,
                node,
                writes,
                command: command.clone(),
                since_ns,
                ..Unserved::default()
            })
    }

    pub fn invoked(&mut self, request: &Invocation) {
        for scope in scopes(request) {
            self.entry(scope, request.time_ns).in_flight += 1;
        }
    }

    pub fn completed(&mut self, request: &Invocation, is_ok: bool, now_ns: u64) {
        for scope in scopes(request) {
            if is_ok {
                self.0.remove(&scope);
                continue;
            }
            let one = self.entry(scope, now_ns);
            if request.time_ns >= one.since_ns {
                one.in_flight = one.in_flight.saturating_sub(1);
            }
            one.failures += 1;
            one.failed_ns.get_or_insert((now_ns, now_ns)).1 = now_ns;
        }
    }

    pub fn all(&self) -> Vec<Unserved> {
        self.0.values().cloned().collect()
    }
}
