//! Checks the parts of a store file that the disk audit depends on.

use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use elle_rs::history::Key;
use keyquake_audit::{Canaries, Canary, ClearAllowed, ListedEnvelope, Needles, files_below};
use keyquake_cluster::NodeSpec;
use keyquake_operator::InFlight;
use keyquake_results::counted;
use keyquake_workloads::Protocol;

use super::cluster::TestCluster;

const KEY: Key = 5;
/// How long a store may take to report the new key after it has acknowledged a rotation.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(2);
const LISTING_TIMEOUT: Duration = Duration::from_secs(30);

/// Rotates the key, writes a value, kills the nodes and reads their files. Calls `passed` after each check.
pub(super) async fn check(
    usual: &TestCluster,
    is_encrypted: bool,
    passed: impl Fn(Instant, &str),
) -> anyhow::Result<()> {
    let leader = &usual.specs[usize::from(usual.serves().await?)];
    let keys = usual
        .system
        .key_inspector(&usual.specs)
        .filter(|_| is_encrypted);
    let version = match keys {
        Some(_) => check_rotation(usual, leader, &passed).await?,
        None => None,
    };
    if !usual.system.facts().capabilities(Protocol::Resp).registers {
        return Ok(());
    }
    let started = Instant::now();
    usual.write(leader.index, KEY).await?;
    // The files must not change while they are read.
    for node in &usual.specs {
        usual.cluster.kill(node.index).await?;
    }
    passed(started, scan(&usual.specs, is_encrypted)?);
    if let Some(keys) = keys.filter(|keys| keys.has_envelopes()) {
        let started = Instant::now();
        let listing = keys
            .envelopes(leader, &leader.data_dir, LISTING_TIMEOUT)
            .await
            .map_err(|error| {
                anyhow!("`envelopes` failed on the files of {}: {error}", leader.id)
            })?;
        let count = check_listing(&listing, version)?;
        passed(
            started,
            &format!("`envelopes` lists {}", counted(count as u64, "ciphertext")),
        );
    }
    Ok(())
}

/// Validates the output of `envelopes` after a write under the key `version`, and returns the number of ciphertexts.
fn check_listing(listing: &str, version: Option<u32>) -> anyhow::Result<usize> {
    let mut key_ids = Vec::new();
    for (number, line) in (1..)
        .zip(listing.lines())
        .filter(|(_, line)| !line.trim().is_empty())
    {
        let envelope = ListedEnvelope::parse(line).map_err(|error| {
            anyhow!("line {number} of the output of `envelopes` is invalid: {error}")
        })?;
        key_ids.push(envelope.key_id);
    }
    ensure!(
        !key_ids.is_empty(),
        "`envelopes` lists no ciphertext in the leader's files"
    );
    if let Some(version) = version {
        ensure!(
            key_ids.contains(&version),
            "`envelopes` lists no ciphertext with the active key {version}; `key_id` must be the version that \
             `active-key` reports"
        );
    }
    Ok(key_ids.len())
}

/// Checks that the key can be rotated, because encrypted runs do that by default. Returns the active key version, if
/// the store reports it.
async fn check_rotation(
    usual: &TestCluster,
    leader: &NodeSpec,
    passed: &impl Fn(Instant, &str),
) -> anyhow::Result<Option<u32>> {
    let started = Instant::now();
    let Some(store) = usual.system.maintenance(&usual.specs) else {
        return Ok(None);
    };
    ensure!(
        !store.has_keys() || store.rotates_online() || store.with_next_key(leader).is_ok(),
        "the key cannot be rotated; the store file must use the placeholder {{key}} in [encryption], and the \
         placeholder {{encryption}} in the command or in [files]"
    );
    if !store.has_active_key() {
        return Ok(None);
    }
    let query_failed = |error| anyhow!("`active-key` failed on {}: {error}", leader.id);
    let before = store.active_key(leader).await.map_err(query_failed)?;
    if !store.rotates_online() {
        passed(started, &format!("`active-key` reports version {before}"));
        return Ok(Some(before));
    }
    store
        .rotate(leader, &InFlight::default())
        .await
        .map_err(|error| anyhow!("`rotate` failed on {}: {error}", leader.id))?;
    let deadline = Instant::now() + ROTATION_TIMEOUT;
    loop {
        let after = store.active_key(leader).await.map_err(query_failed)?;
        if after > before {
            passed(
                started,
                &format!("`rotate` raises the key version from {before} to {after}"),
            );
            return Ok(Some(after));
        }
        ensure!(
            Instant::now() < deadline,
            "`rotate` succeeded, but `active-key` reported version {before} before it and {after} after it"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Searches the nodes' files for the written value.
fn scan(nodes: &[NodeSpec], is_encrypted: bool) -> anyhow::Result<&'static str> {
    let mut canaries = Canaries::new(Canary::of_seed(0));
    canaries.plant(KEY, 1, ClearAllowed::Anywhere);
    let needles = Needles::new(Some(&canaries), Vec::new());
    let (mut found, mut bytes) = (None, 0);
    for node in nodes {
        for path in files_below(&node.data_dir)? {
            bytes += needles
                .each_in_file(&path, |_, _| found = Some(path.clone()))
                .with_context(|| format!("failed to read {}", path.display()))?;
        }
    }
    ensure!(
        bytes > 0,
        "the data directories are empty; make the store write its data to {{data}}"
    );
    match (found, is_encrypted) {
        (Some(_), false) => Ok("the disk scan finds a written value"),
        (None, true) => Ok("the disk scan finds no plaintext"),
        (Some(path), true) => bail!(
            "the store should encrypt its data, but {} contains a value in plaintext",
            path.display()
        ),
        (None, false) => bail!(
            "the disk scan cannot find a written value, so runs would be inconclusive; disable compression, or add \
             an [encryption] section without `text` if the store always encrypts"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listing_must_be_valid_and_include_the_active_key() {
        let line = r#"{"location":"log","key_id":2,"nonce":"0a","digest":"0b"}"#;
        assert_eq!(check_listing(line, Some(2)).unwrap(), 1);
        for (listing, expected) in [
            (line, "active key 3"),
            ("", "no ciphertext in"),
            ("{}", "line 1"),
        ] {
            let error = check_listing(listing, Some(3)).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
