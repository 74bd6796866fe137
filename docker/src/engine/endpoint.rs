//! Finds the engine that the `docker` CLI would use.
//!
//! The order of precedence is `DOCKER_HOST`, the context in `DOCKER_CONTEXT`, the current context in the client
//! configuration, and the default socket.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use sha2::{Digest, Sha256};

use crate::error::DockerError;

const DEFAULT_SOCKET: &str = "/var/run/docker.sock";
/// The built-in context for the default socket. It has no metadata file.
const DEFAULT_CONTEXT: &str = "default";

/// The environment variables that select the engine. Empty values count as unset.
#[derive(Clone, Debug, Default)]
struct ClientEnvironment {
    host: Option<String>,
    context: Option<String>,
    /// The directory of the client configuration.
    config: Option<PathBuf>,
    /// The directory that holds a rootless daemon's socket.
    runtime: Option<PathBuf>,
}

/// Returns the address of the engine, in the form `unix:///path`.
pub(super) fn find() -> Result<String, DockerError> {
    let var = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
    let home = || Some(PathBuf::from(var("HOME")?).join(".docker"));
    ClientEnvironment {
        host: var("DOCKER_HOST"),
        context: var("DOCKER_CONTEXT"),
        config: var("DOCKER_CONFIG").map(PathBuf::from).or_else(home),
        runtime: var("XDG_RUNTIME_DIR").map(PathBuf::from),
    }
    .endpoint()
}

/// The relevant fields of the client's `config.json`.
#[derive(Deserialize)]
struct Config {
    #[serde(rename = "currentContext", default)]
    current_context: String,
}

/// A context's `meta.json`.
#[derive(Deserialize)]
struct Context {
    #[serde(rename = "Endpoints")]
    endpoints: Endpoints,
}

#[derive(Deserialize)]
struct Endpoints {
    docker: Option<Docker>,
}

#[derive(Deserialize)]
struct Docker {
    #[serde(rename = "Host", default)]
    host: String,
}

impl ClientEnvironment {
    fn endpoint(&self) -> Result<String, DockerError> {
        if let Some(host) = &self.host {
            return local(host, || format!("DOCKER_HOST={host}"));
        }
        let (context, by) = match &self.context {
            Some(context) => (context.clone(), "DOCKER_CONTEXT".to_owned()),
            None => self.current_context()?,
        };
        if context.is_empty() || context == DEFAULT_CONTEXT {
            return Ok(format!("unix://{}", self.usual_socket().display()));
        }
        let host = self.host_of(&context, &by)?;
        local(&host, || {
            format!("the Docker context {context} (set by {by}), which points to {host},")
        })
    }

    /// Returns the name of the current context and the file that sets it. Both are empty if there is no
    /// configuration.
    fn current_context(&self) -> Result<(String, String), DockerError> {
        let Some(path) = self.config.as_ref().map(|dir| dir.join("config.json")) else {
            return Ok(Default::default());
        };
        let Ok(text) = fs::read(&path) else {
            return Ok(Default::default());
        };
        let by = path.display().to_string();
        match serde_json::from_slice::<Config>(&text) {
            Ok(config) => Ok((config.current_context, by)),
            Err(error) => Err(DockerError::Context {
                name: "in use".into(),
                reason: format!("failed to parse {by} ({error})"),
            }),
        }
    }

    /// Returns the engine address of a context.
    fn host_of(&self, context: &str, by: &str) -> Result<String, DockerError> {
        let refuse = |reason: String| DockerError::Context {
            name: context.to_owned(),
            reason,
        };
        let dir = hex::encode(Sha256::digest(context));
        let config = self.config.as_deref().unwrap_or(Path::new("."));
        let path = config.join("contexts/meta").join(dir).join("meta.json");
        let text = fs::read(&path).map_err(|error| {
            refuse(format!(
                "it is selected by {by}, but reading its metadata file {} failed: {error}",
                path.display()
            ))
        })?;
        let found: Context = serde_json::from_slice(&text)
            .map_err(|error| refuse(format!("{}: {error}", path.display())))?;
        match found.endpoints.docker {
            Some(docker) if !docker.host.is_empty() => Ok(docker.host),
            _ => Err(refuse(format!("{} has no Docker endpoint", path.display()))),
        }
    }

