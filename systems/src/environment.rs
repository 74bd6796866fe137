//! Selects the environment variables that nodes must not inherit from keyquake.

/// The prefixes of the credentials with which keyquake uploads results.
const CREDENTIALS: [&str; 6] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_TOKEN",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_",
];
/// The variables without which some builds do not start.
const REQUIRED: [&str; 3] = [
    "ETCD_UNSUPPORTED_ARCH",
    "VAULT_LICENSE",
    "VAULT_LICENSE_PATH",
];

/// Returns the variables in keyquake's environment that would reconfigure the program with this name or path. No run
/// records them, and some move the data out of the run directory.
pub(crate) fn settings(program: &str) -> Vec<String> {
    with_prefix(match program.rsplit('/').next() {
        Some("elastickv") => &["ELASTICKV_"],
        Some("etcd") => &["ETCD_"],
        Some("vault" | "bao") => &["VAULT_", "BAO_"],
        _ => &[],
    })
}

/// Returns the variables to remove from the environment of this program.
pub(crate) fn removed(program: &str) -> Vec<String> {
    [settings(program), with_prefix(&CREDENTIALS)].concat()
}

fn with_prefix(prefixes: &[&str]) -> Vec<String> {
    std::env::vars_os()
        .filter_map(|(name, _)| name.into_string().ok())
        .filter(|name| {
            prefixes.iter().any(|prefix| name.starts_with(prefix))
                && !REQUIRED.contains(&name.as_str())
        })
        .collect()
}
