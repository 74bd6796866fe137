//! Parses, validates and serializes the workload options in a plan.
//!
//! Options are TOML keys in kebab case. An omitted option takes the workload's default:
//!
//! ```toml
//! [[workloads]]
//! name = "register"
//! protocol = "resp"
//! rate = 300.0
//! op-timeout = "1s"
//! ```

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::client::{Capabilities, Protocol};
use crate::generator::WORKLOADS;
use crate::load::Load;
use crate::quitters::QUITTERS_MAX;
use crate::sizes::{LENGTH_MAX, LENGTH_USUAL_MAX};
use crate::target::Target;
use crate::workload::{
    APPENDS_PER_KEY, CAS, EXTRA_WATCHERS, LARGE_VALUES, LONGEST_VALUE, SLOW_WATCHER, Workload,
    WorkloadOptions,
};

#[derive(Debug, thiserror::Error)]
pub enum OptionsError {
    #[error("workload {workload}: {option} is {found}, but must be {range}")]
    OutOfRange {
        workload: &'static Workload,
        /// The option's name in plans.
        option: &'static str,
        found: String,
        /// A description of the valid range.
        range: &'static str,
    },
    #[error(
        "workload {workload} has no option {option:?}; that option belongs to workload {owner}"
    )]
    UnsupportedOption {
        workload: &'static Workload,
        /// The option's name in plans.
        option: &'static str,
        /// The workload that the option belongs to.
        owner: &'static Workload,
    },
    /// The store does not support a required operation over this protocol.
    #[error(
        "workload {workload} cannot run over {protocol}: the store does not support {missing} operations; {}{hint}",
        remedy(workload, *protocol)
    )]
    NotOverProtocol {
        workload: &'static Workload,
        protocol: Protocol,
        /// The unsupported operation.
        missing: &'static str,
        /// An alternative fix, which is appended to the message.
        hint: &'static str,
    },
    #[error("unknown {what} {found:?}; expected one of: {known}")]
    Unknown {
        /// The kind of name, such as `workload` or `protocol`.
        what: &'static str,
        found: String,
        /// The valid names.
        known: String,
    },
}

/// Suggests a fix for a workload that the store does not support over this protocol.
fn remedy(workload: &Workload, protocol: Protocol) -> String {
    if protocol == workload.protocol {
        "choose another workload for this store".to_owned()
    } else {
        format!(
            "choose another protocol (the default is {})",
            workload.protocol
        )
    }
}

impl WorkloadOptions {
    /// Returns the workload's name and protocol, as in "append over dynamo".
    pub fn label(&self) -> String {
        format!("{} over {}", self.name.name, self.protocol)
    }

    /// Rejects options that are out of range.
    pub fn check(&self) -> Result<(), OptionsError> {
        let bad = |option, found: String, range| {
            Err(OptionsError::OutOfRange {
                workload: self.name,
                option,
                found,
                range,
            })
        };
        // The time between two operations must be at least a nanosecond.
        if !(1e-3..=1e9).contains(&self.rate) {
            return bad("rate", self.rate.to_string(), "0.001 to 1e9");
        }
        if !(1..=10_000).contains(&self.clients) {
            return bad("clients", self.clients.to_string(), "1 to 10000");
        }
        if !(1..=100_000).contains(&self.keys) {
            return bad("keys", self.keys.to_string(), "1 to 100000");
        }
        let timeouts = [("op-timeout", self.op_timeout), ("patience", self.patience)];
        for (option, timeout) in timeouts {
            if timeout < Duration::from_millis(1) || timeout > Duration::from_secs(3600) {
                let found = humantime::format_duration(timeout).to_string();
                return bad(option, found, "1ms to 1h");
            }
        }
        if self.relays > self.clients {
            return bad(
                "relays",
                self.relays.to_string(),
                "at most the number of clients",
            );
        }
        if !(1..=100).contains(&self.batch) {
            return bad("batch", self.batch.to_string(), "1 to 100");
        }
        if self.readers > 100 {
            return bad("readers", self.readers.to_string(), "0 to 100");
        }
        if self.quitters > QUITTERS_MAX {
            return bad("quitters", self.quitters.to_string(), "0 to 300");
        }
        if self.longest_value > LENGTH_MAX {
            let found = self.longest_value.to_string();
            return bad(LONGEST_VALUE, found, "at most 20971520 bytes");
        }
        if !(1..=100_000).contains(&self.appends_per_key) {
            return bad(
                "appends-per-key",
                self.appends_per_key.to_string(),
                "1 to 100000",
            );
        }
        Ok(())
    }

