//! Reads the stored output of a store file's `envelopes` command, which is the source of ciphertexts for a store
//! whose files the audit cannot parse.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use keyquake_record::{Collection, Location, Place, StoredListing, counted};

use super::Known;
use crate::evidence::RunEvidence;
use crate::listing::{ListedEnvelope, fixed_size};
use crate::nonces::{KeyFingerprint, NonceSet, Pair};

/// The number of characters of an invalid line that a message quotes.
const QUOTED_MAX: usize = 80;

/// The listings of the disk copies that were taken together.
pub(crate) struct ListedRound<'a> {
    /// The collection, or `None` for the final disks.
    pub(crate) collection: Option<&'a Collection>,
    pub(crate) disks: Vec<ListedDisk<'a>>,
    /// Whether every listing of this round could be read.
    pub(crate) is_complete: bool,
}

pub(crate) struct ListedDisk<'a> {
    pub(crate) node: &'a str,
    pub(crate) dir: PathBuf,
    /// The envelopes that no earlier listing of the node had. One that reuses a nonce comes with the location of the
    /// nonce's first use.
    pub(crate) envelopes: Vec<(ListedEnvelope, Option<Location>)>,
}

impl ListedDisk<'_> {
    pub(crate) fn location(&self, envelope: &ListedEnvelope) -> Location {
        let path = format!("{}/{}", self.dir.display(), envelope.location);
        Location::new(self.node, Place::Other, path.as_ref()).key_id(envelope.key_id)
    }
}

/// What the listings have covered so far.
#[derive(Default)]
pub(crate) struct ListingTally {
    pub(crate) key_ids: BTreeSet<u32>,
    /// The number of listings that were read.
    pub(crate) disks: u64,
    /// The number of listings that were ignored, because a fault had corrupted data before.
    pub(crate) ignored: u64,
    /// The length of the longest listing of a final disk.
    longest_final: Option<u64>,
    first_error: Option<String>,
}

impl ListingTally {
    /// Reads the listings of one collection, and adds their nonces to `nonces`.
    pub(crate) fn read<'a>(
        &mut self,
        evidence: &'a RunEvidence,
        listings: &'a [StoredListing],
        nonces: &mut NonceSet,
    ) -> Option<ListedRound<'a>> {
        let position = listings.first()?.collection;
        let collection = position.and_then(|position| evidence.index.collections.get(position));
        let copied_ns = collection.and_then(|one| one.nodes.iter().map(|copy| copy.time_ns).max());
        // Nothing authenticates a listed envelope, so a corrupted one would look like a second use of its nonce.
        // Replication can carry it to any node.
        if evidence
            .corrupted_ns
            .is_some_and(|since| copied_ns.is_none_or(|copied| copied >= since))
        {
            self.ignored += listings.len() as u64;
            return None;
        }
        let mut disks = Vec::new();
        for listing in listings {
            match read_disk(evidence, listing, nonces) {
                Ok(disk) => {
                    self.disks += 1;
                    self.key_ids
                        .extend(disk.envelopes.iter().map(|(one, _)| one.key_id));
                    disks.push(disk);
                }
                Err(error) => _ = self.first_error.get_or_insert(error),
            }
            if position.is_none() {
                self.longest_final = self.longest_final.max(Some(listing.lines));
            }
        }
        Some(ListedRound {
            collection,
            is_complete: disks.len() == listings.len(),
            disks,
        })
    }

    /// Describes the listings that were ignored, if any.
    pub(crate) fn unchecked(&self) -> Option<String> {
        (self.ignored > 0).then(|| {
            format!(
                "{} of {} (a fault had corrupted data)",
                self.ignored,
                counted(self.ignored + self.disks, "disk copy")
            )
        })
    }

    /// Returns why the listings cannot support a valid verdict, if they cannot.
    pub(crate) fn check(&self, known: &Known<'_>) -> Result<(), String> {
        if let Some(error) = &self.first_error {
            return Err(error.clone());
        }
        // Count keys and not values, because a store may keep all elements of a list in one ciphertext.
        let living = known.planted().iter().filter(|one| one.living);
        let keys = BTreeSet::from_iter(living.map(|one| one.key)).len() as u64;
        match self.longest_final {
            None if self.ignored > 0 => Ok(()),
            None => Err(
                "The run ended before the `envelopes` command had listed the final disks"
                    .to_owned(),
            ),
            Some(listed) if listed < keys.max(1) => Err(format!(
                "The `envelopes` command listed too few ciphertexts: at most {listed} on a final disk, although the \
                 store holds values for {}",
                counted(keys, "key")
            )),
            Some(_) => Ok(()),
        }
    }
}

fn read_disk<'a>(
    evidence: &RunEvidence,
    listing: &'a StoredListing,
    nonces: &mut NonceSet,
) -> Result<ListedDisk<'a>, String> {
    let StoredListing {
        node, dir, file, ..
    } = listing;
    if let Some(error) = &listing.error {
        return Err(format!("The `envelopes` command failed on {dir}: {error}"));
    }
    let text = fs::read_to_string(evidence.dir.join(file))
        .map_err(|error| format!("failed to read {file}: {error}"))?;
    let parse = |line: &str| {
        ListedEnvelope::parse(line).map_err(|error| {
            let end = if line.chars().nth(QUOTED_MAX).is_some() { "…" } else { "" };
            format!("The `envelopes` command printed an invalid line for {dir} ({error}): {line:.QUOTED_MAX$}{end}")
        })
    };
    // Use none of the output if a line is invalid, because the other lines may be wrong too.
    let envelopes: Vec<_> = text.lines().map(parse).collect::<Result<_, _>>()?;
    let mut disk = ListedDisk {
        node,
        dir: evidence.dir.join(dir),
        envelopes: Vec::new(),
    };
    for envelope in envelopes {
        let (key_id, nonce, tag) = envelope.identity();
        // The key's bytes are unknown, but its version identifies it within one cluster.
        let key = KeyFingerprint::of(&fixed_size(&key_id.to_string()));
        let reuse = nonces.see(Pair { key, key_id, nonce }, tag, || {
            disk.location(&envelope)
        });
        disk.envelopes
            .push((envelope, reuse.map(|reuse| reuse.first)));
    }
    Ok(disk)
}
