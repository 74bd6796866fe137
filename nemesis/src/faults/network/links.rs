//! Resolves a fault's target to network links. A link connects two endpoints. Each node is an endpoint, and all clients
//! share one more, which is numbered after the last node.

use super::fields::{Settings, Way, With};
use crate::fault::ResolvedTarget;
use crate::target::Target;

pub(super) fn links(resolved: &ResolvedTarget<'_>, settings: &Settings) -> Vec<(u16, u16)> {
    let clients = resolved.cluster_size;
    match resolved.target {
        Target::Cuts(links) => links.clone(),
        Target::Groups(groups) => between(groups),
        _ => {
            let is_targeted = |end: u16, way: Way| {
                resolved.nodes.contains(&end) && settings.way.is_none_or(|only| only == way)
            };
            let is_hit = |&(from, to): &(u16, u16)| {
                let is_with_clients = [from, to].contains(&clients);
                let fits = match settings.with {
                    With::Nodes => !is_with_clients,
                    With::Clients => is_with_clients,
                    With::All => true,
                };
                fits && (is_targeted(from, Way::Out) || is_targeted(to, Way::In))
            };
            pairs((0..=clients).collect()).filter(is_hit).collect()
        }
    }
}

/// Rejects a list of node groups that selects no links.
pub(super) fn check(target: &Target) -> Result<(), String> {
    match target {
        Target::Groups(groups) if between(groups).is_empty() => Err(format!(
            "the target `{target}` selects no links, because every pair of its nodes appears together in some group"
        )),
        _ => Ok(()),
    }
}

/// Returns the links between nodes that have no group in common. A node in two groups therefore acts as a bridge.
fn between(groups: &[Vec<u16>]) -> Vec<(u16, u16)> {
    let mut named = groups.concat();
    named.sort_unstable();
    named.dedup();
    let is_apart = |&(from, to): &(u16, u16)| {
        let mut groups = groups.iter();
        !groups.any(|group| group.contains(&from) && group.contains(&to))
    };
    pairs(named).filter(is_apart).collect()
}

fn pairs(ends: Vec<u16>) -> impl Iterator<Item = (u16, u16)> {
    let others = ends.clone();
    ends.into_iter().flat_map(move |from| {
        let others = others.clone().into_iter().filter(move |&to| to != from);
        others.map(move |to| (from, to))
    })
}

#[cfg(test)]
mod tests {
    use toml::Table;

    use super::*;

    fn hit(target: &Target, nodes: &[u16], settings: Settings) -> Vec<(u16, u16)> {
        let resolved = ResolvedTarget {
            target,
            nodes: nodes.to_vec(),
            cluster_size: 3,
            details: &Table::new(),
        };
        links(&resolved, &settings)
    }

    #[test]
    fn selects_links_by_direction_and_peer() {
        let of = |way, with| {
            let settings = Settings {
                way,
                with,
                ..Settings::default()
            };
            hit(&Target::Leader, &[1], settings)
        };
        assert_eq!(of(None, With::Nodes), [(0, 1), (1, 0), (1, 2), (2, 1)]);
        assert_eq!(of(Some(Way::Out), With::Nodes), [(1, 0), (1, 2)]);
        assert_eq!(of(Some(Way::In), With::All), [(0, 1), (2, 1), (3, 1)]);
        assert_eq!(of(None, With::Clients), [(1, 3), (3, 1)]);
    }

    #[test]
    fn groups_may_be_halves_a_bridge_or_a_ring() {
        let of = |groups: &[&[u16]]| {
            let groups = groups.iter().map(|group| group.to_vec()).collect();
            hit(&Target::Groups(groups), &[], Settings::default())
        };
        assert_eq!(of(&[&[2], &[0, 1]]), [(0, 2), (1, 2), (2, 0), (2, 1)]);
        assert_eq!(of(&[&[0, 1], &[1, 2]]), [(0, 2), (2, 0)]);
        let ring = of(&[&[0, 1], &[1, 2], &[2, 3], &[3, 4], &[4, 0]]);
        assert_eq!(ring.len(), 10);
        let one = Target::Groups(vec![vec![0, 1, 2], vec![1, 2]]);
        assert!(check(&one).unwrap_err().contains("selects no links"));
        assert_eq!(
            hit(&Target::Cuts(vec![(2, 0)]), &[], Settings::default()),
            [(2, 0)]
        );
    }
}
