//! Parses the plan fields of the network faults.

use std::time::Duration;

use keyquake_cluster::{Affected, Impairment};
use serde::{Deserialize, Deserializer, de};
use toml::{Table, Value};

use super::NETWORK_DEGRADED;
use crate::kind::Field;
use crate::planned::PlannedFault;
use crate::seconds::Seconds;
use crate::target::Target;

/// The minimum delay. A shorter one is indistinguishable from the latency of a busy host.
const DELAY_MIN: Duration = Duration::from_millis(5);
/// The minimum and maximum time for which a flapping link stays in one state.
const FLAP: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(2)];
/// The minimum and maximum bandwidth, in bits per second, that probes can measure alongside the nodes' own traffic.
const BANDWIDTH: [u64; 2] = [64_000, 20_000_000];
const UNITS: [(&str, u64); 2] = [("kbit", 1_000), ("Mbit", 1_000_000)];

const FLAPS: Field = Field::of::<Seconds>("flap");
const WAY: Field = Field::of::<Way>("way");
const WITH: Field = Field::of::<With>("with");
const PORT: Field = Field::of::<String>("port");
const CONNECTIONS: Field = Field::of::<Age>("connections");
const ANSWERS_TO: Field = Field::of::<String>("answers-to");
/// The default port for `answers-to`.
const GRPC: &str = "grpc";

pub(super) const HOLD: &[Field] = &[FLAPS, WAY, WITH, PORT, CONNECTIONS, ANSWERS_TO];
pub(super) const DEGRADED: &[Field] = &[
    Field::of::<Seconds>("delay"),
    Field::of::<Seconds>("jitter"),
    Field::of::<Percent>("loss"),
    Field::of::<Percent>("duplicate"),
    Field::of::<Percent>("reorder"),
    Field::of::<Percent>("corrupt"),
    Field::of::<Percent>("reset"),
    Field::of::<Bandwidth>("bandwidth"),
    FLAPS,
    WAY,
    WITH,
    PORT,
    CONNECTIONS,
    ANSWERS_TO,
];

/// The impairment and the packets that it applies to.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Settings {
    /// The impairment. Its port number is not set yet, because that depends on the store.
    pub(super) impairment: Impairment,
    pub(super) way: Option<Way>,
    pub(super) with: With,
    /// The name of the affected port, such as `grpc`, if the fault is limited to one port.
    pub(super) port: Option<String>,
    /// The gRPC method, if the fault only affects responses to that method.
    pub(super) answers_to: Option<String>,
}

/// The direction of packets, from the point of view of the target nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Way {
    Out,
    In,
}

/// The peers at the other end of the affected links.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum With {
    #[default]
    Nodes,
    Clients,
    All,
}

/// Selects the affected connections by whether they were opened before or during the fault.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Age {
    New,
    Established,
}

/// A percentage such as `"5%"`, stored as a fraction.
#[derive(Clone, Copy)]
struct Percent(f64);

/// A bandwidth such as `"1Mbit"`, stored in bits per second.
#[derive(Clone, Copy)]
struct Bandwidth(u64);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Written {
    delay: Option<Seconds>,
    jitter: Option<Seconds>,
    loss: Option<Percent>,
    duplicate: Option<Percent>,
    reorder: Option<Percent>,
    corrupt: Option<Percent>,
    reset: Option<Percent>,
    bandwidth: Option<Bandwidth>,
    flap: Option<Seconds>,
    way: Option<Way>,
    with: With,
    port: Option<String>,
    connections: Option<Age>,
    answers_to: Option<String>,
}

