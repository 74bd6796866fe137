//! Builds the command lines of nodes.

use std::path::{Path, PathBuf};

use keyquake_cluster::{Launch, NetworkKind, NodeAddresses, NodeSpec};
use keyquake_formats::node_id::colliding_id;
use keyquake_operator::{Release, Setup};

use super::encryption::KeyFiles;
use super::encryption::files::KEK_URI_VARIABLE;
use super::groups::ranges::shard_ranges;
use super::{change, groups};
use crate::addresses::{self, DYNAMO, GRPC, METRICS, RESP, S3, SQS};
use crate::binaries::Programs;
use crate::system::{NODES, SystemError, SystemOptions, absolute};
use crate::{Sharding, SystemName};

/// The default release of the reference store.
const NEWEST_REFERENCE: &str = "6f";

/// The release name used for elastickv if none is given. It implies nothing about the binary's actual release.
const UNNAMED: &str = "head";

/// The services of a node, in the order of its ports.
const SERVICES: [&str; 6] = [GRPC, RESP, DYNAMO, S3, SQS, METRICS];

pub(super) fn prepare(
    name: SystemName,
    binaries: &Programs,
    nodes: u16,
    dir: &Path,
    network: &NetworkKind,
    options: &SystemOptions,
) -> Result<Vec<NodeSpec>, SystemError> {
    let names = options.node_names(nodes)?;
    if name != SystemName::Reference && !options.bugs.is_empty() {
        return Err(SystemError::NoBugs(name.as_str()));
    }
    let dir = absolute(dir)?;
    let all = names.len() as u16;
    let raft_ports = &groups::PORTS[..usize::from(options.sharding.groups)];
    let services = [&SERVICES, &raft_ports[1..]].concat();
    let addresses = addresses::assign(&services, all, network, options.first_port)?;
    let ids = raft_ids(&names, nodes, options.collide);
    let common = CommonFlags {
        name,
        ids: &ids,
        members: usize::from(nodes),
        addresses: &addresses,
        sharding: options.sharding,
        raft_ports,
        data: dir.join(NODES),
    };
    let mut files = KeyFiles::of_run(&dir);
    files.kek_uri = options.kms.map(|kms| kms.key_uri().to_owned());
    let setup = if options.encryption {
        Setup::full(Release::R6F)
    } else {
        Setup::bare(Release::R6F)
    };
    let newest = match name {
        SystemName::Reference => NEWEST_REFERENCE,
        _ => UNNAMED,
    };
    (0..all)
        .map(|index| {
            let position = usize::from(index);
            let id = names[position].clone();
            let release = options.release_of(&id, newest);
            let mut args = common.arguments(position, &options.bugs);
            args.extend(change::flags(name, &id, &release, &setup, &files));
            Ok(NodeSpec {
                index,
                data_dir: common.data.join(&ids[position]),
                log_dir: dir.join("logs"),
                addresses: addresses[position].clone(),
                launch: Launch {
                    program: change::program(name, binaries, &release)?,
                    args,
                    env: environment(name, options),
                    removed_env: crate::environment::removed(SystemName::Elastickv.as_str()),
                    ..Launch::default()
                },
                id,
                release,
            })
        })
        .collect()
}

/// Returns the nodes' Raft IDs. They equal the node names, except for the first spare if `collide` is set.
fn raft_ids(names: &[String], members: u16, collide: bool) -> Vec<String> {
    let mut ids = names.to_vec();
    let first_spare = usize::from(members);
    if let (true, Some(spare)) = (collide, ids.get_mut(first_spare)) {
        *spare = colliding_id(&names[0], spare);
    }
    ids
}

/// The cluster-wide settings from which each node's flags are built.
struct CommonFlags<'a> {
    name: SystemName,
    ids: &'a [String],
    /// The number of members. The remaining nodes are spares.
    members: usize,
    addresses: &'a [NodeAddresses],
    sharding: Sharding,
    /// The name of each Raft group's port.
    raft_ports: &'a [&'a str],
    /// The parent of all nodes' data directories.
    data: PathBuf,
}

