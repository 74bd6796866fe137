//! The command line of a node that joins an existing cluster.

use keyquake_cluster::NodeSpec;
use keyquake_operator::{MemberChange, Release};

use super::encryption::raft_id;
use super::setup::stage_of;
use crate::SystemName;
use crate::addresses::{self, GRPC};

const BOOTSTRAP: &str = "--raftBootstrapMembers=";
const JOIN: &str = "--raftJoinMembers=";
const AS_LEARNER: &str = "--raftJoinAsLearner";

/// Returns true if a node is an initial member.
pub(super) fn is_initial_member(node: &NodeSpec) -> bool {
    let own = entry(node);
    let mut args = node.launch.args.iter();
    let list = args.find_map(|arg| arg.strip_prefix(BOOTSTRAP));
    list.is_some_and(|list| list.split(',').any(|member| member == own))
}

/// Returns a node's entry in a member list.
fn entry(node: &NodeSpec) -> String {
    format!("{}={}", raft_id(node), addresses::of(node, GRPC))
}

/// Returns the node's spec with a command line for joining the cluster of `members`. `change` is the membership change
/// that adds the node. `members` must include the leader, because a joining node queries the leader for the epochs that
/// its own ID has already used. The node's listeners stay closed until the node is part of the Raft configuration.
pub(super) fn joining(
    name: SystemName,
    node: &NodeSpec,
    members: &[NodeSpec],
    change: MemberChange,
) -> Result<NodeSpec, String> {
    let can_join = takes_join(name, &node.release);
    if change == MemberChange::Replace && !can_join {
        // Without a join flag, the node would be started with the full member list. It would bootstrap its own log, and
        // then stall at the entry that removed it from the cluster.
        return Err(format!(
            "cannot replace {}: elastickv release {} does not have the flag {}",
            node.id,
            node.release,
            JOIN.trim_end_matches('=')
        ));
    }
    let mut members: Vec<_> = members.iter().map(entry).collect();
    let own = entry(node);
    if !members.contains(&own) {
        members.push(own);
    }
    let flag = if can_join { JOIN } else { BOOTSTRAP };
    let mut joining = joined(node);
    let list = format!("{flag}{}", members.join(","));
    joining.launch.args.push(list);
    if can_join && joins_as_learner(name, node, change) {
        joining.launch.args.push(AS_LEARNER.to_owned());
    }
    Ok(joining)
}

/// Returns true if this change adds the node as a learner first. elastickv's documentation prescribes this for every
/// joining node, and elastickv at HEAD has a flag for it.
pub(super) fn joins_as_learner(name: SystemName, node: &NodeSpec, change: MemberChange) -> bool {
    match change {
        MemberChange::AddLearner | MemberChange::Replace => true,
        _ => name != SystemName::Reference && takes_join(name, &node.release),
    }
}

/// Returns the node's spec with the command line of an existing member, which reads the other members' addresses from
/// its disk.
pub(super) fn joined(node: &NodeSpec) -> NodeSpec {
    let is_of_joining =
        |arg: &String| arg == AS_LEARNER || arg.starts_with(BOOTSTRAP) || arg.starts_with(JOIN);
    let mut node = node.clone();
    node.launch.args.retain(|arg| !is_of_joining(arg));
    node
}

