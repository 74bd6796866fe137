//! The name that older releases of a store have for an environment variable.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct OlderVariable {
    pub name: String,
    /// A text, such as a flag, that only the binaries that know `name` contain.
    pub if_binary_has: String,
}
