//! Defines the cluster settings and plan entries for each operation.

use keyquake_operator::{Call, Release};
use keyquake_plan::{ClusterPlan, Encryption};
use toml::Value;

use super::kinds::ClusterOperation;

/// The start time of the operation. Clients are idle from 5 s to 8 s, so all disk steps in that interval belong to the
/// operation.
const QUIET: &str = "5300ms";

/// The number of entries between snapshots. It is low enough that the other nodes compact their logs while a node is
/// down for a few seconds.
const SNAPSHOT_EVERY: u64 = 20;

impl ClusterOperation {
    /// Returns the node that crashes by default.
    pub(super) fn node(&self) -> &'static str {
        match self {
            ClusterOperation::AddVoter => "n4",
            _ => "n1",
        }
    }

    /// Returns whether the operation needs release 9.
    pub(super) fn is_lifecycle(&self) -> bool {
        matches!(
            self,
            ClusterOperation::RewrapDeks | ClusterOperation::Rewrite | ClusterOperation::RetireDek
        )
    }

    /// Changes the cluster so that the operation is possible.
    pub(super) fn prepare(&self, cluster: &mut ClusterPlan) {
        let store = keyquake_systems::facts(cluster.system);
        if self.is_lifecycle() && store.is_built_in {
            cluster.release = Release::R9.to_string();
            cluster.releases.clear();
        }
        let has_levels = store.has_rollout;
        cluster.encryption = match (self, cluster.encryption) {
            (ClusterOperation::RotateKey, _) => Encryption::Storage,
            (_, of_the_plan) if !has_levels => of_the_plan.for_store(cluster.system),
            (ClusterOperation::Bootstrap, _) => Encryption::Off,
            (ClusterOperation::EnableStorageEnvelope, _) => Encryption::Keys,
            (ClusterOperation::EnableRaftEnvelope, _) => Encryption::Storage,
            (ClusterOperation::RotateStorage, Encryption::Off) => Encryption::Storage,
            (_, Encryption::Off) => Encryption::Raft,
            // Keep the plan's encryption level, because not every release of a store supports all levels.
            (_, of_the_plan) => of_the_plan,
        };
        match self {
            ClusterOperation::AddVoter => cluster.spares = cluster.spares.max(1),
            ClusterOperation::InstallSnapshot => cluster.snapshot_every = Some(SNAPSHOT_EVERY),
            _ => {}
        }
    }

    /// Returns how long the crash trigger waits for its step, measured from the start of the operation's plan entry.
    pub(super) fn within(&self) -> &'static str {
        match self {
            // The node is down for some time before it installs the snapshot.
            ClusterOperation::InstallSnapshot => "7s",
            _ => "2500ms",
        }
    }

    /// Returns the plan entries that perform the operation. The last entry is the operation itself.
    pub(super) fn entries(&self, node: &str) -> String {
        let kill = |at, hold| {
            format!("{{ at = \"{at}\", for = \"{hold}\", fault = \"kill\", target = \"{node}\" }}")
        };
        match self {
            // Rotate the storage key first, so that there is data that is encrypted with an old key.
            ClusterOperation::RewrapDeks | ClusterOperation::Rewrite => {
                format!(
                    "{}, {}",
                    accepted("4s", Call::RotateStorage),
                    call(QUIET, self)
                )
            }
            ClusterOperation::RetireDek => [
                accepted("2s", Call::RotateStorage),
                accepted("3s", Call::Rewrite),
                call(QUIET, self),
            ]
            .join(", "),
            ClusterOperation::Start => kill(QUIET, "100ms"),
            ClusterOperation::InstallSnapshot => kill("1s", "4300ms"),
            ClusterOperation::AddVoter => format!(
                "{{ at = \"{QUIET}\", fault = \"member\", change = \"{self}\", target = \"n4\" }}"
            ),
            ClusterOperation::Bootstrap => format!(
                "{{ at = \"500ms\", fault = \"roll\", target = \"all\", encryption = \"on\" }},
                {{ at = \"{QUIET}\", fault = \"admin\", call = \"{self}\" }}"
            ),
            ClusterOperation::RotateKey => {
                format!("{{ at = \"{QUIET}\", fault = \"{self}\", target = \"all\" }}")
            }
            ClusterOperation::Task(name) => {
                let name = Value::from(name.as_str());
                format!(
                    "{{ at = \"{QUIET}\", fault = \"task\", name = {name}, target = \"{node}\" }}"
                )
            }
            _ => call(QUIET, self),
        }
    }

    /// Returns the plan entries to run after the crash, if any. An interrupted rewrite is resumed, and then the old key
    /// is retired. Rows that the rewrite wrongly skipped only become unreadable once that key is gone.
    pub(super) fn follow_up(&self) -> Option<String> {
        (*self == ClusterOperation::Rewrite).then(|| {
            [
                accepted("8500ms", Call::Rewrite),
                accepted("9500ms", Call::RetireDek),
            ]
            .join(", ")
        })
    }
}

fn call(at: &str, operation: &ClusterOperation) -> String {
    format!("{{ at = \"{at}\", fault = \"admin\", call = \"{operation}\" }}")
}

/// Returns the plan entry of a call that the store must accept.
fn accepted(at: &str, call: Call) -> String {
    format!("{{ at = \"{at}\", fault = \"admin\", call = \"{call}\", expect = \"accepted\" }}")
}

#[cfg(test)]
mod tests {
    use keyquake_plan::Plan;

    use super::*;

    #[test]
    fn keeps_the_plans_encryption_level_if_possible() {
        let prepared = |level: &str, operation: &ClusterOperation| {
            let plan = format!(
                "format = 1\nseed = 1\ntime = \"10s\"\n[cluster]\nsystem = \"reference\"\nnodes = 3\n\
                 encryption = \"{level}\"\n[[workloads]]\nname = \"register\"\n"
            );
            let mut cluster = Plan::parse(&plan).unwrap().cluster;
            operation.prepare(&mut cluster);
            cluster.encryption
        };
        let rotate = &ClusterOperation::RotateStorage;
        assert_eq!(prepared("keys", rotate), Encryption::Keys);
        assert_eq!(prepared("off", rotate), Encryption::Storage);
        assert_eq!(
            prepared("storage", &ClusterOperation::Start),
            Encryption::Storage
        );
        assert_eq!(
            prepared("raft", &ClusterOperation::Bootstrap),
            Encryption::Off
        );
    }
}