impl Settings {
    /// Parses the fields of `network-hold` (if `hold` is set) or `network-degraded`.
    pub(super) fn of(details: &Table, hold: bool) -> Result<Settings, String> {
        let written: Written = details.clone().try_into().map_err(|e| e.to_string())?;
        let time = |time: Option<Seconds>| time.map(|Seconds(time)| time);
        let share = |percent: Option<Percent>| percent.map_or(0.0, |Percent(share)| share);
        let impairment = Impairment {
            delay: time(written.delay).unwrap_or_default(),
            jitter: time(written.jitter).unwrap_or_default(),
            loss: share(written.loss),
            duplicate: share(written.duplicate),
            reorder: share(written.reorder),
            corrupt: share(written.corrupt),
            reset: share(written.reset),
            bandwidth: written.bandwidth.map(|Bandwidth(bits)| bits),
            hold,
            ..Impairment::default()
        };
        if impairment == Impairment::default() {
            let effects: Vec<_> = DEGRADED
                .iter()
                .take_while(|field| field.name != FLAPS.name)
                .map(|field| field.name)
                .collect();
            return Err(format!(
                "`network-degraded` needs at least one of `{}`",
                effects.join("`, `")
            ));
        }
        if written.delay.is_some() && impairment.delay < DELAY_MIN {
            let least = humantime::format_duration(DELAY_MIN);
            return Err(format!("`delay` must be at least {least}"));
        }
        if impairment.jitter > impairment.delay {
            return Err("`jitter` must not be greater than `delay`".to_owned());
        }
        if impairment.reorder > 0.5 {
            return Err("`reorder` must not be more than 50%".to_owned());
        }
        if let Some(method) = &written.answers_to {
            check_response_fields(method, details)?;
        }
        let flap = time(written.flap);
        if flap.is_some_and(|flap| flap < FLAP[0] || flap > FLAP[1]) {
            let [least, most] = FLAP.map(humantime::format_duration);
            return Err(format!("`flap` must be from {least} to {most}"));
        }
        let affected = match written.connections {
            None => Affected::All,
            Some(Age::New) => Affected::New,
            Some(Age::Established) => Affected::Established,
        };
        Ok(Settings {
            impairment: Impairment {
                flap,
                affected,
                ..impairment
            },
            way: written.way,
            with: written.with,
            port: written.port,
            answers_to: written.answers_to,
        })
    }
}

/// Rejects fields that cannot be applied to individual responses.
fn check_response_fields(method: &str, details: &Table) -> Result<(), String> {
    let fits = ["delay", "loss", WAY.name, PORT.name, ANSWERS_TO.name];
    if !method.starts_with('/') {
        return Err(format!(
            "`answers-to` must be the full path of a gRPC method, such as \"/package.Service/{method}\""
        ));
    }
    match details.keys().find(|name| !fits.contains(&name.as_str())) {
        Some(other) => Err(format!(
            "`answers-to` can be combined with `delay`, `loss`, `way` and `port`, but not with `{other}`"
        )),
        None => Ok(()),
    }
}

/// If the fault withholds individual responses, returns the name of the port that it applies to.
pub fn proxied_port(planned: &PlannedFault) -> Option<&str> {
    let port = planned.details.get(PORT.name).and_then(Value::as_str);
    let affects_responses = planned.details.contains_key(ANSWERS_TO.name);
    affects_responses.then_some(port.unwrap_or(GRPC))
}

/// Formats the fields in the order in which the kind declares them: `delay 50ms, loss 5%`.
pub(super) fn describe(details: &Table, fields: &[Field], hold: bool) -> Result<String, String> {
    Settings::of(details, hold)?;
    let description = |field: &Field| {
        let value = details.get(field.name).and_then(Value::as_str)?;
        Some(format!("{} {value}", field.name))
    };
    let parts: Vec<_> = fields.iter().filter_map(description).collect();
    Ok(parts.join(", "))
}

/// Rejects `way` and `with` if the target is a list of links or groups, because such a target already determines the
/// affected links.
pub(super) fn check_target(details: &Table, target: &Target) -> Result<(), String> {
    let of_nodes = [WAY.name, WITH.name].into_iter();
    let mut given = of_nodes.filter(|name| details.contains_key(*name));
    match (target, given.next()) {
        (Target::Groups(_) | Target::Cuts(_), Some(name)) => Err(format!(
            "`{name}` requires nodes as the `target` (\"leader\", \"n2\", \"all\"), not `{target}`"
        )),
        _ => Ok(()),
    }
}

/// Checks whether a fault affects links to clients.
pub fn hits_clients(planned: &PlannedFault) -> bool {
    let with = planned.details.get(WITH.name);
    planned.kind.needs_switch && with.is_some_and(|with| with.as_str() != Some("nodes"))
}

impl<'de> Deserialize<'de> for Percent {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let number = text.strip_suffix('%').map(str::trim).map(str::parse::<f64>);
        match number {
            Some(Ok(percent)) if (1.0..=100.0).contains(&percent) => Ok(Self(percent / 100.0)),
            _ => Err(de::Error::custom(format!(
                "invalid percentage `{text}`; write a value from \"1%\" to \"100%\""
            ))),
        }
    }
}

