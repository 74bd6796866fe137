//! What a checker has examined, which decides the verdict if there are no violations.

pub(super) struct Basis {
    /// The number of events that could have violated the invariant.
    pub(super) exercised: u64,
    /// The explanation of a valid verdict (`Ok`) or an inconclusive one (`Err`).
    pub(super) reason: Result<String, String>,
    /// What the checker could not examine.
    pub(super) unchecked: Vec<String>,
}

impl Basis {
    pub(super) fn new(exercised: u64, reason: Result<String, String>) -> Basis {
        Basis {
            exercised,
            reason,
            unchecked: Vec::new(),
        }
    }

    /// Adds to what the checker could not examine.
    pub(super) fn except(mut self, items: impl IntoIterator<Item = String>) -> Basis {
        self.unchecked.extend(items);
        self
    }

    /// Describes a subject that a run need not have. Without it, the invariant is not exercised, as `absent` explains.
    pub(super) fn optional(exercised: u64, absent: &str, summary: String) -> Basis {
        let reason = if exercised == 0 {
            absent.to_owned()
        } else {
            summary
        };
        Basis::new(exercised, Ok(reason))
    }

    /// Describes a subject that must be on the disks. Without it, the verdict is inconclusive, as `absent` explains.
    pub(super) fn required(exercised: u64, absent: &str, summary: String) -> Basis {
        let reason = if exercised == 0 {
            Err(absent.to_owned())
        } else {
            Ok(summary)
        };
        Basis::new(exercised, reason)
    }
}
