//! Generates random network faults: their targets, and parameters that a cluster can tolerate.

use toml::{Table, Value};

use crate::rng::SeededRng;
use crate::target::Target;

/// The impairments to choose from, each with the same probability. An item is a single impairment or a combination.
const EFFECTS: [&[(&str, &[&str])]; 9] = [
    &[("delay", DELAYS), ("jitter", JITTERS)],
    &[("delay", DELAYS), ("jitter", JITTERS), ("loss", LOSSES)],
    &[("loss", LOSSES)],
    &[("loss", &["100%"]), ("flap", FLAPS)],
    &[("reorder", &["10%", "30%"]), ("duplicate", &["5%", "20%"])],
    &[("delay", DELAYS), ("duplicate", &["20%", "50%"])],
    &[("corrupt", &["2%", "10%"])],
    &[("reset", &["1%", "100%"])],
    &[("bandwidth", &["128kbit", "512kbit", "2Mbit"])],
];
const DELAYS: &[&str] = &["20ms", "50ms", "100ms", "200ms", "500ms"];
const JITTERS: &[&str] = &["5ms", "20ms"];
const LOSSES: &[&str] = &["2%", "5%", "10%", "25%"];
const FLAPS: &[&str] = &["100ms", "300ms", "700ms"];

/// Picks a target: usually one node, and otherwise one directed link, two halves of the cluster, or two groups that
/// share a bridge node.
pub(super) fn target(rng: &mut SeededRng, order: Vec<u16>) -> Target {
    match rng.below(8) {
        0..=4 => rng.one_node(order),
        5 => Target::Cuts(vec![(order[0], order[1])]),
        shape => {
            let (one, other) = order.split_at(order.len() / 2);
            let bridge = (shape == 7 && order.len() > 2).then_some(other[0]);
            let one = one.iter().copied().chain(bridge);
            let mut groups = [one.collect(), other.to_vec()];
            groups.iter_mut().for_each(|group| group.sort_unstable());
            Target::Groups(groups.into())
        }
    }
}

pub(super) fn degraded(rng: &mut SeededRng, target: &Target) -> Table {
    let effects = EFFECTS[rng.below(EFFECTS.len() as u64) as usize];
    let mut details = impairment(rng, effects);
    choose_packets(&mut details, rng, target);
    details
}

/// Returns the settings of one `network-degraded` fault for each kind of impairment, with random values.
pub fn impairments(rng: &mut SeededRng) -> Vec<Table> {
    EFFECTS.map(|effects| impairment(rng, effects)).into()
}

fn impairment(rng: &mut SeededRng, effects: &[(&str, &[&str])]) -> Table {
    let mut details = Table::new();
    for (name, values) in effects {
        set(&mut details, rng, name, values);
    }
    details
}

pub(super) fn hold(rng: &mut SeededRng, target: &Target) -> Table {
    let mut details = Table::new();
    if rng.once_in(4) {
        set(&mut details, rng, "flap", FLAPS);
    }
    choose_packets(&mut details, rng, target);
    details
}

/// Occasionally restricts the fault by direction, peer or connection age. Usually it affects all packets between
/// nodes.
fn choose_packets(details: &mut Table, rng: &mut SeededRng, target: &Target) {
    let is_of_nodes = !matches!(target, Target::Groups(_) | Target::Cuts(_));
    if is_of_nodes && rng.once_in(4) {
        set(details, rng, "way", &["out", "in"]);
    }
    if is_of_nodes && rng.once_in(6) {
        set(details, rng, "with", &["clients", "all"]);
    }
    if rng.once_in(8) {
        set(details, rng, "connections", &["new", "established"]);
    }
}

fn set(details: &mut Table, rng: &mut SeededRng, name: &str, values: &[&str]) {
    let value = values[rng.below(values.len() as u64) as usize];
    details.insert(name.to_owned(), Value::from(value));
}
