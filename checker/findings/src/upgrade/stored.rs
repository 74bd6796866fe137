//! Reads an occurrence of any version, and fills in the fields that it lacks.

use std::collections::BTreeSet;

use keyquake_judge::Severity;
use serde::{Deserialize, Deserializer};

use crate::anomalies;
use crate::earlier_ids::EarlierIds;
use crate::occurrence::FindingOccurrence;
use crate::signature::Signature;
use crate::violation::{Circumstances, ViolationGroup};

#[derive(Deserialize)]
struct StoredOccurrence {
    signature: Signature,
    earlier: Option<EarlierIds>,
    #[serde(default)]
    catch_alls: BTreeSet<Signature>,
    #[serde(default)]
    former: Vec<Signature>,
    #[serde(default)]
    renamed: Vec<Signature>,
    title: Option<String>,
    severity: Option<Severity>,
    expected: Option<String>,
    violations: Option<Vec<ViolationGroup>>,
    invariant: String,
    anomaly: String,
    explanation: String,
    time_ns: Option<u64>,
    said: Option<String>,
    #[serde(default)]
    behind: Vec<FindingOccurrence>,
}

impl<'de> Deserialize<'de> for FindingOccurrence {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = StoredOccurrence::deserialize(deserializer)?;
        let (invariant, anomaly) = (stored.invariant, stored.anomaly);
        let unknown_violation = || ViolationGroup {
            kind: stored.signature.to_string(),
            circumstances: Circumstances::new(),
            extent: 1,
            is_fatal: false,
            workload: None,
        };
        Ok(FindingOccurrence {
            earlier: stored.earlier.unwrap_or(EarlierIds {
                catch_alls: stored.catch_alls,
                renamed: stored.renamed,
                former: stored.former,
                lacks_circumstances: stored.violations.is_none(),
            }),
            title: (stored.title).unwrap_or_else(|| format!("{invariant} {anomaly}")),
            severity: (stored.severity)
                .unwrap_or_else(|| anomalies::name(&invariant, &anomaly).severity),
            violations: (stored.violations).unwrap_or_else(|| vec![unknown_violation()]),
            signature: stored.signature,
            expected: stored.expected,
            invariant,
            anomaly,
            explanation: stored.explanation,
            time_ns: stored.time_ns,
            said: stored.said,
            behind: stored.behind,
        })
    }
}