    /// Rejects options that are out of range. Also rejects a workload if the store does not support one of its
    /// operations over the chosen protocol.
    pub fn check_against(&self, capabilities: Capabilities) -> Result<(), OptionsError> {
        self.check()?;
        match (self.name.missing_operation)(self, capabilities) {
            Some((missing, hint)) => Err(OptionsError::NotOverProtocol {
                workload: self.name,
                protocol: self.protocol,
                missing,
                hint,
            }),
            None => Ok(()),
        }
    }
}

/// The options as written in a plan, where everything except the name is optional.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct OptionsText {
    name: &'static Workload,
    protocol: Option<Protocol>,
    target: Option<Target>,
    rate: Option<f64>,
    backoff: Option<bool>,
    clients: Option<u32>,
    keys: Option<u32>,
    #[serde(default, with = "optional_duration")]
    op_timeout: Option<Duration>,
    readers: Option<u32>,
    #[serde(default, with = "optional_duration")]
    patience: Option<Duration>,
    relays: Option<u32>,
    load: Option<Load>,
    #[serde(default, with = "optional_duration")]
    starts_at: Option<Duration>,
    cas: Option<bool>,
    large_values: Option<bool>,
    longest_value: Option<u64>,
    quitters: Option<u32>,
    batch: Option<u32>,
    extra_watchers: Option<bool>,
    slow_watcher: Option<bool>,
    appends_per_key: Option<u32>,
}

impl<'de> Deserialize<'de> for WorkloadOptions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = OptionsText::deserialize(deserializer)?;
        text.try_into().map_err(D::Error::custom)
    }
}

impl Serialize for WorkloadOptions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        OptionsText::from(self.clone()).serialize(serializer)
    }
}

impl TryFrom<OptionsText> for WorkloadOptions {
    type Error = OptionsError;

    fn try_from(text: OptionsText) -> Result<Self, OptionsError> {
        let default = Self::of(text.name);
        let given = [
            (CAS, text.cas.is_some()),
            (EXTRA_WATCHERS, text.extra_watchers.is_some()),
            (SLOW_WATCHER, text.slow_watcher.is_some()),
            (LARGE_VALUES, text.large_values.is_some()),
            (LONGEST_VALUE, text.longest_value.is_some()),
            (APPENDS_PER_KEY, text.appends_per_key.is_some()),
        ];
        for (option, given) in given {
            let owner = WORKLOADS
                .iter()
                .find(|owner| owner.own_options.contains(&option));
            if let Some(owner) = owner.filter(|_| given && !text.name.own_options.contains(&option))
            {
                return Err(OptionsError::UnsupportedOption {
                    workload: text.name,
                    option,
                    owner,
                });
            }
        }
        let options = Self {
            name: text.name,
            protocol: text.protocol.unwrap_or(default.protocol),
            target: text.target.unwrap_or(default.target),
            rate: text.rate.unwrap_or(default.rate),
            backoff: text.backoff.unwrap_or(text.rate.is_none()),
            clients: text.clients.unwrap_or(default.clients),
            keys: text.keys.unwrap_or(default.keys),
            op_timeout: text.op_timeout.unwrap_or(default.op_timeout),
            readers: text.readers.unwrap_or(default.readers),
            patience: text.patience.unwrap_or(default.patience),
            relays: text.relays.unwrap_or(default.relays),
            load: text.load.unwrap_or(default.load),
            starts_at: text.starts_at.unwrap_or(default.starts_at),
            cas: text.cas.unwrap_or(default.cas),
            large_values: text.large_values.unwrap_or(default.large_values),
            longest_value: text.longest_value.unwrap_or(default.longest_value),
            quitters: text.quitters.unwrap_or(default.quitters),
            batch: text.batch.unwrap_or(default.batch),
            extra_watchers: text.extra_watchers.unwrap_or(default.extra_watchers),
            slow_watcher: text.slow_watcher.unwrap_or(default.slow_watcher),
            appends_per_key: text.appends_per_key.unwrap_or(default.appends_per_key),
        };
        options.check()?;
        Ok(options)
    }
}

