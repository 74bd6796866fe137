//! The outcomes that a plan explicitly expects of a step: `expect = ["accepted", "n2 halts ErrKEKMismatch"]`.

use std::collections::BTreeMap;
use std::fmt;

use keyquake_cluster::node_name;
use keyquake_nemesis::{PlannedFault, position};
use keyquake_rollout::Outcome;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The outcomes that a plan expects of a step, overriding the model. Empty if the plan specifies none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expect {
    /// The allowed outcomes of the step.
    pub outcomes: Vec<Outcome>,
    /// The allowed outcomes of each node that the step affects. For a `roll` step, these are the nodes that it
    /// restarts.
    pub nodes: BTreeMap<u16, Vec<Outcome>>,
}

impl Expect {
    /// Returns the `expect` field of an entry, which is empty if the entry has none.
    pub fn of(planned: &PlannedFault) -> Self {
        let value = planned
            .details
            .get("expect")
            .cloned()
            .and_then(|value| value.try_into().ok());
        value.unwrap_or_default()
    }

    /// Checks whether the plan specifies no outcome.
    pub fn is_empty(&self) -> bool {
        self.outcomes.is_empty() && self.nodes.is_empty()
    }

    fn read(tokens: &[String]) -> Result<Self, String> {
        let mut expect = Expect::default();
        for token in tokens {
            let node = token
                .split_once(' ')
                .map(|(node, rest)| (position(node), rest));
            let (outcomes, outcome) = match node {
                Some((Ok(node), rest)) => (expect.nodes.entry(node).or_default(), rest),
                _ => (&mut expect.outcomes, token.as_str()),
            };
            outcomes.push(outcome.parse().map_err(|error| format!("{error}"))?);
        }
        if expect.is_empty() {
            return Err(
                "`expect` is empty; list the allowed outcomes of the step, or remove the field"
                    .into(),
            );
        }
        Ok(expect)
    }

    fn to_strings(&self) -> Vec<String> {
        let own = self.outcomes.iter().map(Outcome::to_string);
        let nodes = self.nodes.iter().flat_map(|(&node, outcomes)| {
            let format_outcome = move |outcome| format!("{} {outcome}", node_name(node));
            outcomes.iter().map(format_outcome)
        });
        own.chain(nodes).collect()
    }
}

impl fmt::Display for Expect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_strings().join(" or "))
    }
}

impl Serialize for Expect {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.to_strings().as_slice() {
            [token] => serializer.serialize_str(token),
            tokens => tokens.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Expect {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(
            untagged,
            expecting = "an outcome (\"accepted\") or a list of outcomes"
        )]
        enum OneOrMany {
            One(String),
            All(Vec<String>),
        }
        let tokens = match OneOrMany::deserialize(deserializer)? {
            OneOrMany::One(token) => vec![token],
            OneOrMany::All(tokens) => tokens,
        };
        Expect::read(&tokens).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(tokens: &[&str]) -> Result<Expect, String> {
        let tokens: Vec<_> = tokens.iter().map(|token| (*token).to_owned()).collect();
        Expect::read(&tokens)
    }

    #[test]
    fn parses_node_outcomes() {
        let tokens = ["accepted", "n2 halts ErrKEKNotConfigured", "n3 halts"];
        let expect = read(&tokens).unwrap();
        assert_eq!(expect.outcomes, [Outcome::Accepted]);
        assert_eq!(expect.nodes.keys().copied().collect::<Vec<_>>(), [1, 2]);
        assert_eq!(expect.to_strings(), tokens);
    }

    #[test]
    fn rejects_invalid_outcomes() {
        assert!(read(&[]).unwrap_err().contains("is empty"));
        let error = read(&["halt"]).unwrap_err();
        assert!(
            error.starts_with("unknown outcome `halt`; expected one of"),
            "{error}"
        );
        assert!(read(&["n2"]).is_err());
    }
}
