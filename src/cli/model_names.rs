//! The names that `keyquake check --model` accepts.

use elle_rs::linear::ModelName;
use elle_rs::{coordination, transactions, workloads};
use keyquake_plan::names::unknown;

/// The Maelstrom workloads whose names differ from keyquake's, each with the model that checks it.
const MAELSTROM: [(&str, &str); 7] = [
    ("broadcast", "set-full"),
    ("g-set", "set-full"),
    ("g-counter", "eventual-counter"),
    ("pn-counter", "eventual-counter"),
    ("lin-kv", "cas-register"),
    ("txn-list-append", "list-append"),
    ("txn-rw-register", "rw-register"),
];

/// Maps the name of a Maelstrom workload to its model. Any other name is returned unchanged.
pub fn canonical(name: &str) -> &str {
    let alias = MAELSTROM.iter().find(|(workload, _)| *workload == name);
    alias.map_or(name, |(_, model)| model)
}

fn families() -> [(&'static str, Vec<&'static str>); 5] {
    [
        (
            "linearizability",
            ModelName::ALL.iter().map(|model| model.name()).collect(),
        ),
        (
            "locks and versions",
            coordination::Model::ALL
                .iter()
                .map(|model| model.name())
                .collect(),
        ),
        ("isolation", transactions::Model::names().collect()),
        (
            "Jepsen's workloads",
            workloads::Model::ALL
                .iter()
                .map(|model| model.name())
                .collect(),
        ),
        (
            "Maelstrom's workloads",
            MAELSTROM.iter().map(|(workload, _)| *workload).collect(),
        ),
    ]
}

/// Lists all names by family, in one line.
pub fn listed() -> String {
    families()
        .map(|(family, names)| format!("{family}: {}", names.join(", ")))
        .join("; ")
}

/// Returns the error for an unknown model name, with suggestions.
pub fn unknown_model(name: &str) -> anyhow::Error {
    let error = format!("unknown model {name:?}; available models for {}", listed());
    let names = Vec::from_iter(families().into_iter().flat_map(|(_, names)| names));
    let query = name.to_lowercase().replace("lock", "mutex");
    let similar = names
        .iter()
        .filter(|known| query.len() >= 3 && known.contains(&query));
    match Vec::from_iter(similar.copied())[..] {
        [] => unknown(error, name, &names),
        [only] => anyhow::anyhow!("{error}; did you mean `{only}`?"),
        [ref others @ .., last] => {
            anyhow::anyhow!("{error}; did you mean {} or {last}?", others.join(", "))
        }
    }
}
