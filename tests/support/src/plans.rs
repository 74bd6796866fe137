//! Small plans and arguments that both the fast and the live tests use.

use std::path::Path;

use crate::Scene;

/// The line of `[cluster]` that selects the reference store.
pub const REFERENCE: &str = "system = \"reference\"";

/// Returns a plan with a register workload on three nodes. `cluster` contains additional lines for `[cluster]`.
pub fn registers(time: &str, faults: &str, cluster: &str) -> String {
    format!(
        "format = 1\nseed = 7\ntime = \"{time}\"\nfaults = [{faults}]\n\
         [cluster]\nnodes = 3\n{cluster}\n[[workloads]]\nname = \"register\"\n"
    )
}

/// Writes a plan in which n2 is upgraded from 6a to `release` while the other nodes run 6b, and returns its path.
pub fn write_roll_to(scene: &Scene, release: &str) -> String {
    let text = format!(
        r#"
            format = 1
            seed = 3
            time = "6s"
            [cluster]
            system = "elastickv"
            nodes = 3
            release = "6b"
            releases = {{ n2 = "6a" }}
            [[workloads]]
            name = "register"
            [[faults]]
            at = "2s"
            fault = "roll"
            target = "n2"
            release = "{release}"
        "#
    );
    scene.file("plan.toml", text)
}

/// Returns the value of `--binary` that assigns `path` to `release`.
pub fn binary_for(release: &str, path: &Path) -> String {
    format!("{release}={}", path.display())
}
