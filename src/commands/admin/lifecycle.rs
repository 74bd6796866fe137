//! The admin calls of release 9: rewrap, rewrite and retirement.

use keyquake_systems::elastickv::encryption::{AdminClient, Leader, Request};
use serde_json::json;

use super::outcome::{Accepted, CallFailure};

pub async fn rewrap(clients: &[AdminClient]) -> Result<Accepted, CallFailure> {
    send(clients, Request::RewrapDeks, "rewrapped: all keys").await
}

pub async fn rewrite(clients: &[AdminClient]) -> Result<Accepted, CallFailure> {
    send(clients, Request::Rewrite, "rewritten: all members").await
}

pub async fn retire(clients: &[AdminClient], key: u32) -> Result<Accepted, CallFailure> {
    let mut accepted = send(
        clients,
        Request::RetireDek { key_id: key },
        &format!("retired: key {key}"),
    )
    .await?;
    accepted.fields["dek_id"] = json!(key);
    Ok(accepted)
}

async fn send(
    clients: &[AdminClient],
    request: Request,
    summary: &str,
) -> Result<Accepted, CallFailure> {
    let index = Leader::find(clients).await?.send(request).await?.index;
    Ok(Accepted {
        line: format!("{summary}, at index {index}"),
        fields: json!({"applied_index": index}),
    })
}
