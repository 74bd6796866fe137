//! Parses and serializes a schedule entry: its common fields and those of its kind. Parsing needs a [`Catalogue`],
//! which defines the kinds.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use keyquake_record::StoreProgress;
use serde::de::{DeserializeSeed, Error as _, MapAccess, SeqAccess, Visitor};
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use toml::{Table, Value};

use super::trigger::WrittenTrigger;
use crate::catalogue::Catalogue;
use crate::faults::FAULTS;
use crate::kind::{FaultKind, Isolation};
use crate::planned::PlannedFault;
use crate::seconds::Seconds;
use crate::target::Target;
use crate::trigger::{Trigger, When};
use crate::until::Until;

/// The fields that all kinds share.
const FIELDS: [&str; 9] = [
    "at", "when", "after", "within", "for", "until", "fault", "target", "progress",
];

impl<'de> DeserializeSeed<'de> for &Catalogue {
    type Value = Vec<PlannedFault>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_seq(Entries(self))
    }
}

struct Entries<'a>(&'a Catalogue);

impl<'de> Visitor<'de> for Entries<'_> {
    type Value = Vec<PlannedFault>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of faults")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut schedule = Vec::new();
        while let Some(entry) = entries.next_element_seed(OneEntry(self.0, &schedule))? {
            schedule.push(entry);
        }
        Ok(schedule)
    }
}

/// A deserializer for one schedule entry. It holds the earlier entries, because a trigger may refer to one of them.
struct OneEntry<'a>(&'a Catalogue, &'a [PlannedFault]);

impl<'de> DeserializeSeed<'de> for OneEntry<'_> {
    type Value = PlannedFault;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for OneEntry<'_> {
    type Value = PlannedFault;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a fault")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let Self(catalogue, earlier) = self;
        let mut entry = Entry::default();
        while let Some(key) = map.next_key_seed(read(|key: String| known(catalogue, key)))? {
            match key.as_str() {
                "at" => entry.at = Some(map.next_value::<Seconds>()?.0),
                "after" => entry.after = Some(map.next_value::<Seconds>()?.0),
                "within" => entry.within = Some(map.next_value::<Seconds>()?.0),
                "for" => entry.hold = Some(map.next_value::<Seconds>()?.0),
                "until" => entry.until = Some(map.next_value()?),
                "target" => entry.target = Some(map.next_value()?),
                "progress" => entry.progress = map.next_value()?,
                "when" => {
                    let trigger = read(|written: WrittenTrigger| written.read(catalogue, earlier));
                    entry.when = Some(map.next_value_seed(trigger)?);
                }
                "fault" => {
                    let kind =
                        |kind_name: String| catalogue.find(&kind_name).map_err(|e| e.to_string());
                    entry.kind = Some(map.next_value_seed(read(kind))?);
                }
                name => {
                    let checked = |value: Value| match catalogue.field(name) {
                        Some(field) => field.check(&value).map(|()| value),
                        None => Ok(value),
                    };
                    let value = map.next_value_seed(read(checked))?;
                    entry.details.insert(key, value);
                }
            }
        }
        entry.planned().map_err(A::Error::custom)
    }
}

fn known(catalogue: &Catalogue, key: String) -> Result<String, String> {
    if FIELDS.contains(&key.as_str()) || catalogue.field(&key).is_some() {
        return Ok(key);
    }
    let own = catalogue.all().flat_map(|kind| kind.fields);
    let mut names = FIELDS.to_vec();
    for field in own {
        if !names.contains(&field.name) {
            names.push(field.name);
        }
    }
    let names = names.join("`, `");
    Err(format!("unknown field `{key}`, expected one of `{names}`"))
}

/// Returns a serde seed that parses a value and converts it, so that both parse errors and conversion errors report the
/// value's line.
fn read<T, U, F: FnOnce(T) -> Result<U, String>>(make: F) -> Read<T, F> {
    Read(make, PhantomData)
}

struct Read<T, F>(F, PhantomData<T>);

