//! [`FaultKind`], the static description of a kind of fault. Each one is defined next to the fault's implementation.

use std::fmt;

use keyquake_cluster::{Ending, node_name};
use serde::Serialize;
use serde::de::DeserializeOwned;
use toml::{Table, Value};

use crate::rng::SeededRng;
use crate::target::{Target, Targets};

#[derive(Clone, Copy, Serialize)]
pub struct FaultKind {
    /// The name used in plans.
    pub name: &'static str,
    /// The effect, as shown by `keyquake faults`.
    pub does: &'static str,
    /// The requirements, as shown by `keyquake faults`.
    pub needs: &'static str,
    /// How the effect is verified, as shown by `keyquake faults`.
    pub proves: &'static str,
    /// The smallest cluster on which the fault makes sense.
    pub nodes_min: u16,
    /// Whether the fault needs links that can be cut. Such a fault takes exclusive use of the network instead of a
    /// node.
    pub needs_links: bool,
    /// Whether the nodes' traffic must pass through a packet switch.
    #[serde(skip)]
    pub needs_switch: bool,
    /// Whether this is an operator step rather than a fault. Faults are healed, but steps are never undone. Steps are
    /// either written in a plan or generated from the store's rollout model.
    pub step: bool,
    /// Whether the fault needs cgroups when nodes run as processes.
    #[serde(skip)]
    pub needs_groups: bool,
    /// Whether each node needs its own disk.
    #[serde(skip)]
    pub needs_disks: bool,
    /// Whether the fault needs disks that can simulate power loss and errors.
    #[serde(skip)]
    pub needs_power: bool,
    /// Whether the fault changes the clocks of nodes.
    #[serde(skip)]
    pub needs_clocks: bool,
    /// Whether the fault needs a cluster that takes its keys from a KMS.
    #[serde(skip)]
    pub needs_kms: bool,
    /// Whether the fault is generated only if the user requests it by name, because it may terminate even a correct
    /// node.
    #[serde(skip)]
    pub only_by_name: bool,
    /// Whether the fault needs exclusive use of its nodes while it is active.
    #[serde(skip)]
    pub holds_nodes: bool,
    /// How the fault separates one node from the cluster, if it does so without affecting the other nodes.
    #[serde(skip)]
    pub isolates: Option<Isolation>,
    /// Whether the fault always terminates its nodes' processes.
    #[serde(skip)]
    pub terminates_nodes: bool,
    /// Whether the fault starts by killing its nodes, and keeps them down until it is healed.
    #[serde(skip)]
    pub is_crash: bool,
    /// Checks whether this exit status of a target node is an expected result of the fault.
    #[serde(skip)]
    pub explains: fn(Ending) -> bool,
    /// The possible targets.
    #[serde(skip)]
    pub targets: Targets,
    /// Picks a random target, given the nodes in random order.
    #[serde(skip)]
    pub draw_target: fn(&mut SeededRng, Vec<u16>) -> Target,
    /// Generates the kind-specific fields for this target.
    #[serde(skip)]
    pub draw_details: fn(&mut SeededRng, &Target) -> Table,
    /// The kind-specific fields of a plan entry, in the order in which they are serialized.
    #[serde(skip)]
    pub fields: &'static [Field],
    /// Summarizes the values of these fields for the fault's title, or returns why they are invalid.
    #[serde(skip)]
    pub describe: fn(&Table) -> Result<String, String>,
    /// Validates these fields against the target.
    #[serde(skip)]
    pub check_details: fn(&Table, &Target) -> Result<(), String>,
    /// Returns the name of the step's call, if triggers can wait for that call.
    #[serde(skip)]
    pub call: for<'a> fn(&'a Table, &Target) -> Option<&'a str>,
}

/// How a fault separates a node from the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// The node is cut off abruptly, so the fault can interrupt a call in flight.
    Sudden,
    /// The node is shut down gracefully.
    Orderly,
}

impl FaultKind {
    /// The defaults for a fault that can target any nodes and terminates no process.
    pub const HELD: FaultKind = FaultKind {
        name: "",
        does: "",
        needs: "nothing special",
        proves: "",
        nodes_min: 1,
        needs_links: false,
        needs_switch: false,
        step: false,
        needs_groups: false,
        needs_disks: false,
        needs_power: false,
        needs_clocks: false,
        needs_kms: false,
        only_by_name: false,
        holds_nodes: true,
        isolates: None,
        terminates_nodes: false,
        is_crash: false,
        explains: |_| false,
        targets: Targets::NODES,
        draw_target: SeededRng::one_node,
        draw_details: |_, _| Table::new(),
        fields: &[],
        describe: |_| Ok(String::new()),
        check_details: |_, _| Ok(()),
        call: |_, _| None,
    };

    /// The defaults for a step.
    pub const STEP: FaultKind = FaultKind {
        needs: "must be scheduled in a plan",
        step: true,
        ..FaultKind::HELD
    };

