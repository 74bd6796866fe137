//! Determines where the credentials of a bucket come from, before any request is sent.

/// The sets of environment variables that provide credentials. If any set is complete, `object_store` does not query
/// the instance metadata service.
const EXPLICIT: [&[&str]; 4] = [
    &["AWS_ACCESS_KEY_ID"],
    &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
    &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
    &[
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    ],
];

#[derive(Debug, PartialEq, Eq)]
pub enum CredentialSource {
    Environment,
    /// The instance metadata service. `ignores_profile` is true if the user expects `AWS_PROFILE` to apply.
    Instance {
        ignores_profile: bool,
    },
    /// The environment provides no credentials, and disables the instance metadata service.
    Missing,
}

impl CredentialSource {
    /// Determines the source from the environment. `variable` returns the value of an environment variable.
    pub fn of(variable: impl Fn(&str) -> Option<String>) -> CredentialSource {
        let is_set = |name: &&str| variable(name).is_some_and(|value| !value.is_empty());
        if EXPLICIT.iter().any(|names| names.iter().all(is_set)) {
            return CredentialSource::Environment;
        }
        let switch = variable("AWS_EC2_METADATA_DISABLED");
        if switch.is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
            return CredentialSource::Missing;
        }
        CredentialSource::Instance {
            ignores_profile: is_set(&"AWS_PROFILE"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CredentialSource::{Environment, Instance, Missing};
    use super::*;

    fn source(switch: &str, set: &[&str]) -> CredentialSource {
        CredentialSource::of(|name| match name {
            "AWS_EC2_METADATA_DISABLED" => Some(switch.to_owned()),
            _ => set.contains(&name).then(|| "x".to_owned()),
        })
    }

    #[test]
    fn the_metadata_switch_is_case_insensitive() {
        for switch in ["true", "True", "TRUE"] {
            assert_eq!(source(switch, &[]), Missing);
        }
        for (set, ignores_profile) in [(&[][..], false), (&["AWS_PROFILE"], true)] {
            assert_eq!(source("false", set), Instance { ignores_profile });
        }
    }

    #[test]
    fn incomplete_credentials_do_not_override_the_switch() {
        for names in EXPLICIT {
            assert_eq!(source("true", names), Environment);
            assert_eq!(source("true", &names[..names.len() - 1]), Missing);
        }
    }
}