impl<'de, T, U, F> DeserializeSeed<'de> for Read<T, F>
where
    T: Deserialize<'de>,
    F: FnOnce(T) -> Result<U, String>,
{
    type Value = U;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<U, D::Error> {
        (self.0)(T::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

/// The fields of an entry that have been parsed so far.
#[derive(Default)]
struct Entry {
    at: Option<Duration>,
    when: Option<Trigger>,
    after: Option<Duration>,
    within: Option<Duration>,
    hold: Option<Duration>,
    until: Option<Until>,
    kind: Option<&'static FaultKind>,
    target: Option<Target>,
    details: Table,
    progress: StoreProgress,
}

impl Entry {
    fn planned(self) -> Result<PlannedFault, String> {
        let kind = self.kind.ok_or("missing field `fault`")?;
        let hold = hold(kind, self.hold)?;
        let (at, when) = self.start_time(kind)?;
        let is_own = |name: &&String| kind.fields.iter().any(|field| field.name == **name);
        if let Some(stranger) = self.details.keys().find(|name| !is_own(name)) {
            return Err(format!("`{kind}` does not take `{stranger}`"));
        }
        (kind.describe)(&self.details)?;
        let target = match self.target {
            Some(target) => target,
            None if kind.targets.defaults_to_leader => Target::Leader,
            None => {
                return Err(format!(
                    "missing field `target`: the nodes that `{kind}` applies to"
                ));
            }
        };
        kind.check_target(&target)?;
        (kind.check_details)(&self.details, &target)?;
        if let Some(until) = self.until {
            check_until(until, kind, &target)?;
        }
        Ok(PlannedFault {
            at,
            when,
            hold,
            until: self.until,
            kind,
            target,
            details: self.details,
            progress: self.progress,
        })
    }

    /// Returns when the fault starts, and the trigger to which that time is relative.
    fn start_time(&self, kind: &FaultKind) -> Result<(Duration, Option<When>), String> {
        let within = self.within;
        match (self.at, &self.when, self.after) {
            (Some(_), Some(_), _) => Err(format!("`{kind}` takes either `at` or `when`, not both")),
            (_, None, Some(_)) => Err(format!(
                "`after` of `{kind}` is a delay after a trigger, so it requires `when`"
            )),
            (_, None, _) if within.is_some() => Err(format!(
                "`within` of `{kind}` is the timeout of a trigger, so it requires `when`"
            )),
            (Some(at), None, None) => Ok((at, None)),
            (None, None, None) => Err(format!(
                "missing field `at`: `{kind}` needs a start time, or a trigger in `when`"
            )),
            (None, Some(Trigger::During(call)), _) if within.is_some() => Err(format!(
                "`during` waits until `{call}` returns, so it does not take `within`"
            )),
            (None, Some(Trigger::Sent(call)), _) if within.is_some() => Err(format!(
                "`sent` waits until `{call}` is sent, so it does not take `within`"
            )),
            (None, Some(Trigger::Applying(_)), after)
                if within.is_some() || after.is_some_and(|after| !after.is_zero()) =>
            {
                Err("`applying` takes neither `after` nor `within`".to_owned())
            }
            (None, Some(Trigger::File { .. }), Some(after)) if !after.is_zero() => Err(format!(
                "`{kind}` starts while the process is blocked in the `file` operation, so it does not take `after`"
            )),
            (None, Some(_), _) if within.is_some_and(|within| within.is_zero()) => {
                Err(format!("`within` of `{kind}` must be greater than zero"))
            }
            (None, Some(trigger), after) => {
                let trigger = trigger.clone();
                let when = When { trigger, within };
                Ok((after.unwrap_or_default(), Some(when)))
            }
        }
    }
}

fn hold(kind: &FaultKind, hold: Option<Duration>) -> Result<Duration, String> {
    match (hold, kind.step) {
        (None, true) => Ok(Duration::ZERO),
        (Some(_), true) => Err(format!(
            "`{kind}` is a step and is never healed, so it does not take `for`"
        )),
        (None, false) => Err(format!("missing field `for`: how long `{kind}` lasts")),
        (Some(hold), false) if hold.is_zero() => {
            Err(format!("`for` of `{kind}` must be greater than zero"))
        }
        (Some(hold), false) => Ok(hold),
    }
}

/// Checks that the `until` condition can be met by a fault with this kind and target.
fn check_until(until: Until, kind: &FaultKind, target: &Target) -> Result<(), String> {
    let isolates = |kind: &&FaultKind| kind.isolates == Some(Isolation::Sudden);
    if !isolates(&kind) {
        let all: Vec<_> = FAULTS
            .into_iter()
            .filter(isolates)
            .map(|kind| kind.name)
            .collect();
        return Err(format!(
            "`until = \"{until}\"` only applies to faults that isolate a node ({}), not to `{kind}`",
            all.join(", ")
        ));
    }
    match target {
        Target::Follower => Ok(()),
        Target::Nodes(nodes) if nodes.len() == 1 => Ok(()),
        _ => Err(format!(
            "`until = \"{until}\"` needs one isolated node and a leader among the other nodes, so the target must be \
             \"follower\" or one node (\"n2\"), not `{target}`"
        )),
    }
}

impl Serialize for PlannedFault {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut entry = serializer.serialize_struct("PlannedFault", FIELDS.len())?;
        let at = Seconds(self.at);
        match &self.when {
            None => entry.serialize_field("at", &at)?,
            Some(when) => {
                entry.serialize_field("when", &WrittenTrigger::from(&when.trigger))?;
                entry.serialize_field("after", &at)?;
                if let Some(within) = when.within {
                    entry.serialize_field("within", &Seconds(within))?;
                }
            }
        }
        if !self.hold.is_zero() {
            entry.serialize_field("for", &Seconds(self.hold))?;
        }
        if let Some(until) = &self.until {
            entry.serialize_field("until", until)?;
        }
        entry.serialize_field("fault", self.kind.name)?;
        if !self.kind.targets.defaults_to_leader || self.target != Target::Leader {
            entry.serialize_field("target", &self.target)?;
        }
        for field in self.kind.fields {
            if let Some(value) = self.details.get(field.name) {
                entry.serialize_field(field.name, value)?;
            }
        }
        if !self.progress.is_unknown() {
            entry.serialize_field("progress", &self.progress)?;
        }
        entry.end()
    }
}