impl From<WorkloadOptions> for OptionsText {
    fn from(options: WorkloadOptions) -> Self {
        let has = |option| options.name.own_options.contains(&option);
        Self {
            name: options.name,
            protocol: Some(options.protocol),
            target: Some(options.target),
            rate: Some(options.rate),
            backoff: options.backoff.then_some(true),
            clients: Some(options.clients),
            keys: Some(options.keys),
            op_timeout: Some(options.op_timeout),
            // Older releases wrote plans without these fields.
            readers: (options.readers > 0).then_some(options.readers),
            patience: (options.readers > 0).then_some(options.patience),
            relays: (options.relays > 0).then_some(options.relays),
            load: (options.load != Load::Steady).then_some(options.load),
            starts_at: (!options.starts_at.is_zero()).then_some(options.starts_at),
            cas: has(CAS).then_some(options.cas),
            large_values: options.large_values.then_some(true),
            longest_value: (options.longest_value != LENGTH_USUAL_MAX)
                .then_some(options.longest_value),
            quitters: (options.quitters > 0).then_some(options.quitters),
            batch: (options.batch > 1).then_some(options.batch),
            extra_watchers: options.extra_watchers.then_some(true),
            slow_watcher: options.slow_watcher.then_some(true),
            appends_per_key: has(APPENDS_PER_KEY).then_some(options.appends_per_key),
        }
    }
}

/// Serializes durations as strings such as `"3s"` or `"250ms"`.
mod optional_duration {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub fn serialize<S: Serializer>(
        value: &Option<Duration>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        match value {
            Some(duration) => serializer.collect_str(&humantime::format_duration(*duration)),
            None => serializer.serialize_none(),
        }
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Duration>, D::Error> {
        let text = String::deserialize(deserializer)?;
        humantime::parse_duration(&text).map(Some).map_err(|error| {
            D::Error::custom(format!(
                "{text:?} is not a valid duration ({error}); use a value such as \"3s\" or \"250ms\""
            ))
        })
    }
}

impl<'de> Deserialize<'de> for &'static Workload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        Workload::find(&name).ok_or_else(|| {
            let names = Workload::names().join("` or `");
            D::Error::custom(format!("unknown variant `{name}`, expected `{names}`"))
        })
    }
}

impl FromStr for &'static Workload {
    type Err = OptionsError;

    fn from_str(text: &str) -> Result<Self, OptionsError> {
        Workload::find(text).ok_or_else(|| OptionsError::Unknown {
            what: "workload",
            found: text.to_owned(),
            known: Workload::names().join(", "),
        })
    }
}

/// Implements `Display` and `FromStr` with the names used in plans.
macro_rules! named {
    ($type:ty, $what:literal, $known:literal, $($variant:ident => $name:literal),+) => {
        impl $type {
            pub const NAMES: &[&str] = &[$($name),+];
            pub const ALL: &[$type] = &[$(Self::$variant),+];
        }

        impl fmt::Display for $type {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.pad(match self { $(Self::$variant => $name),+ })
            }
        }

        impl FromStr for $type {
            type Err = OptionsError;

            fn from_str(text: &str) -> Result<Self, OptionsError> {
                match text {
                    $($name => Ok(Self::$variant),)+
                    _ => Err(OptionsError::Unknown {
                        what: $what,
                        found: text.to_owned(),
                        known: $known.to_owned(),
                    }),
                }
            }
        }
    };
}

