//! Prepares a run for the disk audit.

use elle_rs::history::{Event, FaultStep, Kind, Op};
use keyquake_audit::{
    Canaries, Canary, ClearAllowed, EvidenceIndex, NodePaths, ReportedCutovers, Subject,
};
use keyquake_cluster::{KMS_RECORD_FILE, node_name};
use keyquake_nemesis::may_be_hit;
use keyquake_operator::{Call, CallRequest, KeyStep, Outcome};
use keyquake_plan::{Encryption, Plan};
use keyquake_record::{changes, node_position};
use keyquake_results::RunInfo;
use keyquake_systems::{KeyFiles, colliding_id};

use super::{History, StoredRun, evidence, object_canaries, other_files};

impl StoredRun {
    /// Returns the input for the audit, which consists of the run's disks and every value that the run may have
    /// written.
    pub fn subject(&self) -> anyhow::Result<Subject> {
        let StoredRun {
            dir: run,
            plan,
            history,
            info,
            integrity,
        } = self;
        let info = info.as_ref().map_err(|error| anyhow::anyhow!("{error}"))?;
        let files = KeyFiles::of_run(run.path());
        // keyquake generates the keys only if it can read the store's encryption format.
        let has_known_keys = plan.needs_keys() && info.encryption.is_some();
        let encrypts_itself = plan.needs_keys() && !has_known_keys;
        let cluster = &plan.cluster;
        let node = |index: u16| {
            let id = node_name(index);
            // Data directories and nonces use the node's Raft ID, which can differ from its name.
            let name = if cluster.collide && index == cluster.nodes {
                colliding_id(&node_name(0), &id)
            } else {
                id.clone()
            };
            let log = run.logs().join(format!("{id}.log"));
            NodePaths {
                data_dir: run.nodes().join(&name),
                sidecar: (!encrypts_itself).then(|| files.sidecar(&id)),
                logs: Vec::from_iter(Some(log).filter(|path| path.exists())),
                name,
            }
        };
        let evidence = history.evidence.clone();
        let is_missing = evidence.is_none() && plan.needs_keys();
        let evidence = evidence.unwrap_or_else(|| EvidenceIndex {
            lost: Vec::from_iter(is_missing.then(|| {
                let dir = run.path().join("evidence");
                format!(
                    "evidence collected during the run ({} has no readable evidence.json)",
                    dir.display()
                )
            })),
            complete: true,
            ..EvidenceIndex::default()
        });
        // A spare that was never started has no disk. Every other node had one, even if that disk is missing from the
        // run directory.
        let had_disk = |index: &u16| {
            let id = node_name(*index);
            let started = evidence.loads.iter().any(|load| load.node == id);
            *index < cluster.nodes || started || node(*index).data_dir.exists()
        };
        let nodes = Vec::from_iter((0..plan.all_nodes()).filter(had_disk).map(node));
        let raft_id = |name: &str| match node_position(name) {
            Some(index) => node(index).name,
            None => name.to_owned(),
        };
        let mut evidence = evidence::of_run(run, info, evidence, plan, &history.timeline, raft_id);
        evidence.damaged_files.extend(integrity.messages());
        if plan.needs_keys() {
            evidence.other_files = other_files::list(run, &nodes, raft_id);
        }
        if encrypts_itself {
            history.each(|event| {
                if let Event::Op(op) = event
                    && op.kind == Kind::Ok
                    && changes(&op.action)
                {
                    evidence.acknowledged_ns.push(op.time_ns);
                }
            })?;
        }
        Ok(Subject {
            kek: has_known_keys.then(|| files.kek()),
            kms_record: cluster.kms.map(|_| run.path().join(KMS_RECORD_FILE)),
            nodes,
            former_members: Vec::new(),
            reported_cutovers: reported_cutovers(info),
            canaries: Some(self.planted(encrypts_itself)?),
            encrypts_itself,
            evidence: Some(evidence),
        })
    }

