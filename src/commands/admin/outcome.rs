//! Prints the result of an admin call as text or JSON, and selects the exit code.

use anyhow::anyhow;
use keyquake_systems::elastickv::encryption::{AdminError, ComposeError, KeyError};
use serde_json::{Value, json};

use crate::exit::{Done, Failure, input};

/// The reason why a call was not accepted.
pub enum CallFailure {
    /// The store rejected the call or did not respond.
    Store(AdminError),
    /// keyquake refused to send the call.
    Local {
        name: &'static str,
        text: String,
    },
    Failure(Failure),
}

impl From<AdminError> for CallFailure {
    fn from(error: AdminError) -> Self {
        CallFailure::Store(error)
    }
}

impl From<KeyError> for CallFailure {
    fn from(error: KeyError) -> Self {
        CallFailure::Failure(match error {
            KeyError::Random(_) => Failure::Suite(error.into()),
            _ => Failure::Input(error.into()),
        })
    }
}

impl From<ComposeError> for CallFailure {
    fn from(error: ComposeError) -> Self {
        match error {
            ComposeError::NoResponse(admin_error) => admin_error.into(),
            ComposeError::Refused { name, text } => CallFailure::Local { name, text },
            ComposeError::Keys(error) => error.into(),
            ComposeError::EpochUnknown { key, .. } => CallFailure::Failure(input(anyhow!(
                "the leader does not report its epoch for key {key}; read local_epoch from its sidecar file and pass \
                 it with --proposer-epoch"
            ))),
        }
    }
}

/// The result of an accepted call, as a line of text and as JSON fields.
pub struct Accepted {
    pub line: String,
    pub fields: Value,
}

pub fn print_outcome(
    outcome: Result<Accepted, CallFailure>,
    as_json: bool,
) -> Result<Done, Failure> {
    let (line, value, done) = match outcome {
        Ok(Accepted { line, mut fields }) => {
            fields["outcome"] = json!("accepted");
            (line, fields, Done::Fine)
        }
        Err(CallFailure::Failure(failure)) => return Err(failure),
        Err(CallFailure::Local { name, text }) => (
            format!("refused ({name}): {text}; nothing was sent"),
            json!({"outcome": "refused", "refusal": name, "text": text, "sent": false}),
            Done::Refused,
        ),
        Err(CallFailure::Store(error)) => {
            let name = error.refusal().map(|refusal| refusal.name());
            let done = match &error {
                AdminError::Refused { .. } | AdminError::InvalidArgument { .. } => Done::Refused,
                _ => Done::Failed,
            };
            let value = json!({"outcome": error.outcome(), "refusal": name,
                "text": error.to_string(), "sent": true});
            (error.to_string(), value, done)
        }
    };
    if as_json {
        println!("{}", serde_json::to_string_pretty(&value)?);
    } else if matches!(done, Done::Fine) {
        println!("{line}");
    } else {
        eprintln!("keyquake: {line}");
    }
    Ok(done)
}
