//! `keyquake admin`: manages a cluster's encryption keys manually.

mod lifecycle;
mod outcome;
mod status;

use std::path::Path;

use anyhow::{Context, anyhow};
use keyquake_systems::elastickv::encryption::{
    AdminClient, CommitInfo, Kek, Leader, Purpose, Request, full_node_id,
};
use serde_json::json;

use self::outcome::{Accepted, CallFailure, print_outcome};
use crate::cli::admin::{AdminArgs, AdminCall, KekArgs, KekCall, ProposerArgs};
use crate::exit::{Done, Failure, input};

/// Sends one call and prints its outcome.
pub fn admin(args: AdminArgs) -> Result<Done, Failure> {
    if args.endpoints.is_empty() && !matches!(args.call, AdminCall::Kek(_)) {
        return Err(input(anyhow!(
            "no endpoint was given; pass the gRPC address of each node with --endpoint HOST:PORT"
        )));
    }
    let clients: Vec<_> = args
        .endpoints
        .iter()
        .map(|address| AdminClient::new(address, args.timeout))
        .collect();
    let runtime = tokio::runtime::Runtime::new().context("failed to start the async runtime")?;
    runtime.block_on(async {
        let outcome = match &args.call {
            AdminCall::Status => return status::status(&clients, args.json).await,
            AdminCall::Bootstrap { kek } => bootstrap(&clients, kek).await,
            AdminCall::EnableStorageEnvelope(proposer) => {
                enable(&clients, Purpose::Storage, proposer).await
            }
            AdminCall::EnableRaftEnvelope(proposer) => {
                enable(&clients, Purpose::Raft, proposer).await
            }
            AdminCall::RotateDek {
                purpose,
                kek,
                proposer,
            } => rotate(&clients, (*purpose).into(), kek, proposer).await,
            AdminCall::RewrapDeks => lifecycle::rewrap(&clients).await,
            AdminCall::Rewrite => lifecycle::rewrite(&clients).await,
            AdminCall::RetireDek { dek_id } => lifecycle::retire(&clients, *dek_id).await,
            AdminCall::RegisterWriter {
                dek_id,
                node,
                local_epoch,
            } => register(&clients, *dek_id, &node.raft_id, *local_epoch).await,
            AdminCall::Resync(node) => resync(&clients, &node.raft_id).await,
            AdminCall::Kek(KekCall::New { file }) => new_kek(file),
        };
        print_outcome(outcome, args.json)
    })
}

async fn bootstrap(clients: &[AdminClient], kek: &KekArgs) -> Result<Accepted, CallFailure> {
    // Load the KEK first, so that an unreadable file fails before any request is sent.
    let kek = Kek::load(&kek.file)?;
    let leader = Leader::find(clients).await?;
    let request = leader.bootstrap(&kek).await?;
    let (storage, raft) = (request.storage_dek_id, request.raft_dek_id);
    let writers = request.writer_batch.len();
    let index = leader.send(Request::Bootstrap(request)).await?.index;
    Ok(Accepted {
        line: format!(
            "bootstrapped: storage key {storage}, raft key {raft}, {}, at index {index}",
            keyquake_results::counted(writers as u64, "writer")
        ),
        fields: json!({"storage_dek_id": storage, "raft_dek_id": raft, "writers": writers,
            "applied_index": index}),
    })
}

async fn enable(
    clients: &[AdminClient],
    purpose: Purpose,
    proposer: &ProposerArgs,
) -> Result<Accepted, CallFailure> {
    let leader = Leader::find(clients).await?;
    let request = leader.enable(purpose, proposer.proposer_epoch)?;
    let CommitInfo { index, already } = leader.send(request).await?;
    let how = if already {
        "already active since"
    } else {
        "enabled at"
    };
    Ok(Accepted {
        line: format!("{purpose} envelope {how} index {index}"),
        fields: json!({"envelope": purpose.to_string(), "applied_index": index,
            "was_already_active": already}),
    })
}

async fn rotate(
    clients: &[AdminClient],
    purpose: Purpose,
    kek: &KekArgs,
    proposer: &ProposerArgs,
) -> Result<Accepted, CallFailure> {
    let kek = Kek::load(&kek.file)?;
    let leader = Leader::find(clients).await?;
    let request = leader.rotate(&kek, purpose, proposer.proposer_epoch)?;
    let key = request.new_dek_id;
    let index = leader.send(Request::Rotate(request)).await?.index;
    Ok(Accepted {
        line: format!("rotated: {purpose} key {key}, at index {index}"),
        fields: json!({"purpose": purpose.to_string(), "dek_id": key, "applied_index": index}),
    })
}

async fn register(
    clients: &[AdminClient],
    key: u32,
    raft_id: &str,
    epoch: u16,
) -> Result<Accepted, CallFailure> {
    let leader = Leader::find(clients).await?;
    let request = leader.register(key, raft_id, epoch).await?;
    let index = leader.send(Request::Register(request)).await?.index;
    Ok(Accepted {
        line: format!("registered: {raft_id} under key {key}, epoch {epoch}, at index {index}"),
        fields: json!({"dek_id": key, "full_node_id": full_node_id(raft_id),
            "local_epoch": epoch, "applied_index": index}),
    })
}

async fn resync(clients: &[AdminClient], raft_id: &str) -> Result<Accepted, CallFailure> {
    let leader = Leader::find(clients).await?;
    Ok(status::resync_result(
        raft_id,
        &leader.resync(raft_id).await?,
    ))
}

fn new_kek(file: &Path) -> Result<Accepted, CallFailure> {
    Kek::generate()?.store_new(file)?;
    Ok(Accepted {
        line: format!("wrote a new KEK to {}; back it up", file.display()),
        fields: json!({"file": file}),
    })
}