/// Returns true if the binary has a flag for joining. elastickv has one at HEAD. In earlier releases, a joining node is
/// started with the full member list instead, and waits for the members to contact it.
fn takes_join(name: SystemName, release: &str) -> bool {
    let is_head = || stage_of(release).is_none_or(|stage| stage >= Release::R6F);
    name == SystemName::Reference || is_head()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use keyquake_cluster::NetworkKind;

    use super::*;
    use crate::binaries::Programs;
    use crate::elastickv::encryption::{collisions, full_node_id, node_id};
    use crate::elastickv::launch::prepare;
    use crate::system::SystemOptions;

    fn nodes(options: &SystemOptions) -> Vec<NodeSpec> {
        let binaries = Programs {
            other: Some(std::env::current_exe().unwrap()),
            ..Programs::NONE
        };
        let (name, network) = (SystemName::Reference, NetworkKind::Namespace);
        let run = Path::new("/run-folder");
        prepare(name, &binaries, 3, run, &network, options).unwrap()
    }

    #[test]
    fn spare_is_routable_but_not_a_member() {
        let options = SystemOptions {
            spares: 1,
            ..SystemOptions::default()
        };
        let specs = nodes(&options);
        let (n1, n4) = (&specs[0].launch.args, &specs[3]);
        let starts = |arg: &&String| arg.starts_with(BOOTSTRAP);
        let members = n1.iter().find(starts).unwrap();
        assert!(members.ends_with("n3=10.77.0.3:20051"), "{members}");
        let map = n1.iter().find(|arg| arg.starts_with("--raftRedisMap="));
        assert!(map.unwrap().ends_with(",10.77.0.4:20051=10.77.0.4:20052"));
        assert_eq!((n4.id.as_str(), raft_id(n4)), ("n4", "n4"));

        let list = "--raftJoinMembers=n1=10.77.0.1:20051,n2=10.77.0.2:20051,n3=10.77.0.3:20051,n4=10.77.0.4:20051";
        let join = |node, members: &[NodeSpec], change| {
            joining(SystemName::Reference, node, members, change).unwrap()
        };
        let members = &specs[..3];
        let voter = join(n4, members, MemberChange::AddVoter);
        assert_eq!(voter.launch.args.last().unwrap(), list);
        let learner = join(&voter, members, MemberChange::AddLearner);
        assert!(
            learner
                .launch
                .args
                .ends_with(&[list.to_owned(), AS_LEARNER.to_owned()])
        );
        assert!(
            !learner
                .launch
                .args
                .iter()
                .any(|arg| arg.starts_with(BOOTSTRAP))
        );
        assert_eq!(join(&learner, members, MemberChange::AddVoter), voter);
        // A rejoining member lists itself only once, and also lists the nodes that have been added in the meantime.
        let again = join(&specs[1], &specs, MemberChange::Replace);
        let [.., list, last] = &again.launch.args[..] else {
            panic!("{again:?}");
        };
        assert_eq!(
            (list.matches("n2=").count(), last.as_str()),
            (1, AS_LEARNER)
        );
        assert!(list.ends_with(",n4=10.77.0.4:20051"), "{list}");
        let beginners: Vec<_> = specs.iter().map(is_initial_member).collect();
        assert_eq!(beginners, [true, true, true, false]);
    }

    #[test]
    fn elastickv_join_flags_depend_on_release() {
        let mut members = nodes(&SystemOptions {
            spares: 1,
            ..SystemOptions::default()
        });
        let mut n4 = members.remove(3);
        let own = n4.launch.args.clone();
        let mut join = |release: &str, change| {
            n4.release = release.to_owned();
            let joining = joining(SystemName::Elastickv, &n4, &members, change);
            let args = joining.map(|joining| joining.launch.args)?;
            let is_new = |arg: &String| !own.contains(arg);
            let new: Vec<String> = args.into_iter().filter(is_new).collect();
            assert!(new[0].ends_with("n4=10.77.0.4:20051"), "{new:?}");
            let names = new
                .iter()
                .map(|arg| arg.split_inclusive('=').next().unwrap().to_owned());
            Ok::<_, String>(names.collect::<Vec<_>>())
        };
        for change in [MemberChange::AddLearner, MemberChange::AddVoter] {
            assert_eq!(join("6d", change).unwrap(), [BOOTSTRAP]);
        }
        for change in [
            MemberChange::AddLearner,
            MemberChange::AddVoter,
            MemberChange::Replace,
        ] {
            assert_eq!(join("head", change).unwrap(), [JOIN, AS_LEARNER]);
        }
        let error = join("6d", MemberChange::Replace).unwrap_err();
        assert_eq!(
            error,
            "cannot replace n4: elastickv release 6d does not have the flag --raftJoinMembers"
        );
        // An existing member reads the member list from its disk.
        let joined = joined(&n4);
        let names_others = |arg: &String| arg.starts_with("--raft") && arg.contains("Members");
        assert!(!joined.launch.args.iter().any(names_others));
    }

    #[test]
    fn spare_id_can_collide_with_member() {
        let options = SystemOptions {
            spares: 2,
            collide: true,
            ..SystemOptions::default()
        };
        let specs = nodes(&options);
        let ids: Vec<_> = specs.iter().map(raft_id).collect();
        assert_eq!(specs[3].id, "n4");
        assert!(ids[3].starts_with("n4-"), "{ids:?}");
        assert_eq!(
            specs[3].data_dir,
            Path::new("/run-folder/nodes").join(ids[3])
        );
        let found = collisions(ids.iter().copied());
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].raft_ids, ("n1".to_owned(), ids[3].to_owned()));
        assert_eq!(found[0].node_id, node_id(full_node_id("n1")));
        assert_ne!(full_node_id(ids[3]), full_node_id("n1"));
    }
}