impl<'de> Deserialize<'de> for Bandwidth {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let read = |(unit, bits): (&str, u64)| {
            let number = text.strip_suffix(unit)?.trim().parse::<f64>().ok()?;
            Some((number * bits as f64) as u64)
        };
        let [least, most] = BANDWIDTH;
        match UNITS.into_iter().find_map(read) {
            Some(bits) if (least..=most).contains(&bits) => Ok(Self(bits)),
            _ => Err(de::Error::custom(format!(
                "invalid bandwidth `{text}`; write a value from \"64kbit\" to \"20Mbit\" (per second)"
            ))),
        }
    }
}

/// Returns whether a fault drops some packets between nodes, and leaves it to TCP to retransmit them.
pub fn is_lossy(planned: &PlannedFault) -> bool {
    *planned.kind == NETWORK_DEGRADED
        && Settings::of(&planned.details, false).is_ok_and(|settings| {
            let link = &settings.impairment;
            (link.loss > 0.0 || link.corrupt > 0.0 || link.bandwidth.is_some())
                && settings.with != With::Clients
                && settings.answers_to.is_none()
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Settings, String> {
        let details: Table = toml::from_str(text).unwrap();
        let known = |field: &&Field| details.contains_key(field.name);
        for field in DEGRADED.iter().filter(known) {
            field.check(&details[field.name])?;
        }
        Settings::of(&details, false)
    }

    #[test]
    fn parses_and_describes_fields() {
        let text =
            "bandwidth = \"1.5Mbit\"\nloss = \"5%\"\ndelay = \"50ms\"\nconnections = \"new\"";
        let expected = Settings {
            impairment: Impairment {
                delay: Duration::from_millis(50),
                loss: 0.05,
                bandwidth: Some(1_500_000),
                affected: Affected::New,
                ..Impairment::default()
            },
            ..Settings::default()
        };
        assert_eq!(read(text), Ok(expected));
        let described = describe(&toml::from_str(text).unwrap(), DEGRADED, false);
        let expected_text = "delay 50ms, loss 5%, bandwidth 1.5Mbit, connections new";
        assert_eq!(described.as_deref(), Ok(expected_text));
    }

    #[test]
    fn only_faults_that_cause_retransmissions_between_nodes_are_lossy() {
        for (text, expected) in [
            ("loss = '5%'", true),
            ("corrupt = '2%'", true),
            ("bandwidth = '128kbit'\nwith = 'all'", true),
            ("delay = '500ms'", false),
            ("reset = '1%'", false),
            ("loss = '5%'\nwith = 'clients'", false),
            ("loss = '100%'\nanswers-to = '/a.Service/Method'", false),
        ] {
            read(text).unwrap();
            let planned = PlannedFault {
                details: toml::from_str(text).unwrap(),
                ..PlannedFault::held(0, 1_000, &NETWORK_DEGRADED, Target::Leader)
            };
            assert_eq!(is_lossy(&planned), expected, "{text}");
        }
    }

    #[test]
    fn rejects_invalid_fields() {
        for (text, reason) in [
            ("", "needs at least one of `delay`, `jitter`, `loss`"),
            ("with = \"all\"", "needs at least one of"),
            ("loss = \"0.1%\"", "invalid percentage"),
            ("loss = \"5\"", "invalid percentage"),
            ("bandwidth = \"1Gbit\"", "invalid bandwidth"),
            ("bandwidth = \"1\"", "invalid bandwidth"),
            ("delay = \"1ms\"", "`delay` must be at least 5ms"),
            (
                "delay = \"5ms\"\njitter = \"6ms\"",
                "`jitter` must not be greater",
            ),
            ("reorder = \"60%\"", "more than 50%"),
            (
                "loss = \"9%\"\nflap = \"9s\"",
                "`flap` must be from 50ms to 2s",
            ),
            ("loss = \"9%\"\nway = \"up\"", "unknown variant `up`"),
            (
                "loss = \"9%\"\nanswers-to = \"Put\"",
                "/package.Service/Put",
            ),
            (
                "corrupt = \"9%\"\nanswers-to = \"/a/b\"",
                "not with `corrupt`",
            ),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
