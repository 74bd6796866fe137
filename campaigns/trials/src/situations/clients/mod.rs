//! Counts the situations that involve requests: those of clients, watchers and maintenance tasks.

#[cfg(test)]
mod cases;
mod cluster_crashes;
mod cutoffs;
mod failovers;
#[cfg(test)]
mod fixture;
mod requests;
mod tasks;
mod transactions;
mod watches;

use keyquake_check::run_expectations;
use keyquake_plan::Plan;
use keyquake_record::RecordedRun;
use keyquake_results::RunDir;
use keyquake_workloads::{Protocol, WATCH};

#[cfg(test)]
pub use self::cases::cases;
use self::cluster_crashes::ClusterCrashes;
use self::failovers::{Failover, LongFailovers};
use self::transactions::Conflicts;
use self::watches::Watches;
use super::tally::SituationCount;

/// What happened to the requests of one run.
pub struct ClientEvents {
    failovers: Vec<Failover>,
    long_failovers: SituationCount,
    cluster_crashes: SituationCount,
    has_conflict: bool,
    has_cross_group_conflict: bool,
    watches: Watches,
    crashes_during_task: SituationCount,
    tasks_on_full_disk: SituationCount,
}

impl ClientEvents {
    /// Reads each history of the run once. Missing or unreadable evidence counts as no event.
    pub fn read(dir: &RunDir, plan: &Plan, run: &RecordedRun) -> Self {
        let promises = run_expectations(plan, run).promises;
        // For a store that reports no leader, the run records an arbitrary node that serves requests.
        let leaders = if promises.reports_leader {
            &run.observations.leaders[..]
        } else {
            &[]
        };
        let cutoffs = cutoffs::cutoffs(run, plan.cluster.nodes);
        let mut failovers = Failover::all(leaders, &cutoffs);
        let mut long_failovers = LongFailovers::new(leaders, &cutoffs, promises.recovery_bound_ns);
        let mut cluster_crashes = ClusterCrashes::new(run, plan.cluster.nodes, &cutoffs);
        let mut conflicts = Conflicts::new(plan.cluster.sharding());
        requests::each_sent(dir, plan, run, |request| {
            failovers
                .iter_mut()
                .for_each(|failover| failover.see(request));
            long_failovers.see(request);
            cluster_crashes.see(request);
            conflicts.see(request);
        });
        let watches = if plan
            .workloads
            .iter()
            .any(|workload| workload.name == &WATCH)
        {
            Watches::read(dir, &failovers)
        } else {
            Watches::default()
        };
        Self {
            failovers,
            long_failovers: long_failovers.count().into(),
            cluster_crashes: cluster_crashes.tally(),
            has_conflict: conflicts.multi_key.is_found,
            has_cross_group_conflict: conflicts.cross_group.is_found,
            watches,
            crashes_during_task: tasks::crashes(run),
            tasks_on_full_disk: tasks::on_full_disk(run),
        }
    }

    /// Counts the leader changes at which the old leader had an unanswered write of this protocol, either when a fault
    /// cut it off or when its successor was elected. Writes sent to other nodes do not count.
    pub fn writes_at_leader_change(&self, protocol: Protocol) -> SituationCount {
        self.failovers
            .iter()
            .filter(|failover| failover.writes.contains(&protocol))
            .count()
            .into()
    }

    /// Counts the leader changes after which a read of this protocol was sent to the old leader, while it was still
    /// paused or partitioned from the majority. Receiving from a queue is a read, and any outcome counts.
    pub fn reads_on_deposed_leader(&self, protocol: Protocol) -> SituationCount {
        self.failovers
            .iter()
            .filter(|failover| failover.reads.contains(&protocol))
            .count()
            .into()
    }

    /// Counts 1 if two transactions overlapped in time, each wrote several keys, both wrote the same key, and at least
    /// one was acknowledged.
    pub fn concurrent_transactions(&self) -> SituationCount {
        usize::from(self.has_conflict).into()
    }

    /// Like [`Self::concurrent_transactions`], but each transaction wrote to several Raft groups.
    pub fn cross_group_transactions(&self) -> SituationCount {
        usize::from(self.has_cross_group_conflict).into()
    }

    /// Counts the compactions that canceled a watch which had already delivered events, or after which a watch still
    /// received a compacted revision. A watch that was opened at a compacted revision does not count.
    pub fn watchers_behind_compaction(&self) -> SituationCount {
        self.watches.compactions.len().into()
    }

    /// Counts the leader changes for which one watch delivered events before the change, and afterwards delivered a
    /// revision that no watch had received by the time of the change.
    pub fn watches_across_leader_change(&self) -> SituationCount {
        self.watches.survived.len().into()
    }

    /// Counts the `task` steps whose node was killed or lost power between the step's start and its result. The node
    /// is unrecovered unless that fault was healed.
    pub fn crashes_during_task(&self) -> SituationCount {
        self.crashes_during_task
    }

    /// Counts the `task` steps that started on a running node while `full-disk` was in effect on it. The node is
    /// unrecovered unless that fault was healed.
    pub fn tasks_on_full_disk(&self) -> SituationCount {
        self.tasks_on_full_disk
    }

    /// Counts the times that kills or power losses had all members down together, after an acknowledged write. The store
    /// is unrecovered unless a later request succeeded.
    pub fn whole_cluster_crashes(&self) -> SituationCount {
        self.cluster_crashes
    }

    /// Counts the faults that kept the leader down, paused or partitioned beyond the store's recovery bound, if a
    /// request was then sent to a node that was not cut off.
    pub fn long_failovers(&self) -> SituationCount {
        self.long_failovers
    }
}