named!(
    Protocol, "protocol", "grpc, resp, dynamo, s3, sqs",
    Grpc => "grpc", Resp => "resp", Dynamo => "dynamo", S3 => "s3", Sqs => "sqs"
);
named!(
    Target, "target", "any, leader, each, first-leader",
    Any => "any", Leader => "leader", Each => "each", FirstLeader => "first-leader"
);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::{APPEND, REGISTER};

    fn parse(text: &str) -> Result<WorkloadOptions, String> {
        toml::from_str(text).map_err(|error: toml::de::Error| error.to_string())
    }

    #[test]
    fn omitted_options_use_workload_defaults() {
        assert_eq!(
            parse("name = \"append\"").unwrap(),
            WorkloadOptions::of(&APPEND)
        );
        let options =
            parse("name = \"register\"\nop-timeout = \"250ms\"\ncas = true\ntarget = \"each\"")
                .unwrap();
        assert_eq!(options.op_timeout, Duration::from_millis(250));
        assert!(options.cas);
        assert_eq!(options.target, Target::Each);
        assert_eq!(options.rate, 300.0);
    }

    #[test]
    fn explicit_rate_is_fixed_by_default() {
        for (keys, backoff) in [
            ("", true),
            ("rate = 300.0", false),
            ("rate = 9.0\nbackoff = true", true),
            ("backoff = false", false),
        ] {
            let options = parse(&format!("name = \"register\"\n{keys}")).unwrap();
            assert_eq!(options.backoff, backoff, "{keys}");
            assert_eq!(parse(&toml::to_string(&options).unwrap()).unwrap(), options);
        }
    }

    #[test]
    fn options_round_trip() {
        for name in WORKLOADS {
            let mut options = WorkloadOptions::of(name);
            let text = toml::to_string(&options).unwrap();
            assert!(text.contains("op-timeout = \"1s\""), "{text}");
            assert!(!text.contains("readers"), "{text}");
            assert!(!text.contains("starts-at"), "{text}");
            assert_eq!(parse(&text).unwrap(), options);
            options.readers = 2;
            options.relays = 1;
            options.load = Load::Pauses;
            options.starts_at = Duration::from_secs(7);
            options.quitters = 200;
            options.patience = Duration::from_millis(2_500);
            let text = toml::to_string(&options).unwrap();
            assert_eq!(parse(&text).unwrap(), options);
        }
    }

    #[test]
    fn rejects_invalid_options_by_name() {
        for (text, expected) in [
            ("name = \"ledger\"", "unknown variant `ledger`"),
            ("name = \"register\"\nratio = 3", "unknown field `ratio`"),
            ("name = \"register\"\nrate = 0.0", "rate is 0"),
            ("name = \"register\"\nrate = nan", "rate is NaN"),
            ("name = \"register\"\nrate = 1e-20", "must be 0.001 to 1e9"),
            ("name = \"register\"\nclients = 0", "clients is 0"),
            ("name = \"append\"\nkeys = 0", "keys is 0"),
            (
                "name = \"append\"\nop-timeout = \"soon\"",
                "\"soon\" is not a valid duration",
            ),
            ("name = \"append\"\nop-timeout = \"0s\"", "op-timeout is 0s"),
            ("name = \"append\"\npatience = \"0s\"", "patience is 0s"),
            ("name = \"append\"\nreaders = 101", "readers is 101"),
            ("name = \"append\"\nrelays = 9", "relays is 9"),
            ("name = \"append\"\nquitters = 301", "quitters is 301"),
            (
                "name = \"register\"\nlongest-value = 20971521",
                "longest-value is 20971521",
            ),
            (
                "name = \"append\"\ncas = true",
                "that option belongs to workload register",
            ),
            (
                "name = \"register\"\nappends-per-key = 3",
                "that option belongs to workload append",
            ),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
        assert!("ledger".parse::<&Workload>().is_err());
        assert_eq!("resp".parse::<Protocol>().unwrap(), Protocol::Resp);
    }

    #[test]
    fn rejects_unsupported_operations() {
        let plain = Capabilities {
            registers: true,
            ..Capabilities::NONE
        };
        let mut options = WorkloadOptions::of(&APPEND);
        options.protocol = Protocol::Grpc;
        let error = options.check_against(plain).unwrap_err().to_string();
        assert!(error.contains("append cannot run over grpc"), "{error}");
        assert!(
            error.contains("does not support list operations"),
            "{error}"
        );

        let mut options = WorkloadOptions::of(&REGISTER);
        assert!(options.check_against(plain).is_ok());
        options.cas = true;
        assert!(options.check_against(plain).is_err());
        options.cas = false;
        let none = Capabilities {
            registers: false,
            ..plain
        };
        let error = options.check_against(none).unwrap_err().to_string();
        assert!(
            error.contains("does not support read or write operations"),
            "{error}"
        );
        assert!(error.contains("choose another workload"), "{error}");
    }
}
