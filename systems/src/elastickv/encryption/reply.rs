//! Converts the results of calls into the outcomes of operator steps.

use keyquake_operator::{Answer, Outcome};

use super::AdminError;
use super::refusal::AdminResult;
use super::request::{CommitInfo, Request};

pub(super) enum Attempt {
    Unsent(String),
    Sent {
        node: String,
        result: AdminResult<CommitInfo>,
    },
}

pub(super) fn attempt_result(attempt: &Attempt, request: Option<&Request>) -> Answer {
    let (node, result) = match attempt {
        Attempt::Unsent(why) => return Answer::failed(format!("nothing was sent: {why}")),
        Attempt::Sent { node, result } => (node, result),
    };
    let key_id = match request {
        Some(Request::RetireDek { key_id }) => Some(*key_id),
        _ => None,
    };
    match result {
        Ok(done) => {
            let how = if done.already { "active since" } else { "at" };
            let what = request.map_or_else(String::new, |request| format!("{request}, "));
            Answer {
                outcome: Outcome::Accepted,
                index: Some(done.index),
                first_index: None,
                key_id,
                evidence: format!("{what}{how} index {} on {node}", done.index),
            }
        }
        Err(error) => Answer {
            outcome: outcome_of(error),
            index: None,
            first_index: None,
            key_id,
            evidence: format!("{node}: {error}"),
        },
    }
}

/// Combines the results of a step that sends two requests. If the outcomes differ, a halt takes precedence, then an
/// acceptance, and then an indeterminate result.
pub(super) fn combined_result(first: Answer, second: Answer) -> Answer {
    let evidence = format!("first: {}; second: {}", first.evidence, second.evidence);
    let is = |outcome: &Outcome| first.outcome == *outcome || second.outcome == *outcome;
    let outcome = [
        Outcome::Halts(None),
        Outcome::Accepted,
        Outcome::Indeterminate,
    ]
    .into_iter()
    .find(is)
    .unwrap_or(first.outcome.clone());
    Answer {
        outcome,
        index: first.index.max(second.index),
        first_index: first.index,
        key_id: first.key_id,
        evidence,
    }
}

/// Returns the outcome for an error response.
pub fn outcome_of(error: &AdminError) -> Outcome {
    match error {
        AdminError::Refused { refusal, .. } => Outcome::Refused(Some(refusal.name().to_owned())),
        AdminError::InvalidArgument { .. } => Outcome::Refused(Some(error.outcome().to_owned())),
        AdminError::Failed { .. } => Outcome::Failed,
        AdminError::Halts { .. } => Outcome::Halts(None),
        AdminError::Indeterminate { .. } => Outcome::Indeterminate,
    }
}

#[cfg(test)]
mod tests {
    use super::super::Refusal;
    use super::*;

    fn reply(outcome: Outcome, index: Option<u64>) -> Answer {
        Answer {
            outcome,
            index,
            first_index: None,
            key_id: None,
            evidence: "x".to_owned(),
        }
    }

    #[test]
    fn combined_outcome_is_strongest_effect() {
        let refused = || reply(Outcome::Refused(Some("not-leader".to_owned())), None);
        let accepted = |index| reply(Outcome::Accepted, Some(index));
        let lost = || reply(Outcome::Indeterminate, None);
        let failed = || reply(Outcome::Failed, None);
        let halts = || reply(Outcome::Halts(None), None);
        for (one, two, outcome, index) in [
            (accepted(3), accepted(7), Outcome::Accepted, Some(7)),
            (accepted(3), refused(), Outcome::Accepted, Some(3)),
            (accepted(3), halts(), Outcome::Halts(None), Some(3)),
            (lost(), accepted(4), Outcome::Accepted, Some(4)),
            (refused(), lost(), Outcome::Indeterminate, None),
            (refused(), failed(), refused().outcome, None),
            (failed(), refused(), Outcome::Failed, None),
        ] {
            let both = combined_result(one, two);
            assert_eq!((both.outcome, both.index), (outcome, index));
            assert_eq!(both.evidence, "first: x; second: x");
        }
    }

    #[test]
    fn maps_admin_errors_to_outcomes() {
        let text = String::new;
        let refused = AdminError::Refused {
            refusal: Refusal::MemberNotCapable,
            text: text(),
        };
        assert_eq!(
            outcome_of(&refused).to_string(),
            "refused member-not-capable"
        );
        let wrong = AdminError::InvalidArgument { text: text() };
        assert_eq!(outcome_of(&wrong).to_string(), "refused invalid-argument");
        let doubt = AdminError::Indeterminate { text: text() };
        assert_eq!(outcome_of(&doubt), Outcome::Indeterminate);
        let halts = AdminError::Halts { text: text() };
        assert_eq!(outcome_of(&halts), Outcome::Halts(None));
        let failed = AdminError::Failed { text: text() };
        assert_eq!(outcome_of(&failed), Outcome::Failed);
    }
}
