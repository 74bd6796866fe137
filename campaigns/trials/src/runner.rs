//! The runner that a test installs to replace real clusters.

use std::sync::{Arc, OnceLock};

use keyquake_runner::Elsewhere;

static INSTALLED: OnceLock<Arc<dyn Elsewhere>> = OnceLock::new();

/// Sends all trials of this process to `runner`, except for exact runs.
///
/// # Panics
/// If a runner is already installed.
pub fn install(runner: Arc<dyn Elsewhere>) {
    assert!(
        INSTALLED.set(runner).is_ok(),
        "a runner is already installed"
    );
}

/// Returns the installed runner, or `None` if trials run on real clusters.
pub fn installed() -> Option<Arc<dyn Elsewhere>> {
    INSTALLED.get().cloned()
}
