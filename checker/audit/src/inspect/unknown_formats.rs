//! Distinguishes formats that are newer than the audit from damage, and tracks the invariants that they leave unchecked.
//!
//! - An envelope with an unknown version or flag that authenticates makes CONV and the checks of envelopes, nonces and
//!   key use inconclusive.
//! - If an unknown version does not authenticate, but names a known key or is at most `0x0f`, ENC-PLAIN is inconclusive
//!   too.
//! - An unknown log entry header, or an unknown first byte of a payload that must be encrypted, affects all of these
//!   and ENC-BOUNDARY.
//! - An unknown opcode in a decrypted entry, or before the Raft cutover, makes CONV, ENC-ROTATE and ROL-STARTUP-ROTATE
//!   inconclusive. So does an unknown version of transaction metadata.
//!
//! An envelope that decrypts once its version and flag are restored violates ENC-OPEN, as do any other bytes in an
//! encrypted row. A readable client value, or at most 16 bytes, in place of an envelope is a violation too.

use std::collections::BTreeSet;
use std::fmt;

use keyquake_formats::Purpose;
use keyquake_invariants::Invariant;

use super::diagnose::{Binding, original_form};
use crate::envelope::{Envelope, TAG_BYTES, known_forms};
use crate::keyring::Keyring;
use crate::wording::list;

/// The highest first byte that is taken for a version number without further evidence.
const VERSION_MAX: u8 = 0x0f;
/// The number of formats that the message names.
const NAMED_MAX: usize = 5;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum UnknownFormat {
    Envelope {
        purpose: Purpose,
        version: u8,
        /// The unknown flag, if the version is known.
        flag: Option<u8>,
        /// Whether the tag matches, which proves that the content is encrypted.
        is_authentic: bool,
    },
    /// The first byte of a proposal that was decrypted, or that need not be encrypted.
    Opcode(u8),
    /// The version of a transaction's metadata in the log.
    Transaction(u8),
    /// The first byte of a payload that must be encrypted. It may be a new envelope or a new plaintext proposal.
    Payload(u8),
    /// The first byte of a log entry.
    EntryHeader(u8),
}

impl UnknownFormat {
    /// Returns the format of an envelope, or `None` if it is an intact or damaged envelope of a known format.
    pub(super) fn of_envelope<B: Binding>(
        bytes: &[u8],
        binding: &B,
        ring: &Keyring,
    ) -> Option<UnknownFormat> {
        let (purpose, &[version, flag]) = (B::PURPOSE, bytes.first_chunk::<2>()?);
        let forms = known_forms(purpose);
        if forms.contains(&[version, flag]) || bytes.len() <= TAG_BYTES {
            return None;
        }
        let (mut names_key, mut is_authentic) = (false, false);
        if let Some(envelope) = Envelope::of(bytes)
            && let Some(key) = ring.key_of(&envelope, purpose)
        {
            if original_form(&envelope, binding, ring).is_some() {
                return None;
            }
            names_key = true;
            is_authentic = key.open(&envelope, &binding.aad(&envelope)).is_some();
        }
        // A new version may have another cipher or layout, so it need not authenticate. A known version must.
        let is_known_version = forms.iter().any(|form| form[0] == version);
        let is_new_version =
            !is_known_version && version != 0 && (names_key || version <= VERSION_MAX);
        (is_authentic || is_new_version).then_some(UnknownFormat::Envelope {
            purpose,
            version,
            flag: is_known_version.then_some(flag),
            is_authentic,
        })
    }

    fn is_in_rows(self) -> bool {
        matches!(
            self,
            UnknownFormat::Envelope {
                purpose: Purpose::Storage,
                ..
            }
        )
    }

    /// Returns whether data in this format could hide a violation of an invariant.
    fn affects(self, invariant: Invariant) -> bool {
        use Invariant as I;
        let may_be_envelope = !matches!(
            self,
            UnknownFormat::Opcode(_) | UnknownFormat::Transaction(_)
        );
        match invariant {
            // These relate rows to the log entries that wrote them.
            I::Conv | I::EncRotate => true,
            I::EncOpen
            | I::EncNonce
            | I::EncNonceForm
            | I::EncEpoch
            | I::EncRegistry
            | I::EncRetire
            | I::RetGone => may_be_envelope,
            // The scan would miss plaintext in an unknown encoding.
            I::EncPlain => {
                may_be_envelope
                    && !matches!(
                        self,
                        UnknownFormat::Envelope {
                            is_authentic: true,
                            ..
                        }
                    )
            }
            I::RetRead | I::RwtSame | I::SelfNonempty => self.is_in_rows(),
            I::EncBoundary => may_be_envelope && !self.is_in_rows(),
            I::RolStartupRotate => !self.is_in_rows(),
            _ => false,
        }
    }
}

impl fmt::Display for UnknownFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            UnknownFormat::Envelope {
                purpose,
                version,
                flag,
                ..
            } => {
                write!(f, "{purpose} envelope version {version:#04x}")?;
                flag.map_or(Ok(()), |flag| write!(f, " with flag {flag:#04x}"))
            }
            UnknownFormat::Opcode(byte) => write!(f, "log opcode {byte:#04x}"),
            UnknownFormat::Transaction(byte) => {
                write!(f, "transaction metadata version {byte:#04x}")
            }
            UnknownFormat::Payload(byte) => write!(f, "log opcode or envelope version {byte:#04x}"),
            UnknownFormat::EntryHeader(byte) => write!(f, "log entry header {byte:#04x}"),
        }
    }
}

/// The unknown formats on all disks and in their copies.
#[derive(Default)]
pub(crate) struct UnknownFormats {
    formats: BTreeSet<UnknownFormat>,
    /// Whether unreadable log entries are needed to determine when a plaintext row was written.
    pub(super) hide_write_times: bool,
}

impl UnknownFormats {
    pub(super) fn add(&mut self, format: UnknownFormat) {
        self.formats.insert(format);
    }

    pub(super) fn are_in_rows(&self) -> bool {
        self.formats.iter().any(|format| format.is_in_rows())
    }

    pub(super) fn are_in_log(&self) -> bool {
        self.formats.iter().any(|format| !format.is_in_rows())
    }

    /// Returns whether the formats make this invariant inconclusive.
    pub(crate) fn affect(&self, invariant: Invariant) -> bool {
        self.formats.iter().any(|format| format.affects(invariant))
            || self.hide_write_times && invariant == Invariant::EncPlain
    }

    /// Names the formats. The text has no counts or locations, so that it is the same for all runs of a build.
    pub(crate) fn message(&self) -> Option<String> {
        let mut names = Vec::from_iter(self.formats.iter().map(UnknownFormat::to_string));
        names.dedup();
        if names.len() > NAMED_MAX {
            names.truncate(NAMED_MAX);
            names.push("other formats".to_owned());
        }
        (!names.is_empty()).then(|| {
            format!(
                "The store writes {}, which keyquake cannot read. That data was only scanned for plaintext; use a \
                 keyquake version that supports it",
                list(&names)
            )
        })
    }
}
