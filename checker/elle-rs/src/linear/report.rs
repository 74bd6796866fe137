//! The verdicts for a history and its parts, and their certificates.

use super::names::ModelName;
use crate::Finding;
use crate::certificate::{Certificate, CertifiedPart, FORMAT, LINEARIZABILITY, Proof};
use crate::history::stream::Torn;

/// The method by which a part was checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// An exact polynomial algorithm.
    Exact,
    /// A search for a linearization.
    Search,
}

/// The verdict for a part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The part is linearizable.
    Valid {
        /// A linearization, as positions of invocations. It contains every acknowledged operation, and the pending
        /// operations that took effect.
        witness: Vec<u64>,
    },
    /// The part is not linearizable.
    Violated {
        /// The anomaly.
        finding: Finding,
        /// The proof for the certificate.
        proof: Proof,
    },
    /// The check of the part was inconclusive.
    Undecided {
        /// Why no verdict was reached.
        reason: String,
    },
}

/// The verdict and statistics for a part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartReport {
    /// The name of the part in certificates, in EDN. This is the key, or `None` if the history has no keys. For sets
    /// and queues that are checked per element, it is the element or `[key element]`.
    pub key: Option<String>,
    /// The key of the object in EDN, or `None` if the history has no keys.
    pub object: Option<String>,
    /// The number of operations that took effect or may have.
    pub operations: u64,
    /// The number of indeterminate operations, which completed as `info` or not at all.
    pub pending: u64,
    /// The method that produced the verdict.
    pub method: Method,
    /// The reason why a search was needed even though the model has an exact algorithm.
    pub note: Option<String>,
    /// The verdict.
    pub outcome: Outcome,
}

/// The result of checking a history.
#[derive(Clone, Debug)]
pub struct Report {
    /// The model that was checked.
    pub model: ModelName,
    /// The verdict for each part, ordered by the part's first operation.
    pub parts: Vec<PartReport>,
    /// The initial value of registers, if it is a number.
    pub initial: Option<i64>,
    /// The initial value in EDN, if it is not a number.
    pub initial_value: Option<String>,
    /// Whether values were compared as text.
    pub compares_as_text: bool,
    /// The number of operations read, including failed ones and indeterminate reads.
    pub read: u64,
    /// The number of client invocations and completions.
    pub entries: u64,
    /// Set if the history is truncated, in which case nothing is known about the missing entries.
    pub torn: Option<Torn>,
}

impl PartReport {
    /// Returns the part's entry for a certificate, or `None` if its check was inconclusive.
    pub fn certified(&self) -> Option<CertifiedPart> {
        let (witness, proof) = match &self.outcome {
            Outcome::Valid { witness } => (Some(witness.clone()), None),
            Outcome::Violated { proof, .. } => (None, Some(proof.clone())),
            Outcome::Undecided { .. } => return None,
        };
        let key = self.key.clone();
        Some(CertifiedPart {
            key,
            witness,
            proof,
        })
    }
}

impl Report {
    /// Returns the certificate for the verdict, or `None` if the check was inconclusive. The certificate of a
    /// violated history contains the first violated part.
    pub fn certificate(&self) -> Option<Certificate> {
        let is_violated = |part: &&PartReport| matches!(part.outcome, Outcome::Violated { .. });
        let parts = match self.parts.iter().find(is_violated) {
            Some(part) => vec![part.certified()?],
            None if self.torn.is_some() => return None,
            None => {
                let parts = self.parts.iter().map(PartReport::certified);
                parts.collect::<Option<_>>()?
            }
        };
        let certificate = certificate(self.model, self.entries, parts);
        Some(Certificate {
            initial: self.initial,
            initial_value: self.initial_value.clone(),
            compared_as_text: self.compares_as_text,
            ..certificate
        })
    }
}

/// Builds the certificate for a history with the given number of entries. `parts` must be either all parts of a valid
/// history or one violated part.
pub fn certificate(model: ModelName, entries: u64, parts: Vec<CertifiedPart>) -> Certificate {
    let is_violated = parts.iter().any(|part| part.proof.is_some());
    Certificate {
        format: FORMAT,
        kind: LINEARIZABILITY.to_owned(),
        model: model.name().to_owned(),
        entries,
        verdict: if is_violated { "violated" } else { "valid" }.to_owned(),
        parts,
        ..Certificate::default()
    }
}