impl CommonFlags<'_> {
    /// Returns the flags that never change during a run.
    fn arguments(&self, index: usize, bugs: &[String]) -> Vec<String> {
        let at = |service| self.address(index, service);
        let mut args = Vec::new();
        if self.name == SystemName::Reference {
            args.push("node".to_owned());
        }
        let mut flag = |name: &str, value: String| args.push(format!("--{name}={value}"));
        flag("raftId", self.ids[index].clone());
        flag("address", at(GRPC));
        flag("redisAddress", at(RESP));
        flag("dynamoAddress", at(DYNAMO));
        flag("s3Address", at(S3));
        flag("sqsAddress", at(SQS));
        // The metrics endpoint needs no token on the node's loopback interface.
        let metrics_port = self.addresses[index].ports[METRICS];
        flag("metricsAddress", format!("127.0.0.1:{metrics_port}"));
        flag("pprofAddress", String::new());
        flag("raftDataDir", self.data.display().to_string());
        if let [port] = self.raft_ports {
            flag("raftBootstrapMembers", self.members(port, '='));
        } else {
            let groups = || (1_u16..).map(|id| id.to_string()).zip(self.raft_ports);
            let peers = groups().map(|(id, port)| format!("{id}={}", self.members(port, '@')));
            flag(
                "raftGroups",
                list(groups().map(|(id, port)| (id, at(port)))),
            );
            flag("raftGroupPeers", peers.collect::<Vec<_>>().join(";"));
            flag("shardRanges", shard_ranges(&self.sharding));
        }
        flag("raftRedisMap", self.map_to(RESP));
        flag("raftDynamoMap", self.map_to(DYNAMO));
        flag("raftS3Map", self.map_to(S3));
        flag("raftSqsMap", self.map_to(SQS));
        for bug in bugs {
            flag("bug", bug.clone());
        }
        args
    }

    fn address(&self, index: usize, service: &str) -> String {
        let node = &self.addresses[index];
        format!("{}:{}", node.ip, node.ports[service])
    }

    /// Returns the members of the group on this port as `n1=host:port,n2=…`, with `sign` between each ID and its
    /// address.
    fn members(&self, port: &str, sign: char) -> String {
        let member = |index| format!("{}{sign}{}", self.ids[index], self.address(index, port));
        Vec::from_iter((0..self.members).map(member)).join(",")
    }

    /// Returns the map from Raft addresses to service addresses, which followers need to forward requests.
    fn map_to(&self, service: &str) -> String {
        let ports = self.raft_ports.iter();
        let all = ports.flat_map(|port| (0..self.ids.len()).map(move |index| (index, port)));
        list(all.map(|(index, port)| (self.address(index, port), self.address(index, service))))
    }
}

fn list(pairs: impl Iterator<Item = (String, String)>) -> String {
    let pairs = pairs.map(|(left, right)| format!("{left}={right}"));
    pairs.collect::<Vec<_>>().join(",")
}

/// Returns a node's environment: the variables that the store needs, followed by the user's.
fn environment(name: SystemName, options: &SystemOptions) -> Vec<(String, String)> {
    let mut env = Vec::new();
    if name == SystemName::Elastickv {
        // elastickv rejects concurrent transactions and scripts beyond this limit with `BUSY server overloaded`. The
        // default limit is a few per core, which a small host reaches immediately.
        env.push((
            "ELASTICKV_REDIS_HEAVY_COMMAND_SLOTS".to_owned(),
            "64".to_owned(),
        ));
    }
    if let Some(entries) = options.snapshot_every {
        env.push((
            "ELASTICKV_RAFT_SNAPSHOT_COUNT".to_owned(),
            entries.to_string(),
        ));
    }
    env.extend(
        options
            .kms
            .map(|kms| (KEK_URI_VARIABLE.to_owned(), kms.key_uri().to_owned())),
    );
    env.extend_from_slice(&options.env);
    env
}

#[cfg(test)]
mod tests;
