//! Extracts the facts (verdicts, anomalies, counts and IDs) from keyquake's JSON output, one item per line.
//!
//! Fields are selected by name, so neither a reworded message nor a new field changes the result.

use std::collections::BTreeSet;

use keyquake_findings::FindingOccurrence;
use serde_json::Value;

use super::json::{items, string};

const LOCATION: &[&str] = &["node", "file", "offset", "log_index", "key_id"];
const OCCURRENCE: &[&str] = &["key", "time_ns", "places", "history", "ops"];
const WORKLOAD: &[&str] = &[
    "invoked",
    "ok",
    "fail",
    "info",
    "open",
    "ok_reads",
    "ok_writes",
    "keys",
    "concurrency",
    "contended",
];
const FAULTS: &[&str] = &[
    "planned",
    "armed",
    "effective",
    "ineffective",
    "healed",
    "heal_failed",
];

/// Returns the facts of `check --json` or `verdict.json`.
pub fn of_verdict(verdict: &Value) -> String {
    let mut out = format!("verdict {}\n\n# Invariants\n", string(&verdict["verdict"]));
    for invariant in items(&verdict["invariants"]) {
        out += &format!(
            "{} {}\n",
            string(&invariant["id"]),
            string(&invariant["verdict"])
        );
        for finding in items(&invariant["findings"]) {
            out += &format!(
                "  {}{}{}\n",
                string(&finding["anomaly"]),
                fields(finding, LOCATION),
                fields(finding, OCCURRENCE)
            );
            for location in items(&finding["also"]) {
                out += &format!("    also{}\n", fields(location, LOCATION));
            }
        }
    }

    out += "\n# Causes\n";
    for cause in items(&verdict["causes"]) {
        out += &format!(
            "{}{}\n",
            anomaly(cause),
            fields(cause, &["count", "nodes", "time_ns"])
        );
        for consequence in items(&cause["consequences"]) {
            out += &format!(
                "  {}{}\n",
                anomaly(consequence),
                fields(consequence, &["count"])
            );
        }
    }

    let stats = &verdict["stats"];
    out += "\n# Counts\n";
    out += &format!(
        "history{}\n",
        fields(stats, &["events", "duration_ns", "complete", "torn"])
    );
    out += &format!("faults{}\n", fields(&stats["faults"], FAULTS));
    for (name, workload) in stats["workloads"].as_object().expect("workloads") {
        out += &format!("{name}{}\n", fields(workload, WORKLOAD));
    }
    out
}

/// Returns the facts of `findings --json`. Signatures are included, because finding IDs are derived from them.
pub fn of_findings(findings: &Value) -> String {
    let mut out = String::new();
    for finding in items(findings) {
        out += &format!("{} {}\n", string(&finding["id"]), finding["signature"]);
        let occurrence: FindingOccurrence =
            serde_json::from_value(finding["sighting"].clone()).expect("an occurrence");
        let former = BTreeSet::from_iter(
            occurrence
                .with_consequences()
                .flat_map(|one| one.names().skip(1)),
        );
        if !former.is_empty() {
            out += &format!("  former={}\n", serde_json::json!(former));
        }
        for name in ["symptoms", "trials", "shortest", "builds"] {
            if !finding[name].is_null() {
                out += &format!("  {name}={}\n", finding[name]);
            }
        }
        push_occurrence(&mut out, &finding["sighting"], 1);
    }
    out
}

/// Appends an occurrence of a finding, followed by the occurrences that it masks.
fn push_occurrence(out: &mut String, occurrence: &Value, depth: usize) {
    *out += &format!(
        "{}{}{}\n",
        "  ".repeat(depth),
        anomaly(occurrence),
        fields(occurrence, &["time_ns", "signature"])
    );
    for masked in items(&occurrence["behind"]) {
        push_occurrence(out, masked, depth + 1);
    }
}

/// Returns the facts of `verify --json`.
pub fn of_certificates(output: &Value) -> String {
    let mut out = String::new();
    for certificate in items(&output["certificates"]) {
        out += &format!(
            "{}{}\n",
            string(&certificate["invariant"]),
            fields(certificate, &["verdict", "holds"])
        );
    }
    out
}

fn anomaly(value: &Value) -> String {
    format!(
        "{} {}",
        string(&value["invariant"]),
        string(&value["anomaly"])
    )
}

/// Formats each field that is present as ` name=value`.
fn fields(value: &Value, names: &[&str]) -> String {
    let mut out = String::new();
    for name in names.iter().filter(|name| !value[**name].is_null()) {
        out += &format!(" {name}={}", value[*name]);
    }
    out
}