    /// Extracts the kinds from a list of kinds and constructors, preserving the order.
    pub const fn listed<Make, const N: usize>(
        makers: &[(&'static FaultKind, Make)],
    ) -> [&'static FaultKind; N] {
        let mut kinds = [makers[0].0; N];
        let mut next = 1;
        while next < N {
            kinds[next] = makers[next].0;
            next += 1;
        }
        kinds
    }

    /// Checks whether a fault of this kind stops a node's process, as a kill, pause, restart or power loss does. A
    /// correct store survives such a fault on any set of nodes, no matter how brief the fault is.
    pub fn stops_nodes(&self) -> bool {
        self.isolates.is_some() && !self.needs_links
    }

    pub fn may_terminate_nodes(&self) -> bool {
        self.terminates_nodes || (self.explains)(Ending::Unknown)
    }

    /// Rejects a target that this kind does not support.
    pub(crate) fn check_target(&self, target: &Target) -> Result<(), String> {
        if !(self.targets.fits)(target) {
            let all = self.targets.all;
            return Err(format!(
                "the target of `{self}` must be {all}, not `{target}`"
            ));
        }
        let mut named = target.named();
        named.sort_unstable();
        let twice = named.windows(2).find(|pair| pair[0] == pair[1]);
        let is_once = match target {
            Target::Nodes(_) => true,
            Target::Groups(_) => !self.targets.may_overlap,
            _ => false,
        };
        match twice.filter(|_| is_once) {
            Some(pair) => Err(format!("{} is listed twice", node_name(pair[0]))),
            None => Ok(()),
        }
    }

    /// Rejects a target that omits nodes, if this kind requires every node to be listed.
    pub(crate) fn check_size(&self, target: &Target, nodes: u16) -> Result<(), String> {
        let named = target.named();
        let missing = (0..nodes).find(|node| !named.contains(node));
        match (self.targets.left_out, missing) {
            (Some(role), Some(node)) => {
                let name = node_name(node);
                Err(format!(
                    "{name} is {role}; the target must include every node"
                ))
            }
            _ => Ok(()),
        }
    }
}

impl PartialEq for FaultKind {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for FaultKind {}

impl fmt::Debug for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name)
    }
}

/// A plan field that only some kinds of fault have.
#[derive(Clone, Copy)]
pub struct Field {
    pub name: &'static str,
    check: fn(&Value) -> Result<(), String>,
}

impl Field {
    /// Returns a field whose value must deserialize as `T`.
    pub const fn of<T: DeserializeOwned>(name: &'static str) -> Self {
        Self {
            name,
            check: is_a::<T>,
        }
    }

    /// Validates a value for this field.
    pub(crate) fn check(&self, value: &Value) -> Result<(), String> {
        (self.check)(value)
    }
}

fn is_a<T: DeserializeOwned>(value: &Value) -> Result<(), String> {
    let read = value.clone().try_into::<T>();
    read.map(drop).map_err(|error| error.message().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{FAULTS, KILL};

    /// Some faults can terminate a node but don't always. A store may exit when it can't write, and the kernel may kill
    /// a process that runs out of memory, but a node can survive both.
    #[test]
    fn classifies_faults_that_terminate_nodes() {
        let names = |ends: fn(&FaultKind) -> bool| {
            let terminating = FAULTS.iter().filter(|kind| ends(kind));
            terminating.map(|kind| kind.name).collect::<Vec<_>>()
        };
        let always = names(|kind| kind.terminates_nodes);
        assert_eq!(
            always,
            [
                "kill",
                "restart",
                "crash-loop",
                "power-loss",
                "bit-flip",
                "file-damage"
            ]
        );
        assert_eq!(names(|kind| kind.is_crash), ["kill", "power-loss"]);
        let mut may = names(FaultKind::may_terminate_nodes);
        may.retain(|kind| !always.contains(kind));
        assert_eq!(may, ["memory-limit", "full-disk", "disk-error"]);
    }

    #[test]
    fn every_fault_validates_its_target() {
        let all = [
            Target::Leader,
            Target::Nodes(vec![0]),
            Target::Nodes(vec![0, 1, 2]),
            Target::Groups(vec![vec![0], vec![1, 2]]),
            Target::Cuts(vec![(0, 1)]),
        ];
        for kind in FAULTS {
            let errors = all
                .iter()
                .filter_map(|target| kind.check_target(target).err());
            let errors: Vec<_> = errors.collect();
            // Faults that use the packet switch accept every target.
            assert_eq!(errors.is_empty(), kind.needs_switch, "{kind}: {errors:?}");
            assert!(errors.len() < all.len(), "{kind}: {errors:?}");
            let prefix = format!("the target of `{kind}` must be ");
            assert!(
                errors.iter().all(|error| error.starts_with(&prefix)),
                "{errors:?}"
            );
        }
        let twice = KILL.check_target(&Target::Nodes(vec![1, 0, 1]));
        assert_eq!(twice, Err("n2 is listed twice".into()));
    }
}
