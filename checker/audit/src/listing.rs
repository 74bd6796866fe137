//! The line format in which a store file's `envelopes` command lists ciphertexts.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// One ciphertext on a node's disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedEnvelope {
    /// Where the ciphertext is within the data directory, for messages.
    pub location: String,
    /// The version of the key.
    pub key_id: u32,
    /// The nonce in hex.
    pub nonce: String,
    /// A hash or the authentication tag of the ciphertext, in hex.
    pub digest: String,
}

impl ListedEnvelope {
    /// Parses one line of a listing.
    ///
    /// # Errors
    /// Returns why the line is invalid.
    pub fn parse(line: &str) -> Result<ListedEnvelope, String> {
        let mut envelope: Self = serde_json::from_str(line).map_err(|error| error.to_string())?;
        for (name, text) in [
            ("nonce", &mut envelope.nonce),
            ("digest", &mut envelope.digest),
        ] {
            if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                return Err(format!("`{name}` must consist of hex digits"));
            }
            text.make_ascii_lowercase();
        }
        Ok(envelope)
    }

    /// Formats a listing.
    ///
    /// # Errors
    /// Returns the serializer's error.
    pub fn lines(envelopes: &[ListedEnvelope]) -> serde_json::Result<Vec<u8>> {
        let mut lines = Vec::new();
        for envelope in envelopes {
            serde_json::to_writer(&mut lines, envelope)?;
            lines.push(b'\n');
        }
        Ok(lines)
    }

    /// Returns a value that is equal for all copies of this ciphertext.
    pub(crate) fn identity(&self) -> (u32, [u8; 12], [u8; 16]) {
        (
            self.key_id,
            fixed_size(&self.nonce),
            fixed_size(&self.digest),
        )
    }
}

/// Hashes a text of any length to at most 32 bytes.
pub(crate) fn fixed_size<const N: usize>(text: &str) -> [u8; N] {
    let hash: [u8; 32] = Sha256::digest(text).into();
    std::array::from_fn(|index| hash[index])
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits
        .map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)]))
        .collect()
}
