//! The name of a store in plans and on the command line.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::described::{Store, named};
use crate::executable;
use crate::system::SystemError;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SystemName {
    /// The reference store inside this binary.
    Reference,
    Elastickv,
    /// A store described by a store file.
    Described(Store),
}

impl SystemName {
    /// Returns all built-in stores.
    pub fn all() -> impl Iterator<Item = SystemName> {
        let described = Store::built_in()
            .iter()
            .map(|store| SystemName::Described(*store));
        [SystemName::Reference, SystemName::Elastickv]
            .into_iter()
            .chain(described)
    }

    pub fn names() -> Vec<&'static str> {
        SystemName::all().map(SystemName::as_str).collect()
    }

    pub fn as_str(self) -> &'static str {
        match self {
            SystemName::Reference => "reference",
            SystemName::Elastickv => "elastickv",
            SystemName::Described(store) => store.name(),
        }
    }

    /// Returns a description for the help text.
    pub fn about(self) -> &'static str {
        match self {
            SystemName::Reference => "The reference store inside this binary",
            SystemName::Elastickv => "elastickv's production server (requires --binary)",
            SystemName::Described(store) => store.about(),
        }
    }

    /// Looks up the store's default binary in `PATH`. Returns `None` if the store has no default binary.
    pub fn on_path(self) -> Result<Option<PathBuf>, SystemError> {
        match self {
            SystemName::Described(store) => store.on_path().map(Some),
            _ => Ok(None),
        }
    }

    /// Fails if this host cannot run a binary of the store. A binary that is copied into an image needs no execute bit.
    pub fn check_binary(self, path: &Path, is_for_image: bool) -> Result<(), SystemError> {
        if !is_for_image {
            executable::check_mode(path)?;
        }
        match self {
            SystemName::Described(store) => store.check_format(path),
            _ => executable::check_format(path),
        }
    }

    /// Returns the store as it is configured under a variant, or `None` if there is no such variant.
    pub fn with_variant(self, variant: &str) -> Option<SystemName> {
        match self {
            SystemName::Described(store) => store.with_variant(variant).map(SystemName::Described),
            _ => None,
        }
    }

    /// Returns the probable mistakes in the store's file.
    pub fn warnings(self) -> Vec<String> {
        match self {
            SystemName::Described(store) => store.warnings(),
            _ => Vec::new(),
        }
    }

    /// Returns true if the store's nodes are queried with commands.
    pub fn has_query_commands(self) -> bool {
        matches!(self, SystemName::Described(store) if store.has_query_commands())
    }

    /// Returns true if the store's clients use an adapter.
    pub fn has_adapter(self) -> bool {
        matches!(self, SystemName::Described(store) if store.file().clients.command.is_some())
    }
}

impl fmt::Display for SystemName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.as_str())
    }
}

impl FromStr for SystemName {
    type Err = SystemError;

    fn from_str(text: &str) -> Result<Self, SystemError> {
        match text {
            "reference" => Ok(SystemName::Reference),
            "elastickv" => Ok(SystemName::Elastickv),
            other => {
                named(other)?
                    .map(SystemName::Described)
                    .ok_or_else(|| SystemError::UnknownSystem {
                        name: text.to_owned(),
                        known: SystemName::names(),
                    })
            }
        }
    }
}

/// Serializes a built-in store by name and a user's store with its full description, so that a stored run can be read
/// and replayed even if the file has changed or is gone.
impl Serialize for SystemName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            SystemName::Described(store) if !store.is_built_in() => {
                store.file().serialize(serializer)
            }
            name => serializer.serialize_str(name.as_str()),
        }
    }
}

impl<'de> Deserialize<'de> for SystemName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct NameOrDescription;

        impl<'de> Visitor<'de> for NameOrDescription {
            type Value = SystemName;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("the name of a store, or the path of its file")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<SystemName, E> {
                text.parse().map_err(E::custom)
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<SystemName, A::Error> {
                let file = Deserialize::deserialize(MapAccessDeserializer::new(map))?;
                let store = Store::embedded(file).map_err(A::Error::custom)?;
                Ok(SystemName::Described(store))
            }
        }

        deserializer.deserialize_any(NameOrDescription)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_stores_have_no_warnings() {
        assert_eq!(
            Vec::from_iter(SystemName::all().flat_map(SystemName::warnings)),
            [""; 0]
        );
    }

    #[test]
    fn store_names_round_trip() {
        for store in SystemName::all() {
            let name = store.as_str();
            assert_eq!(name.parse::<SystemName>().unwrap(), store);
            assert_eq!(serde_json::to_value(store).unwrap(), name);
        }
        let error = "reds".parse::<SystemName>().unwrap_err().to_string();
        assert!(error.contains(&SystemName::names().join(", ")), "{error}");
    }
}
