//! Tests of which calls are retried.

use std::net::Ipv4Addr;

use keyquake_cluster::NetworkKind;

use super::super::request::CommitInfo;
use super::*;
use crate::addresses::GRPC;
use crate::elastickv::launch::prepare;
use crate::{Programs, SystemName, SystemOptions};

fn unreachable_caller() -> Caller {
    let run = std::path::Path::new("/run-folder");
    let options = SystemOptions::default();
    let (name, network) = (SystemName::Reference, NetworkKind::Namespace);
    let binaries = Programs {
        other: Some(std::env::current_exe().unwrap()),
        ..Programs::NONE
    };
    let prepared = prepare(name, &binaries, 1, run, &network, &options);
    let mut nodes = prepared.unwrap();
    nodes[0].addresses.ip = Ipv4Addr::LOCALHOST.into();
    nodes[0].addresses.ports.insert(GRPC.to_owned(), 1);
    Caller::new(&nodes, Kek::generate().unwrap())
}

fn attempt(result: Result<CommitInfo, AdminError>) -> Attempt {
    Attempt::Sent {
        node: "n1".to_owned(),
        result,
    }
}

fn refused(refusal: Refusal) -> Attempt {
    attempt(Err(AdminError::Refused {
        refusal,
        text: String::new(),
    }))
}

#[test]
fn retries_only_definite_failures() {
    let caller = unreachable_caller();
    let attempts = |order| CallAttempts {
        caller: &caller,
        order,
        at: None,
        flight: None,
    };
    let rotate = CallRequest::once(Call::RotateStorage);
    let again = |attempt: &Attempt| attempts(&rotate).is_retryable(attempt, RequestSource::New);
    let text = String::new;
    assert!(again(&Attempt::Unsent(text())));
    assert!(again(&attempt(Err(AdminError::Failed { text: text() }))));
    assert!(again(&refused(Refusal::NotLeader)));
    assert!(again(&refused(Refusal::EpochBehindRegistry)));
    for last in [
        refused(Refusal::ProposerNotConfigured),
        refused(Refusal::MemberNotCapable),
        refused(Refusal::NotBootstrapped),
        refused(Refusal::AlreadyBootstrapped),
        attempt(Err(AdminError::InvalidArgument { text: text() })),
        attempt(Err(AdminError::Indeterminate { text: text() })),
        attempt(Err(AdminError::Halts { text: text() })),
        attempt(Ok(CommitInfo {
            index: 1,
            already: false,
        })),
    ] {
        assert!(!again(&last));
    }
    // Retrying cannot fix an epoch that was chosen by the plan or is part of a resent request.
    let stale_epoch = refused(Refusal::EpochBehindRegistry);
    let register = CallRequest {
        epoch: Some(0.into()),
        ..CallRequest::once(Call::RegisterWriter)
    };
    assert!(!attempts(&register).is_retryable(&stale_epoch, RequestSource::New));
    let bytes = Request::Resync(elastickv_wire::ResyncSidecarRequest::default());
    let same = RequestSource::Earlier(&bytes);
    assert!(!attempts(&rotate).is_retryable(&stale_epoch, same));
    assert!(attempts(&rotate).is_retryable(&refused(Refusal::NotLeader), same));
}

#[tokio::test]
async fn late_send_requires_earlier_request() {
    let order = CallRequest {
        send: Send::Late,
        ..CallRequest::once(Call::RotateRaft)
    };
    let reply = unreachable_caller().call(&order, None, None).await;
    assert_eq!(reply.outcome, Outcome::Failed);
    assert_eq!(reply.evidence, "there is no earlier rotate-raft to resend");
}

#[tokio::test]
async fn call_on_chosen_node_is_not_retried() {
    let caller = unreachable_caller();
    let started = Instant::now();
    for call in Call::ALL {
        let reply = caller.call(&CallRequest::once(call), Some(0), None).await;
        assert_eq!(reply.outcome, Outcome::Failed, "{}", reply.evidence);
        assert!(
            reply.evidence.starts_with("nothing was sent: "),
            "{}",
            reply.evidence
        );
        assert_eq!(caller.earlier(call, Send::Late), None);
    }
    assert!(started.elapsed() < FIND_LEADER_TIMEOUT);
    let unknown = caller
        .call(&CallRequest::once(Call::Resync), Some(9), None)
        .await;
    assert!(unknown.evidence.contains("no node with index 9"));
    assert_eq!(
        caller.state(0).await.map(|state| state.active_raft_id),
        None
    );
    assert_eq!(
        caller.caught_up(1, &[0], Instant::now()).await,
        [] as [u16; 0]
    );
}

#[test]
fn detects_release_without_sidecar_index() {
    let state = |latest_applied_index, active_storage_id| SidecarStateReport {
        latest_applied_index,
        active_storage_id,
        ..SidecarStateReport::default()
    };
    assert!(keeps_no_index(&state(0, 7)));
    assert!(!keeps_no_index(&state(5, 7)));
    assert!(!keeps_no_index(&state(0, 0)), "the node has no keys yet");
}
