//! The lattice of isolation levels: the implications between levels and between anomalies, and the anomalies that
//! each level forbids.
//!
//! This is the transactional part of Elle's lattice (`elle.consistency-model`), which is based on Adya (1999), Bailis
//! et al. (2013), Cerone et al. (2015), and Daudjee and Salem (2006).

use std::sync::LazyLock;

use rustc_hash::{FxHashMap, FxHashSet};
use serde::{Deserialize, Serialize};

/// Each level with the levels that it directly implies.
const LEVELS: [(&str, &[&str]); 26] = [
    (
        "strict-serializable",
        &["strong-session-serializable", "strong-snapshot-isolation"],
    ),
    (
        "strong-session-serializable",
        &["serializable", "strong-session-snapshot-isolation"],
    ),
    (
        "strong-snapshot-isolation",
        &["strong-session-snapshot-isolation", "strong-read-committed"],
    ),
    (
        "strong-session-snapshot-isolation",
        &["snapshot-isolation", "strong-session-read-committed"],
    ),
    (
        "serializable",
        &[
            "repeatable-read",
            "update-serializable",
            "snapshot-isolation",
            "view-serializable",
        ],
    ),
    // These levels constrain only what clients observe. View serializability implies them, because it guarantees a
    // serial order that explains every read.
    (
        "view-serializable",
        &[
            "repeatable-read",
            "update-serializable",
            "snapshot-isolation",
        ],
    ),
    ("update-serializable", &["forward-consistent-view"]),
    (
        "snapshot-isolation",
        &[
            "forward-consistent-view",
            "monotonic-snapshot-read",
            "parallel-snapshot-isolation",
            "prefix",
        ],
    ),
    ("forward-consistent-view", &["consistent-view"]),
    ("consistent-view", &["cursor-stability", "monotonic-view"]),
    (
        "repeatable-read",
        &["cursor-stability", "monotonic-atomic-view"],
    ),
    (
        "parallel-snapshot-isolation",
        &["causal-cerone", "update-atomic"],
    ),
    ("prefix", &["causal-cerone"]),
    ("causal-cerone", &["read-atomic"]),
    ("update-atomic", &["read-atomic"]),
    ("read-atomic", &["monotonic-atomic-view"]),
    ("cursor-stability", &["read-committed"]),
    ("monotonic-view", &["read-committed"]),
    ("monotonic-snapshot-read", &["read-committed"]),
    ("monotonic-atomic-view", &["read-committed"]),
    (
        "strong-read-committed",
        &["strong-session-read-committed", "strong-read-uncommitted"],
    ),
    (
        "strong-session-read-committed",
        &["read-committed", "strong-session-read-uncommitted"],
    ),
    (
        "strong-read-uncommitted",
        &["strong-session-read-uncommitted"],
    ),
    ("strong-session-read-uncommitted", &["read-uncommitted"]),
    ("read-committed", &["read-uncommitted"]),
    ("read-uncommitted", &[]),
];

/// The anomalies that each level forbids beyond those that weaker levels forbid.
const FORBIDDEN: [(&str, &[&str]); 20] = [
    (
        "read-uncommitted",
        &[
            "G0",
            "duplicate-elements",
            "cyclic-versions",
            "thin-air",
            "lost-append",
        ],
    ),
    ("read-committed", &["G1"]),
    ("cursor-stability", &["lost-update"]),
    ("consistent-view", &["G-single", "wrong-total"]),
    ("parallel-snapshot-isolation", &["wrong-total"]),
    ("read-atomic", &["internal", "future-read"]),
    ("update-atomic", &["lost-update"]),
    ("prefix", &["long-fork"]),
    ("snapshot-isolation", &["G-nonadjacent"]),
    (
        "repeatable-read",
        &["G2-item", "lost-update", "wrong-total"],
    ),
    ("serializable", &["G2-item"]),
    ("strong-session-read-uncommitted", &["G0-process"]),
    ("strong-session-read-committed", &["G1c-process"]),
    (
        "strong-session-snapshot-isolation",
        &["G-nonadjacent-process"],
    ),
    ("strong-session-serializable", &["G2-item-process"]),
    ("strong-read-uncommitted", &["G0-realtime"]),
    ("strong-read-committed", &["G1c-realtime"]),
    ("strong-snapshot-isolation", &["G-nonadjacent-realtime"]),
    ("strict-serializable", &["G2-item-realtime"]),
    ("causal-cerone", &["internal", "G1a"]),
];

/// Pairs of anomalies in which the first implies the second.
const IMPLIED: [(&str, &str); 18] = [
    ("G0", "G1c"),
    ("G1a", "G1"),
    ("G1b", "G1"),
    ("G1c", "G1"),
    ("G-single", "G-nonadjacent"),
    ("G-nonadjacent", "G2-item"),
    ("incompatible-order", "G1a"),
    ("dirty-update", "G1a"),
    ("thin-air", "G1a"),
    ("future-read", "G1c"),
    ("lost-update", "G2-item"),
    ("long-fork", "G-nonadjacent"),
    ("negative-balance", "wrong-total"),
    ("wrong-total", "G2-item"),
    ("non-monotonic", "G-nonadjacent"),
    ("divergence", "lost-update"),
    ("lost-append", "G1a"),
    ("duplicate-elements", "G1a"),
];

const PROCESS: &str = "-process";
const REALTIME: &str = "-realtime";

