//! A reason to refuse a call.

use keyquake_invariants::Invariant;

/// A reason to refuse a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CallRefusal {
    pub invariant: Invariant,
    /// The names that the store may give.
    pub names: &'static [&'static str],
    /// Whether the call must be refused, by this name or another one.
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
