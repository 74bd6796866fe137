//! Certificates for the verdicts of the consistency checkers. An independent verifier can check them.

use elle_rs::certificate::Certificate;
use keyquake_record::{InvariantVerdict, Verdict, grouped};

use crate::judgement::{Judgement, Stats};

/// The maximum number of operations in a certificate's witness. Each takes 8 bytes in memory, and about the same on
/// disk.
pub(crate) const OPERATIONS_MAX: u64 = 10_000_000;

/// The verdicts on a history, with their certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Judged {
    pub judgement: Judgement,
    /// One certificate for each invariant whose verdict comes from a consistency checker.
    pub certified: Vec<Certified>,
}

/// An invariant's verdict and its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certified {
    /// The invariant: `LIN` or `SSER`.
    pub invariant: String,
    /// The certificate, or the reason why the verdict has none.
    pub certificate: Result<Certificate, String>,
}

impl Certified {
    /// Returns the entry for an inconclusive verdict, which has no certificate.
    pub(crate) fn nothing(verdict: &InvariantVerdict) -> Certified {
        Certified {
            invariant: verdict.id.clone(),
            certificate: Err(verdict.reason.clone()),
        }
    }

    /// Creates the certificate for a verdict. `operations` is the number of operations that the witness would list if
    /// the verdict is valid.
    pub(crate) fn new(
        verdict: &InvariantVerdict,
        stats: &Stats,
        operations: u64,
        certificate: impl FnOnce(u64) -> Result<Certificate, String>,
    ) -> Certified {
        let certificate = match verdict.verdict {
            Verdict::Inconclusive => return Certified::nothing(verdict),
            Verdict::Valid if stats.torn.is_some() => {
                Err("the history is truncated, so some operations are missing".to_owned())
            }
            Verdict::Valid if operations > OPERATIONS_MAX => Err(format!(
                "a witness of {} operations is too large to store; the limit is {}",
                grouped(operations),
                grouped(OPERATIONS_MAX)
            )),
            Verdict::Valid | Verdict::Violated => certificate(entries(stats)),
        };
        Certified {
            invariant: verdict.id.clone(),
            certificate,
        }
    }
}

/// Returns the number of invocations and completions in the history.
fn entries(stats: &Stats) -> u64 {
    let workloads = stats.workloads.values();
    workloads
        .map(|workload| workload.invoked + workload.ok + workload.fail + workload.info)
        .sum()
}
