//! Reasons to reject a call.

use keyquake_invariants::Invariant;

/// A reason to reject a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CallRefusal {
    pub invariant: Invariant,
    /// The error names that the store may return.
    pub names: &'static [&'static str],
    /// Whether the call must be rejected. The error may be one of `names`, or belong to another reason that also
    /// applies.
    pub certain: bool,
    pub text: String,
}

pub(super) fn add(
    found: &mut Vec<CallRefusal>,
    invariant: Invariant,
    names: &'static [&'static str],
    certain: bool,
    text: impl Into<String>,
) {
    found.push(CallRefusal {
        invariant,
        names,
        certain,
        text: text.into(),
    });
}
