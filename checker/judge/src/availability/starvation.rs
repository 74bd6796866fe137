//! Explains verdicts that are inconclusive because the host was overloaded.

use super::times::Times;
use crate::run::seconds;

/// Returns the reason for a verdict that is inconclusive because of CPU starvation.
pub(crate) fn too_busy(found: &str, starved: &Times) -> String {
    format!(
        "{found}, but the host was overloaded, so the store may not be at fault (nodes or clients waited for a CPU \
         for {} of the run). Repeat the run on a less loaded host",
        seconds(starved.total_ns())
    )
}
