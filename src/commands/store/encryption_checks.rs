//! Lists the encryption checks that a store file enables, and what it lacks for the others.

use keyquake_operator::{KeyRotation, KeyStep};
use keyquake_systems::StoreFacts;

pub(super) fn print(store: &StoreFacts) {
    if store.has_rollout {
        return;
    }
    if !store.has_encryption {
        println!("\nNo encryption check runs, because the store file has no [encryption] section.");
        return;
    }
    let (version, listing) = (store.reports_key_version, store.lists_envelopes);
    let of_disks = [
        ("No plaintext on disk", true, ""),
        (
            "No key on disk",
            store.reveals_keys,
            "{key} in `text`, or `secrets = [\"NAME\"]`, in [encryption]",
        ),
        (
            "No reused nonce",
            listing,
            "`envelopes = [\"COMMAND\", \"{copy}\"]` in [encryption]",
        ),
        (
            "Old data is readable after a rotation",
            store.rotates_keys(),
            KeyRotation::NEEDS,
        ),
        (
            "The key version never decreases",
            version,
            "`active-key = { ask = { … }, version = \"/POINTER\" }` in [encryption]",
        ),
        (
            "New data uses the new key",
            version && listing,
            "`active-key` and `envelopes` in [encryption]",
        ),
    ];
    let of_steps = KeyStep::ALL.map(|step| {
        (
            step.title(),
            store.key_steps().contains(&step),
            step.needs(),
        )
    });
    println!("\nEncryption checks:");
    for (title, is_enabled, needs) in of_disks.into_iter().chain(of_steps) {
        match is_enabled {
            true => println!("+ {title}"),
            false => println!("- {title}: needs {needs}"),
        }
    }
}
