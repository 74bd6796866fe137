//! What an occurrence keeps for the files of earlier versions. Only `upgrade` interprets it.

use std::collections::BTreeSet;
use std::ops::Not;

use serde::{Deserialize, Serialize};

use crate::signature::Signature;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct EarlierIds {
    /// The signatures that the defect would have without the store's error. ID version 1 always used them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) catch_alls: BTreeSet<Signature>,
    /// The signatures of ID version 0, if any of them has changed since. That of the cause comes first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) renamed: Vec<Signature>,
    /// The signatures that the violations had before they were grouped by cause.
    pub(crate) former: Vec<Signature>,
    /// Whether the version that recorded the occurrence did not record its circumstances.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) lacks_circumstances: bool,
}
