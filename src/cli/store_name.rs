//! Parses the value of `--system`: the name of a store, or the path of a store file.

use std::ffi::OsStr;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{Arg, Command, Error};
use keyquake_systems::SystemName;

#[derive(Clone)]
pub struct StoreNameParser;

impl StoreNameParser {
    fn known() -> impl Iterator<Item = PossibleValue> {
        SystemName::all().map(|store| PossibleValue::new(store.as_str()).help(store.about()))
    }
}

impl TypedValueParser for StoreNameParser {
    type Value = SystemName;

    fn parse_ref(
        &self,
        command: &Command,
        argument: Option<&Arg>,
        value: &OsStr,
    ) -> Result<SystemName, Error> {
        let text = value.to_string_lossy();
        if !text.contains('/') && !text.ends_with(".toml") {
            // Delegate to this parser because its error lists the valid names.
            PossibleValuesParser::new(Self::known()).parse_ref(command, argument, value)?;
        }
        text.parse().map_err(|error| {
            let text = format!("{error}\n");
            Error::raw(ErrorKind::ValueValidation, text).with_cmd(command)
        })
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(Self::known()))
    }
}
