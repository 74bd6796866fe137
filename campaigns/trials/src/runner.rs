//! Lets tests replace real clusters with a fake runner.

use std::sync::{Arc, OnceLock};

use keyquake_runner::RunBackend;

static INSTALLED: OnceLock<Arc<dyn RunBackend>> = OnceLock::new();

/// Sends all trials of this process to `runner`, except for exact runs.
///
/// # Panics
/// If a runner is already installed.
pub fn install(runner: Arc<dyn RunBackend>) {
    assert!(
        INSTALLED.set(runner).is_ok(),
        "a runner is already installed"
    );
}

/// Returns the installed runner, or `None` if trials run on real clusters.
pub fn installed() -> Option<Arc<dyn RunBackend>> {
    INSTALLED.get().cloned()
}
