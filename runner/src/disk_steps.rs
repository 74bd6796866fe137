//! Stores the disk operations that the nodes performed, for plans that use them as triggers.

use keyquake_cluster::Cluster;
use keyquake_results::{DISK_STEPS_FORMAT, DiskSteps, RecordedStep};

use super::environment::Environment;

/// Writes the disk operations to the run directory, if any were recorded.
pub fn write_disk_steps(environment: &Environment, cluster: &Cluster) {
    let elapsed = environment.recorder.elapsed();
    let of_node = |node: u16| {
        let steps = cluster.disk_steps(node).into_iter();
        steps.map(move |(done, step)| RecordedStep {
            node: cluster.id(node).to_owned(),
            time_ns: elapsed.saturating_sub(done.elapsed()).as_nanos() as u64,
            event: step.event.to_string(),
            file: step.file,
        })
    };
    let steps: Vec<_> = (0..cluster.node_count()).flat_map(of_node).collect();
    if steps.is_empty() {
        return;
    }
    let format = DISK_STEPS_FORMAT;
    let steps = DiskSteps { format, steps };
    if let Err(error) = environment.folder.write_disk_steps(&steps) {
        environment.observer.warn(&error.into());
    }
}
