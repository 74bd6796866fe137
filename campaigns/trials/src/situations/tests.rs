//! Tests of the whole table.

use std::collections::BTreeSet;

use keyquake_systems::SystemName;

use super::*;

fn check<T>(id: &str, cases: &[(&str, T, T)], count: impl Fn(&T) -> SituationCount) {
    let own = Vec::from_iter(cases.iter().filter(|case| case.0 == id));
    assert!(!own.is_empty(), "{id} has no test case");
    for (number, (_, happened, only_planned)) in own.into_iter().enumerate() {
        assert!(count(happened).reached > 0, "{id}, case {number}");
        assert_eq!(count(only_planned).reached, 0, "{id}, case {number}");
    }
}

#[test]
fn each_situation_counts_only_if_it_happened() {
    let (of_cluster, of_clients) = (cluster::cases(), clients::cases());
    for situation in SITUATIONS.iter() {
        match &situation.counter {
            Counter::Cluster(count) => check(&situation.id, &of_cluster, count),
            Counter::Clients(count) => check(&situation.id, &of_clients, count),
        }
    }
}

#[test]
fn each_situation_has_its_own_id_and_a_kind_that_its_stores_run() {
    // No built-in store has `reencrypt`.
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/live/key_life/store.toml"
    );
    let reencrypting: SystemName = file.parse().unwrap();
    let mut ids = BTreeSet::new();
    for situation in SITUATIONS.iter() {
        let id = &situation.id;
        assert!(ids.insert(id), "{id}");
        let stores = SystemName::all()
            .chain([reencrypting])
            .map(keyquake_systems::facts);
        let shares = stores
            .filter(|store| situation.applies_to(store))
            .map(|store| (situation.kind.share)(&store));
        assert!(shares.min() > Some(0), "{id}");
    }
}
