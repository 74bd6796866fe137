//! Recovers Vault's root key and barrier keys, so that the scan can search for them.
//!
//! With a single Shamir share, the unseal key encrypts the root key, which encrypts the keyring.

use std::path::Path;

use keyquake_formats::cipher::Decryptor;
use prost::Message;
use serde::Deserialize;

use super::vault::KEYRING;
use super::{bbolt, read_file};
use crate::secrets::decode_text;

const ROOT_KEY: &[u8] = b"core/hsm/barrier-unseal-keys";
/// The key term and the version that precede a barrier ciphertext's nonce.
const HEADER_BYTES: usize = 5;

#[derive(Clone, PartialEq, Message)]
struct SealedBlob {
    #[prost(bytes = "vec", tag = "1")]
    ciphertext: Vec<u8>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BarrierKeys {
    keys: Vec<BarrierKey>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BarrierKey {
    term: u32,
    value: String,
}

/// Returns the name and the base64 text of each key, or `None` unless the directory has a keyring that `unseal_key`
/// unlocks.
pub(crate) fn recover(data_dir: &Path, unseal_key: &str) -> Option<Vec<(String, String)>> {
    let file = read_file(&data_dir.join("vault.db")).ok()?;
    let rows = bbolt::bucket(&file, "data").ok()?;
    let row = |name: &[u8]| {
        rows.iter()
            .find(|(key, _)| *key == name)
            .map(|(_, value)| *value)
    };
    let blob = SealedBlob::decode(row(ROOT_KEY)?).ok()?;
    let [root]: [String; 1] =
        serde_json::from_slice(&decrypt(unseal_key, &blob.ciphertext, b"")?).ok()?;
    let keyring = decrypt(&root, row(KEYRING)?.get(HEADER_BYTES..)?, KEYRING)?;
    let BarrierKeys { keys } = serde_json::from_slice(&keyring).ok()?;
    let named = keys
        .into_iter()
        .map(|key| (format!("barrier key {}", key.term), key.value));
    Some(named.chain([("root key".to_owned(), root)]).collect())
}

fn decrypt(key: &str, sealed: &[u8], aad: &[u8]) -> Option<Vec<u8>> {
    let (nonce, msg) = sealed.split_first_chunk::<12>()?;
    Decryptor::new(decode_text(key)?.as_array()?).decrypt(*nonce, msg, aad)
}