    /// Returns the values in the run's histories, and where each may appear in plaintext.
    fn planted(&self, encrypts_itself: bool) -> anyhow::Result<Canaries> {
        let (plan, history) = (&self.plan, &self.history);
        let level = match plan.cluster.encryption {
            Encryption::Storage if encrypts_itself => Encryption::Raft,
            level => level,
        };
        let (rows_index, rows_ns) = cutover(history, plan, Call::EnableStorageEnvelope);
        let (log_index, log_ns) = cutover(history, plan, Call::EnableRaftEnvelope);
        let mut all = canaries(
            Canary::of_seed(plan.seed),
            history,
            level,
            (rows_index, log_index),
        )?;
        if plan.needs_keys() {
            // Each history has its own indexes, but all share one clock.
            object_canaries::plant(&mut all, &self.dir, plan, |time_ns| {
                clear_allowed(level, time_ns, (rows_ns, log_ns))
            });
        }
        Ok(all)
    }
}

/// Returns the indexes that the store reported for the cutovers made before the workloads started.
fn reported_cutovers(info: &RunInfo) -> ReportedCutovers {
    let index = |change: Call| {
        let mut steps = info
            .encryption
            .iter()
            .flat_map(|encryption| &encryption.steps)
            .filter(|step| step.change == change.to_string());
        steps.next().map(|step| step.applied_index)
    };
    ReportedCutovers {
        storage: index(Call::EnableStorageEnvelope),
        raft: index(Call::EnableRaftEnvelope),
    }
}

/// Returns the history index and the time after which a call had certainly enabled encryption, or `u64::MAX` for both.
fn cutover(history: &History, plan: &Plan, call: Call) -> (u64, u64) {
    let timeline = &history.timeline;
    let entries = evidence::started(plan, timeline).into_iter();
    let effective = entries.filter_map(|(number, planned, fault)| {
        // A step also gets an `Effective` event if the store rejected it as expected, so check the response to see
        // whether encryption was really enabled.
        let is_accepted = match timeline.response(number) {
            Some(response) => response.observed == Some(Outcome::Accepted),
            // A call whose response was lost in a fault may not have taken effect.
            None => !may_be_hit(&plan.faults, number as usize),
        };
        let is_cutover =
            is_accepted && CallRequest::of(planned).is_some_and(|request| request.call == call);
        // A store file has both cutovers at once, when every node has restarted with a key.
        let mut starts = timeline
            .outcomes
            .iter()
            .filter(|one| one.event.fault == number);
        let is_enabled = plan.key_step(planned) == Some(KeyStep::Enable)
            && starts.all(|one| one.observed == Some(Outcome::Serves));
        fault
            .at(FaultStep::Effective)
            .filter(|_| is_cutover || is_enabled)
    });
    effective
        .map(|event| (event.index, event.time_ns))
        .min()
        .unwrap_or((u64::MAX, u64::MAX))
}

/// Returns where a value may appear in plaintext, given the indexes or the times of its write and of both cutovers.
fn clear_allowed(level: Encryption, written: u64, (rows, log): (u64, u64)) -> ClearAllowed {
    let sealed_rows = written > rows || level >= Encryption::Storage;
    let sealed_log = written > log || level >= Encryption::Raft;
    match (sealed_rows, sealed_log) {
        (true, true) => ClearAllowed::Nowhere,
        (true, false) => ClearAllowed::InLog,
        // Raft log encryption may be enabled before storage encryption, in which case the tables still contain
        // plaintext values.
        (false, _) => ClearAllowed::Anywhere,
    }
}

/// Returns the values in a history, and where each may appear in plaintext.
///
/// A value must not appear in plaintext in a location that was already encrypted when the value was written. `level`
/// is the encryption level at the start of the run. `rows` and `log` are the history indexes of the storage cutover
/// and the Raft log cutover.
pub fn canaries(
    canary: Canary,
    history: &History,
    level: Encryption,
    (rows, log): (u64, u64),
) -> anyhow::Result<Canaries> {
    let of_write = |op: &Op| clear_allowed(level, op.index, (rows, log));
    let mut canaries = if history.is_whole {
        Canaries::new(canary)
    } else {
        Canaries::only_restricted(canary)
    };
    history.each(|event| canaries.event(event, of_write))?;
    Ok(canaries)
}
