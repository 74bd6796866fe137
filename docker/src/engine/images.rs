//! Inspects, loads and removes images. Images are never pulled.

use std::collections::HashMap;
use std::time::Duration;

use bollard::query_parameters::{
    ImportImageOptions, InspectImageOptions, ListImagesOptions, RemoveImageOptions, TagImageOptions,
};
use futures_util::TryStreamExt;
use jiff::Timestamp;

use super::{Engine, refused, status};
use crate::error::DockerError;

const LOAD_WITHIN: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ImageFacts {
    pub(crate) id: String,
    /// The registry digests (`name@sha256:…`). Empty if the image was never in a registry.
    pub(crate) digests: Vec<String>,
    pub(crate) entrypoint: Vec<String>,
    pub(crate) command: Vec<String>,
    /// The digests of the uncompressed layers.
    pub(crate) layers: Vec<String>,
    /// The variables, as `NAME=VALUE`.
    pub(crate) env: Vec<String>,
    pub(crate) working_dir: String,
    /// The commit or version in the standard labels.
    pub(crate) version: Option<String>,
}

impl Engine {
    pub(crate) async fn image(&self, name: &str) -> Result<Option<ImageFacts>, DockerError> {
        match self
            .docker
            .inspect_image(name, None::<InspectImageOptions>)
            .await
        {
            Ok(response) => {
                let config = response.config.unwrap_or_default();
                let labels = config.labels.unwrap_or_default();
                let label = |name: &str| {
                    let value = labels.get(&format!("org.opencontainers.image.{name}"));
                    value.filter(|value| !value.is_empty())
                };
                let commit = label("revision").map(|commit| format!("{commit:.12}"));
                Ok(Some(ImageFacts {
                    version: commit.or_else(|| label("version").cloned()),
                    id: response.id.unwrap_or_default(),
                    digests: response.repo_digests.unwrap_or_default(),
                    entrypoint: config.entrypoint.unwrap_or_default(),
                    command: config.cmd.unwrap_or_default(),
                    layers: response
                        .root_fs
                        .and_then(|root| root.layers)
                        .unwrap_or_default(),
                    env: config.env.unwrap_or_default(),
                    working_dir: config.working_dir.unwrap_or_default(),
                }))
            }
            Err(error) if status(&error) == Some(404) => Ok(None),
            Err(error) => Err(refused(|| format!("inspect the image {name}"))(error)),
        }
    }

    /// Loads an image archive in the format of `docker save`.
    pub(crate) async fn load(&self, archive: Vec<u8>) -> Result<(), DockerError> {
        let options = ImportImageOptions {
            quiet: true,
            ..Default::default()
        };
        let body = bollard::body_full(archive.into());
        // Loading can take minutes on a busy disk, far longer than other requests.
        let docker = self.docker.clone().with_timeout(LOAD_WITHIN);
        let progress = docker.import_image(options, body, None);
        let done = progress.try_for_each(|_| async { Ok(()) }).await;
        done.map_err(refused(|| "load an image".into()))
    }

    /// Lists the ID, tags and label value of every image that has this label.
    pub(crate) async fn images_with(
        &self,
        label: &str,
    ) -> Result<Vec<(String, Vec<String>, String)>, DockerError> {
        let options = ListImagesOptions {
            filters: Some(HashMap::from([(
                "label".to_owned(),
                vec![label.to_owned()],
            )])),
            ..Default::default()
        };
        let found = self
            .docker
            .list_images(Some(options))
            .await
            .map_err(refused(|| "list the images".into()))?;
        Ok(found
            .into_iter()
            .map(|image| {
                let value = image.labels.get(label).cloned().unwrap_or_default();
                (image.id, image.repo_tags, value)
            })
            .collect())
    }

    /// Returns how long ago an image was last tagged, or `None` if the engine does not report it.
    pub(crate) async fn tagged_ago(&self, name: &str) -> Result<Option<Duration>, DockerError> {
        let result = self
            .docker
            .inspect_image(name, None::<InspectImageOptions>)
            .await
            .map_err(refused(|| format!("inspect the image {name}")))?;
        let time = result
            .metadata
            .and_then(|metadata| metadata.last_tag_time)
            .and_then(|time| time.parse::<Timestamp>().ok());
        // If the engine does not know the time, it reports a date in the year 1.
        Ok(time
            .filter(|time| *time > Timestamp::UNIX_EPOCH)
            .and_then(|time| Timestamp::now().duration_since(time).try_into().ok()))
    }

    /// Tags an image again with its name, `REPOSITORY:TAG`, which resets [`Engine::tagged_ago`]. Returns `false` if the
    /// engine does not have the image.
    pub(crate) async fn touch(&self, name: &str) -> Result<bool, DockerError> {
        let (repository, tag) = name.split_once(':').unzip();
        let options = TagImageOptions {
            repo: repository.map(str::to_owned),
            tag: tag.map(str::to_owned),
        };
        match self.docker.tag_image(name, Some(options)).await {
            Ok(()) => Ok(true),
            Err(error) if status(&error) == Some(404) => Ok(false),
            Err(error) => Err(refused(|| format!("tag the image {name}"))(error)),
        }
    }

    /// Removes a tag, and also the image if that was its last tag. An image that a container uses is kept.
    pub(crate) async fn untag(&self, name: &str) -> Result<(), DockerError> {
        let options = RemoveImageOptions::default();
        match self.docker.remove_image(name, Some(options), None).await {
            Ok(_) => Ok(()),
            Err(error) if matches!(status(&error), Some(404 | 409)) => Ok(()),
            Err(error) => Err(refused(|| format!("remove the image {name}"))(error)),
        }
    }
}