/// Returns all anomalies that an anomaly implies, including itself.
fn implied(anomaly: &str) -> Vec<String> {
    let mut all = vec![anomaly.to_owned()];
    let mut at = 0;
    while at < all.len() {
        let name = all[at].clone();
        at += 1;
        let (base, suffix) = [PROCESS, REALTIME]
            .iter()
            .find_map(|&suffix| Some((name.strip_suffix(suffix)?, suffix)))
            .unwrap_or((&name, ""));
        let more = IMPLIED
            .iter()
            .filter(|(from, _)| *from == base)
            .map(|(_, to)| format!("{to}{suffix}"));
        let mut more: Vec<String> = more.collect();
        // A cycle of data dependencies is still a cycle when process order is added, and again when real-time order
        // is added.
        if base.starts_with('G') && suffix != REALTIME {
            let next = if suffix.is_empty() { PROCESS } else { REALTIME };
            more.push(format!("{base}{next}"));
        }
        for name in more {
            if !all.contains(&name) {
                all.push(name);
            }
        }
    }
    all
}

/// Each level with all levels that it implies.
static BELOW: LazyLock<FxHashMap<&str, FxHashSet<&str>>> = LazyLock::new(|| {
    let all_below = |level| {
        let mut all = vec![level];
        let mut at = 0;
        while let Some(level) = all.get(at) {
            let next = LEVELS.iter().find(|(name, _)| name == level);
            all.extend(next.into_iter().flat_map(|(_, below)| *below));
            at += 1;
        }
        (level, all.into_iter().collect())
    };
    LEVELS.iter().map(|&(level, _)| all_below(level)).collect()
});

pub(super) fn implies(level: &str, other: &str) -> bool {
    level == other || BELOW.get(level).is_some_and(|below| below.contains(other))
}

/// Returns whether an anomaly rules out a level.
pub(super) fn rules_out(anomaly: &str, level: &str) -> bool {
    forbidding(anomaly).any(|weaker| implies(level, weaker))
}

/// Returns the weakest levels that forbid an anomaly.
fn forbidding(anomaly: &str) -> impl Iterator<Item = &'static str> {
    let implied = implied(anomaly);
    let forbidding = FORBIDDEN.iter().filter(move |(_, forbidden)| {
        let mut implied = implied.iter();
        implied.any(|name| forbidden.contains(&name.as_str()))
    });
    forbidding.map(|&(level, _)| level)
}

/// Adya's names for levels that are in the lattice but cannot be checked directly.
const ALIASES: [(&str, &str); 6] = [
    ("PL-2+", "consistent-view"),
    ("PL-CS", "cursor-stability"),
    ("PL-FCV", "forward-consistent-view"),
    ("PL-MSR", "monotonic-snapshot-read"),
    ("PL-2L", "monotonic-view"),
    ("PL-3U", "update-serializable"),
];

/// Returns the weakest of `levels` that implies the named level.
pub(super) fn weakest_that_implies(name: &str, levels: &[&'static str]) -> Option<&'static str> {
    let alias = ALIASES
        .iter()
        .find(|(alias, _)| alias.eq_ignore_ascii_case(name));
    let name = alias.map_or(name, |&(_, name)| name);
    LEVELS.iter().find(|(known, _)| *known == name)?;
    let stronger = || levels.iter().copied().filter(|level| implies(level, name));
    stronger().find(|level| !stronger().any(|other| other != *level && implies(level, other)))
}

/// The isolation levels that a history's anomalies rule out.
///
/// A check searches only for the anomalies that its level forbids. A check at a level weaker than strict
/// serializability may therefore rule out fewer levels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ruled {
    /// The weakest levels that are ruled out.
    pub not: Vec<String>,
    /// The stronger levels that are ruled out as a consequence.
    pub also_not: Vec<String>,
    /// The strongest levels that may still hold.
    pub may_hold: Vec<String>,
}

impl Ruled {
    /// Returns the levels that the given anomalies rule out.
    pub fn by<'a>(anomalies: impl IntoIterator<Item = &'a str>) -> Ruled {
        Ruled::among(anomalies, |_| true)
    }

    /// Like [`Ruled::by`], but lists a level in `may_hold` only if it was checked.
    pub(crate) fn among<'a>(
        anomalies: impl IntoIterator<Item = &'a str>,
        is_checked: impl Fn(&str) -> bool,
    ) -> Ruled {
        let mut anomalies: Vec<&str> = anomalies.into_iter().collect();
        anomalies.sort_unstable();
        anomalies.dedup();
        let weakest: Vec<&str> = anomalies.into_iter().flat_map(forbidding).collect();
        let is_out = |level: &str| weakest.iter().any(|weaker| implies(level, weaker));
        let (out, mut left): (Vec<&str>, Vec<&str>) = LEVELS
            .iter()
            .map(|&(name, _)| name)
            .partition(|name| is_out(name));
        left.retain(|level| is_checked(level));
        let owned = |names: Vec<&str>| names.into_iter().map(str::to_owned).collect();
        let (not, also_not) = out.iter().partition(|&&level| {
            !out.iter()
                .any(|&other| other != level && implies(level, other))
        });
        let strongest = left.iter().copied().filter(|&level| {
            !left
                .iter()
                .any(|&other| other != level && implies(other, level))
        });
        Ruled {
            not: owned(not),
            also_not: owned(also_not),
            may_hold: owned(strongest.collect()),
        }
    }
}
