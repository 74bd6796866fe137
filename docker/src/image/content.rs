//! Identifies the build in a user's image, and reads its binary.

use std::path::{Path, PathBuf};

use super::{archive, command};
use crate::engine::{ContainerSpec, Engine, ImageFacts};
use crate::error::DockerError;
use crate::labels::outside_run;

/// An image that exists in the engine.
pub struct ImageContent {
    engine: Engine,
    facts: ImageFacts,
}

impl ImageContent {
    pub async fn of(engine: Engine, name: &str) -> Result<Self, DockerError> {
        let facts = engine.image(name).await?;
        let facts = facts.ok_or_else(|| DockerError::NoImage(name.to_owned()))?;
        Ok(Self { engine, facts })
    }

    /// Returns the ID under which the engine finds this image even after its tag has moved.
    pub fn id(&self) -> &str {
        &self.facts.id
    }

    /// Returns the commit or version that the image's labels name.
    pub fn version(&self) -> Option<&str> {
        self.facts.version.as_deref()
    }

    /// Returns the digest of everything that determines how a node behaves. The ID also depends on labels and
    /// timestamps, and with the containerd image store every `docker build` yields a new one.
    pub fn digest(&self) -> String {
        digest(&self.facts)
    }

    /// Passes each file that the image's command names to `inspect`, and returns its first result. Nothing is executed.
    pub async fn inspect_programs<T>(
        &self,
        inspect: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, DockerError> {
        let Self { engine, facts } = self;
        let (name, labels) = outside_run()?;
        let spec = ContainerSpec {
            name,
            labels,
            image: facts.id.clone(),
            command: command::of(&facts.id, &facts.entrypoint, &facts.command)?,
            ..ContainerSpec::default()
        };
        let container = engine.create(&spec).await?;
        let found = async {
            for path in spec.command.iter().flat_map(|word| locations(word, facts)) {
                let content = engine.read_file(&container, &path).await?;
                if let Some(found) = content.and_then(|content| inspect(&content)) {
                    return Ok(Some(found));
                }
            }
            Ok(None)
        };
        let found = found.await;
        engine.remove(&container).await?;
        found
    }
}

pub(super) fn digest(facts: &ImageFacts) -> String {
    let ImageFacts {
        layers,
        entrypoint,
        command,
        env,
        working_dir,
        ..
    } = facts;
    let text = serde_json::json!([layers, entrypoint, command, env, working_dir]).to_string();
    format!("sha256:{}", archive::hex([text.as_bytes()]))
}

/// Returns the paths at which an argument of the image's command may name a program.
fn locations(word: &str, facts: &ImageFacts) -> Vec<PathBuf> {
    const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    let search_path = facts
        .env
        .iter()
        .find_map(|variable| variable.strip_prefix("PATH="));
    let dirs = match word {
        _ if word.starts_with('-') => return Vec::new(),
        _ if word.contains('/') => facts.working_dir.as_str(),
        _ => search_path.unwrap_or(DEFAULT_PATH),
    };
    Vec::from_iter(
        dirs.split(':')
            .map(|dir| Path::new("/").join(dir).join(word)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts() -> ImageFacts {
        ImageFacts {
            id: "sha256:1".into(),
            digests: Vec::new(),
            entrypoint: vec!["store".into()],
            command: Vec::new(),
            layers: vec!["sha256:a".into()],
            env: vec!["PATH=/opt:/bin".into()],
            working_dir: "/srv".into(),
            version: None,
        }
    }

    #[test]
    fn digest_ignores_the_id_but_not_the_files_or_the_configuration() {
        let changed = |change: fn(&mut ImageFacts)| {
            let mut other = facts();
            change(&mut other);
            digest(&other) != digest(&facts())
        };
        assert!(!changed(|image| image.id.push('2')));
        assert!(!changed(|image| image
            .digests
            .push("store@sha256:3".into())));
        assert!(changed(|image| image.layers.push("sha256:b".into())));
        assert!(changed(|image| image.entrypoint.push("--no-sync".into())));
        assert!(changed(|image| image.command.push("other".into())));
        assert!(changed(|image| image.env.push("SYNC=0".into())));
        assert!(changed(|image| image.working_dir.clear()));
    }

    #[test]
    fn finds_programs_as_the_engine_does() {
        let found = |word| locations(word, &facts());
        assert_eq!(found("store"), ["/opt/store", "/bin/store"].map(Path::new));
        assert_eq!(found("./store"), [Path::new("/srv/store")]);
        assert_eq!(found("/app"), [Path::new("/app")]);
        assert!(found("--").is_empty());
    }
}
