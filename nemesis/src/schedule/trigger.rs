//! Parses and serializes a trigger, which a plan selects with exactly one of several fields.

use keyquake_cluster::{StepPattern, node_name};
use serde::{Deserialize, Serialize};

use crate::catalogue::{CallKind, Catalogue};
use crate::planned::PlannedFault;
use crate::target::position;
use crate::trigger::Trigger;

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WrittenTrigger {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    during: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sent: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    between: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    applying: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    operations: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    log: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    answer: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    file: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    event: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    before: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    number: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    node: Option<String>,
}

impl WrittenTrigger {
    /// Converts the fields into a trigger, resolving calls and queries in the catalogue. The catalogue does not
    /// know the tasks of a store, so `during` and `sent` may also name the task of an `earlier` entry.
    pub(super) fn read(
        self,
        catalogue: &Catalogue,
        earlier: &[PlannedFault],
    ) -> Result<Trigger, String> {
        let node = self.node.as_deref().map(position).transpose()?;
        let call_or_task = |name: String| {
            let is_sent = |entry: &PlannedFault| entry.call() == Some(name.as_str());
            if !earlier.iter().rev().any(is_sent) {
                call(catalogue, &name).map_err(|error| {
                    format!("{error}, or the `name` of the preceding `task` step, or `rotate-key` if that step has a single target")
                })?;
            }
            Ok(name)
        };
        let during = self
            .during
            .map(|name| call_or_task(name).map(Trigger::During));
        let sent = self.sent.map(|name| call_or_task(name).map(Trigger::Sent));
        let between = self.between.map(|name| {
            let (call, question) = key_change(catalogue, "between", &name)?;
            Ok(Trigger::Between { call, question })
        });
        let applying = self.applying.map(|name| {
            // A step whose call has the name of its kind reports the effect itself.
            let is_own_call =
                |entry: &&PlannedFault| entry.kind.name == name && entry.call().is_some();
            if let Some(step) = earlier.iter().rfind(is_own_call) {
                return Ok(Trigger::Applying(step.kind.name));
            }
            key_change(catalogue, "applying", &name).map(|(call, _)| Trigger::Applying(call))
        });
        let operations = self.operations.map(|count| match count {
            0 => Err("`operations` must be at least 1".to_owned()),
            count => Ok(Trigger::Operations(count)),
        });
        let log = self.log.map(|text| {
            if text.is_empty() {
                Err("`log` must not be empty, because it would match every log line".to_owned())
            } else {
                Ok(Trigger::Log { text, node })
            }
        });
        let response_trigger = self.answer.map(|name| {
            let query = question(catalogue, &name)?;
            Ok(Trigger::Answer {
                question: query,
                node,
            })
        });
        let has_step = self.event.is_some() || self.before.is_some() || self.number.is_some();
        if has_step && self.file.is_none() {
            return Err("`event`, `before` and `number` in `when` require `file`".to_owned());
        }
        let file = self.file.map(|file| {
            let step = step(
                file,
                self.event.as_deref(),
                self.before.as_deref(),
                self.number,
            )?;
            Ok(Trigger::File { step, node })
        });
        let triggers = [
            during,
            sent,
            between,
            applying,
            operations,
            log,
            response_trigger,
            file,
        ];
        let mut found = triggers.into_iter().flatten();
        let (Some(trigger), None) = (found.next(), found.next()) else {
            return Err(
                "`when` needs exactly one of `during`, `sent`, `between` or `applying` (a call), `operations` (a \
                 number), `log` (a text), `answer` (a query) or `file` (a path suffix)"
                    .to_owned(),
            );
        };
        let trigger = trigger?;
        match (self.node, trigger.node()) {
            (Some(_), None) => {
                Err("`node` in `when` only applies to `log`, `answer` and `file`".to_owned())
            }
            _ => Ok(trigger),
        }
    }
}

fn step(
    file: String,
    event: Option<&str>,
    before: Option<&str>,
    number: Option<u32>,
) -> Result<StepPattern, String> {
    if file.is_empty() {
        return Err("`file` must be a path suffix, or `*` for any file".to_owned());
    }
    let before_dir_sync = match before {
        None => false,
        Some("folder-sync") => true,
        Some(other) => return Err(format!("`before` must be `folder-sync`, not `{other}`")),
    };
    let number = number.unwrap_or(1);
    if number == 0 {
        return Err("`number` must be at least 1".to_owned());
    }
    Ok(StepPattern {
        file,
        event: event.map(str::parse).transpose()?,
        before_folder_sync: before_dir_sync,
        number,
    })
}

fn call(catalogue: &Catalogue, name: &str) -> Result<&'static CallKind, String> {
    let found = catalogue.calls.iter().find(|call| call.name == name);
    found.ok_or_else(|| {
        let names: Vec<_> = catalogue.calls.iter().map(|call| call.name).collect();
        format!(
            "unknown call `{name}`; expected one of {}",
            names.join(", ")
        )
    })
}

/// Returns a call that changes the keys, and the query that shows the change.
fn key_change(
    catalogue: &Catalogue,
    field: &str,
    call_name: &str,
) -> Result<(&'static str, &'static str), String> {
    let CallKind { name, shown_by } = *call(catalogue, call_name)?;
    let query = shown_by.ok_or_else(|| {
        format!("`{field}` cannot be used with `{call_name}`, because this call does not change the keys that members \
            report")
    })?;
    Ok((name, query))
}

fn question(catalogue: &Catalogue, name: &str) -> Result<&'static str, String> {
    let found = catalogue.queries.iter().find(|known| **known == name);
    found.copied().ok_or_else(|| {
        let known = catalogue.queries.join("`, `");
        format!("unknown variant `{name}`, expected one of `{known}`")
    })
}

impl From<&Trigger> for WrittenTrigger {
    fn from(trigger: &Trigger) -> Self {
        let written = WrittenTrigger {
            node: trigger.node().map(node_name),
            ..WrittenTrigger::default()
        };
        match trigger {
            Trigger::During(call) => WrittenTrigger {
                during: Some(call.clone()),
                ..written
            },
            Trigger::Sent(call) => WrittenTrigger {
                sent: Some(call.clone()),
                ..written
            },
            Trigger::Between { call, .. } => WrittenTrigger {
                between: Some((*call).to_owned()),
                ..written
            },
            Trigger::Applying(call) => WrittenTrigger {
                applying: Some((*call).to_owned()),
                ..written
            },
            Trigger::Operations(count) => WrittenTrigger {
                operations: Some(*count),
                ..written
            },
            Trigger::Log { text, .. } => WrittenTrigger {
                log: Some(text.clone()),
                ..written
            },
            Trigger::Answer {
                question: query, ..
            } => WrittenTrigger {
                answer: Some((*query).to_owned()),
                ..written
            },
            Trigger::File { step, .. } => WrittenTrigger {
                file: Some(step.file.clone()),
                event: step.event.map(|event| event.to_string()),
                before: step.before_folder_sync.then(|| "folder-sync".to_owned()),
                number: (step.number > 1).then_some(step.number),
                ..written
            },
        }
    }
}