    /// Returns the system socket, or a rootless daemon's socket if only that one exists.
    fn usual_socket(&self) -> PathBuf {
        let rootless = self.runtime.as_ref().map(|dir| dir.join("docker.sock"));
        match rootless.filter(|path| path.exists()) {
            Some(path) if !Path::new(DEFAULT_SOCKET).exists() => path,
            _ => DEFAULT_SOCKET.into(),
        }
    }
}

/// Rejects engines on other hosts. `named_by` describes the setting that contains the address.
fn local(host: &str, named_by: impl FnOnce() -> String) -> Result<String, DockerError> {
    match host.strip_prefix("unix://") {
        Some(_) => Ok(host.to_owned()),
        None => Err(DockerError::NotLocal { value: named_by() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a client configuration with these contexts, in which `current` is selected.
    fn client(current: &str, contexts: &[(&str, &str)]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let config = format!(r#"{{"auths": {{}}, "currentContext": "{current}"}}"#);
        fs::write(dir.path().join("config.json"), config).unwrap();
        for (name, host) in contexts {
            let digest_hex = hex::encode(Sha256::digest(name));
            let digest_hex = dir.path().join("contexts/meta").join(digest_hex);
            fs::create_dir_all(&digest_hex).unwrap();
            let meta = format!(
                r#"{{"Name":"{name}","Metadata":{{}},"Endpoints":{{"docker":{{"Host":"{host}","SkipTLSVerify":false}}}}}}"#
            );
            fs::write(digest_hex.join("meta.json"), meta).unwrap();
        }
        dir
    }

    #[test]
    fn follows_docker_cli_precedence() {
        let dir = client(
            "rootless",
            &[
                ("rootless", "unix:///run/user/1000/docker.sock"),
                ("lab", "unix:///lab.sock"),
            ],
        );
        let mut environment = ClientEnvironment {
            config: Some(dir.path().into()),
            ..ClientEnvironment::default()
        };
        let endpoint = |environment: &ClientEnvironment| environment.endpoint().unwrap();
        assert_eq!(endpoint(&environment), "unix:///run/user/1000/docker.sock");
        environment.context = Some("lab".into());
        assert_eq!(endpoint(&environment), "unix:///lab.sock");
        environment.context = Some("default".into());
        assert_eq!(endpoint(&environment), "unix:///var/run/docker.sock");
        environment.host = Some("unix:///by-hand.sock".into());
        assert_eq!(endpoint(&environment), "unix:///by-hand.sock");
        let nothing = ClientEnvironment::default();
        assert_eq!(endpoint(&nothing), "unix:///var/run/docker.sock");
    }

    #[test]
    fn rejects_unusable_engine_and_names_setting() {
        let dir = client("farm", &[("farm", "ssh://me@far")]);
        let mut environment = ClientEnvironment {
            config: Some(dir.path().into()),
            ..ClientEnvironment::default()
        };
        let refusal =
            |environment: &ClientEnvironment| environment.endpoint().unwrap_err().to_string();
        let text = refusal(&environment);
        assert!(
            text.contains("context farm")
                && text.contains("ssh://me@far")
                && text.contains("must run on this host"),
            "{text}"
        );
        environment.context = Some("gone".into());
        let text = refusal(&environment);
        assert!(
            text.contains("gone") && text.contains("DOCKER_CONTEXT"),
            "{text}"
        );
        environment.host = Some("tcp://far:2375".into());
        assert!(refusal(&environment).starts_with("DOCKER_HOST=tcp://far:2375 can't be used"));
        fs::write(dir.path().join("config.json"), "{").unwrap();
        (environment.host, environment.context) = (None, None);
        assert!(refusal(&environment).contains("config.json ("));
    }
}
