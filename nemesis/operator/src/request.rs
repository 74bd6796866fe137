//! The plan fields of steps, in addition to the fields that all faults have.

use std::fmt;

use keyquake_nemesis::{FaultKind, PlannedFault, Seconds, Target};
use keyquake_rollout::{Call, EpochChoice, FlagChange, MemberChange, Mistake, Send, Tamper};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use toml::Table;

/// The changes that a `roll` step (a rolling restart) makes to a node. Anything that is not set stays unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roll {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// Changes to the node's encryption flags.
    #[serde(flatten)]
    pub flags: FlagChange,
    /// Modifications to the node's files, applied in this order while it is down.
    #[serde(default, rename = "tamper", skip_serializing_if = "Vec::is_empty")]
    pub tampers: Vec<Tamper>,
}

/// A call to the store's encryption admin API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallRequest {
    pub call: Call,
    /// Whether to send a new request or resend an earlier one, and how many times to send it.
    #[serde(default, skip_serializing_if = "is_once")]
    pub send: Send,
    /// How long the client waits for the response. `None` uses the operator's default timeout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Seconds>,
    /// The epoch to send instead of the node's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<EpochChoice>,
    /// A deliberate error to put in the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mistake: Option<Mistake>,
}

/// The options of a `save` step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Save {
    /// Whether nodes are copied without stopping them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub live: bool,
}

/// A membership change, with the flags and release of a joining node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub change: MemberChange,
    /// The flags and release of the joining node.
    #[serde(flatten)]
    pub roll: Roll,
}

fn is_once(send: &Send) -> bool {
    *send == Send::Once
}

/// Returns the schedule entry for a step that starts at `at` milliseconds and has the fields in `details`.
pub fn planned(
    at: u64,
    kind: &'static FaultKind,
    target: Target,
    details: &impl Serialize,
) -> PlannedFault {
    PlannedFault {
        // The fields are only names, numbers and lists of names, so serialization cannot fail.
        details: Table::try_from(details).unwrap_or_default(),
        ..PlannedFault::held(at, 0, kind, target)
    }
}

/// Parses the fields of a step.
pub(crate) fn read<T: DeserializeOwned>(details: &Table) -> Result<T, String> {
    let read = details.clone().try_into();
    read.map_err(|error| error.message().to_owned())
}

impl Roll {
    pub(crate) fn describe(details: &Table) -> Result<String, String> {
        let roll: Roll = read(details)?;
        if roll == Roll::default() {
            Err(
                "`roll` changes nothing; set `release`, `encryption` (\"on\" or \"off\"), another flag, or `tamper`"
                    .to_owned(),
            )
        } else {
            Ok(roll.to_string())
        }
    }
}

impl CallRequest {
    /// Returns a new request that is sent once, with the default timeout.
    pub const fn once(call: Call) -> Self {
        Self {
            call,
            send: Send::Once,
            deadline: None,
            epoch: None,
            mistake: None,
        }
    }

    pub(crate) fn describe(details: &Table) -> Result<String, String> {
        require(details, "call", "`admin`", &Call::ALL.map(Call::as_str))?;
        let request: CallRequest = read(details)?;
        let call = request.call;
        // Concurrent retirement requests might retire different keys, but the history can record only one key per step.
        if call.retires() && request.send == Send::Concurrent {
            return Err(format!(
                "`{call}` cannot be sent concurrently; use `send = \"twice\"`"
            ));
        }
        if request.epoch.is_some()
            && (matches!(call, Call::Bootstrap | Call::Resync) || call.is_lifecycle())
        {
            return Err(format!(
                "`{call}` does not take `epoch`, because this call does not send a node's epoch"
            ));
        }
        if let Some(mistake) = request.mistake
            && (!mistake.fits(call) || request.send.is_earlier())
        {
            let mut fitting = Call::ALL.to_vec();
            fitting.retain(|call| mistake.fits(*call));
            let fitting: Vec<_> = fitting.into_iter().map(Call::as_str).collect();
            return Err(format!(
                "`mistake = \"{mistake}\"` cannot be used with `{request}`; it requires a new (not resent) request for \
                 one of these calls: {}",
                fitting.join(", ")
            ));
        }
        if request
            .deadline
            .is_some_and(|deadline| deadline.0.is_zero())
        {
            return Err(format!(
                "the `deadline` of `{call}` must be greater than zero"
            ));
        }
        Ok(request.to_string())
    }
}

impl Save {
    pub(crate) fn describe(details: &Table) -> Result<String, String> {
        let save: Save = read(details)?;
        Ok(if save.live { "live" } else { "" }.to_owned())
    }
}

impl Member {
    pub(crate) fn describe(details: &Table) -> Result<String, String> {
        let names = MemberChange::ALL.map(MemberChange::as_str);
        require(details, "change", "`member`", &names)?;
        let Member { change, roll } = read(details)?;
        if !change.adds() && roll != Roll::default() {
            return Err(format!(
                "`{change}` does not start a node, so it does not take a release or flags"
            ));
        }
        let roll = roll.to_string();
        Ok(format!("{change} {roll}").trim_end().to_owned())
    }
}

/// Rejects a step that is missing its required field, such as `call` or `change`.
fn require(details: &Table, field: &str, step: &str, known: &[&str]) -> Result<(), String> {
    if details.contains_key(field) {
        Ok(())
    } else {
        Err(format!(
            "missing field `{field}`: {step} needs one of {}",
            known.join(", ")
        ))
    }
}

impl fmt::Display for Roll {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let release = self.release.as_ref().map(|to| format!("to {to}"));
        let flags = Some(self.flags.to_string()).filter(|flags| !flags.is_empty());
        let tampers = self.tampers.iter().map(Tamper::to_string);
        let parts: Vec<_> = release.into_iter().chain(flags).chain(tampers).collect();
        f.write_str(&parts.join(", "))
    }
}

impl fmt::Display for CallRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.call)?;
        if self.send != Send::Once {
            write!(f, " {}", self.send)?;
        }
        if let Some(epoch) = self.epoch {
            write!(f, " {epoch}")?;
        }
        if let Some(mistake) = self.mistake {
            write!(f, " with {mistake}")?;
        }
        match self.deadline {
            Some(deadline) => write!(f, " within {}", humantime::format_duration(deadline.0)),
            None => Ok(()),
        }
    }
}
