//! Selects the image for each release. Images are either supplied by the user or built from scratch by keyquake.

mod archive;
mod binary;
mod command;
mod content;
mod tidy;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use keyquake_formats::file_version::FileVersion;
use tokio::sync::OnceCell;

use archive::ImageName;
pub(crate) use binary::{APP, LAUNCHER, OWN};
use binary::{App, Files};
pub use content::ImageContent;

use crate::engine::{Engine, ImageFacts};
use crate::error::{DockerError, io};
use crate::labels::{CONTENT, IMAGES, Labels};

/// The repository of keyquake's own images. It has one image for the agents, and one per release of the reference
/// store.
const OWN_NAME: &str = "keyquake";
/// The repository of images that are built from a user's binary.
const BINARY_REPOSITORY: &str = "keyquake-program";
/// The image label that records which release of the reference store an image contains.
const RELEASE: &str = "keyquake.release";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageSource {
    /// The name of an image that exists in the engine.
    Named(String),
    /// A binary from which an image is built.
    Program(PathBuf),
}

/// The user's choice of images, by release.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageSources {
    pub by_release: BTreeMap<String, ImageSource>,
    /// The image for all other releases.
    pub other: Option<ImageSource>,
    /// The releases of the reference store that are built into this executable. They need no image from the user.
    pub built_in: Vec<String>,
}

/// An image that exists in the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    pub name: String,
    /// The image ID, in the form `sha256:…`.
    pub id: String,
    /// See [`ImageContent::digest`].
    pub content: String,
    /// See [`ImageContent::version`].
    pub version: Option<String>,
    /// The registry digests. Empty if the image was never in a registry.
    pub digests: Vec<String>,
    /// The binary to start, including its wrappers. A node's arguments are appended.
    pub command: Vec<String>,
}

/// All images of a run. Each of them exists in the engine.
#[derive(Clone, Debug)]
pub struct Images {
    by_release: BTreeMap<String, Image>,
    other: Option<Image>,
    pub(crate) agent: Image,
    /// The digest of the files in keyquake's own images.
    content: String,
}

impl Images {
    /// Looks up the user's images, and builds keyquake's own images unless the engine already has them.
    pub async fn prepare(engine: &Engine, wanted: &ImageSources) -> Result<Self, DockerError> {
        let (mut by_release, mut has_loaded) = (BTreeMap::new(), false);
        for (release, source) in &wanted.by_release {
            by_release.insert(
                release.clone(),
                find(engine, source, &mut has_loaded).await?,
            );
        }
        let other = match &wanted.other {
            Some(source) => Some(find(engine, source, &mut has_loaded).await?),
            None => None,
        };
        let own = SuiteContent::read().await?;
        let built_in: &[String] = if other.is_some() {
            &[]
        } else {
            &wanted.built_in
        };
        has_loaded |= own.load(engine, built_in).await?;
        for release in built_in {
            if !by_release.contains_key(release) {
                by_release.insert(release.clone(), own.image(engine, Some(release)).await?);
            }
        }
        let images = Self {
            by_release,
            other,
            agent: own.image(engine, None).await?,
            content: own.content.clone(),
        };
        if has_loaded {
            tidy::remove_unused(engine, &images.ids(), tidy::KEPT).await?;
        }
        Ok(images)
    }

    /// Returns the labels that mark these images as in use by a container.
    pub(crate) fn labels(&self) -> Labels {
        let all = [
            (CONTENT, self.content.clone()),
            (IMAGES, self.ids().join(" ")),
        ];
        all.map(|(name, value)| (name.to_owned(), value)).into()
    }

    fn ids(&self) -> Vec<String> {
        let all = self
            .by_release
            .values()
            .chain(&self.other)
            .chain([&self.agent]);
        all.map(|image| image.id.clone()).collect()
    }

    pub fn of(&self, release: &str) -> Result<&Image, DockerError> {
        let named = self
            .by_release
            .iter()
            .find(|(known, _)| known.eq_ignore_ascii_case(release));
        named
            .map(|(_, image)| image)
            .or(self.other.as_ref())
            .ok_or_else(|| DockerError::NoImageForRelease(release.to_owned()))
    }
}

impl Images {
    /// Untags and thereby removes keyquake's own images. A later run rebuilds them.
    pub async fn forget(&self, engine: &Engine) -> Result<(), DockerError> {
        for (_, tags, content) in engine.images_with(CONTENT).await? {
            for tag in tags.iter().filter(|_| content == self.content) {
                engine.untag(tag).await?;
            }
        }
        Ok(())
    }
}

impl Image {
    /// Removes the tag, and also the image if that was its last tag and no container uses it.
    pub async fn forget(&self, engine: &Engine) -> Result<(), DockerError> {
        engine.untag(&self.name).await
    }
}

impl ImageSource {
    /// Fails if no node can run from this source, without building anything.
    pub async fn check(&self, engine: &Engine) -> Result<(), DockerError> {
        match self {
            Self::Named(name) => loaded(engine, name).await.map(drop),
            Self::Program(path) => App::find(path).map(drop),
        }
    }
}

/// Looks up or builds an image that the user has specified. Sets `has_loaded` if the engine did not have it.
async fn find(
    engine: &Engine,
    source: &ImageSource,
    has_loaded: &mut bool,
) -> Result<Image, DockerError> {
    let path = match source {
        ImageSource::Named(name) => return loaded(engine, name).await,
        ImageSource::Program(path) => path.clone(),
    };
    // Binaries are large, and every trial needs the same images.
    static TAGS: Mutex<BTreeMap<Vec<FileVersion>, String>> = Mutex::new(BTreeMap::new());
    let tags = || TAGS.lock().unwrap_or_else(PoisonError::into_inner);
    let app = blocking(move || App::find(&path)).await?;
    let versions = app.versions.clone();
    let is_settled = versions.iter().all(FileVersion::is_settled);
    let known = tags().get(&versions).cloned();
    if let Some(tag) = known
        && engine.touch(&tag).await?
    {
        return loaded(engine, &tag).await;
    }
    let (content, files) =
        blocking(move || app.read().map(|files| (digest(&files), files))).await?;
    let tag = format!("{BINARY_REPOSITORY}:{}", short(&content));
    if !engine.touch(&tag).await? {
        let name = ImageName {
            labels: BTreeMap::from([(CONTENT.to_owned(), content)]),
            tag: tag.clone(),
        };
        load(engine, move || Ok(files), APP, vec![name]).await?;
        *has_loaded = true;
    }
    if is_settled {
        tags().insert(versions, tag.clone());
    }
    loaded(engine, &tag).await
}

/// Returns the digest of the contents of all files. For a single file, this is the digest of that file.
fn digest(files: &Files) -> String {
    archive::hex(files.values().map(Vec::as_slice))
}

/// The content of keyquake's own images.
struct SuiteContent {
    content: String,
}

impl SuiteContent {
    async fn read() -> Result<&'static Self, DockerError> {
        static OWN: OnceCell<SuiteContent> = OnceCell::const_new();
        let read = || {
            Ok(Self {
                content: digest(&binary::suite_files()?),
            })
        };
        OWN.get_or_try_init(|| blocking(read)).await
    }

    fn tag(&self, release: Option<&str>) -> String {
        let content = short(&self.content);
        match release {
            // A tag cannot contain the `@` that precedes the name of a build.
            Some(release) => format!("{OWN_NAME}:{}-{content}", release.replace('@', "_")),
            None => format!("{OWN_NAME}:{content}"),
        }
    }

    fn name(&self, release: Option<&str>) -> ImageName {
        let mut labels = BTreeMap::from([(CONTENT.to_owned(), self.content.clone())]);
        if let Some(release) = release {
            labels.insert(RELEASE.to_owned(), release.to_owned());
        }
        ImageName {
            tag: self.tag(release),
            labels,
        }
    }

    /// Loads those of keyquake's own images that the engine does not have yet. Returns whether there were any.
    async fn load(&self, engine: &Engine, releases: &[String]) -> Result<bool, DockerError> {
        let mut missing = Vec::new();
        if !engine.touch(&self.tag(None)).await? {
            missing.push(self.name(None));
        }
        for release in releases {
            if engine.image(&self.tag(Some(release))).await?.is_none() {
                missing.push(self.name(Some(release)));
            }
        }
        if missing.is_empty() {
            return Ok(false);
        }
        load(engine, binary::suite_files, OWN, missing).await?;
        Ok(true)
    }

    async fn image(&self, engine: &Engine, release: Option<&str>) -> Result<Image, DockerError> {
        loaded(engine, &self.tag(release)).await
    }
}

async fn load(
    engine: &Engine,
    files: impl FnOnce() -> Result<Files, DockerError> + Send + 'static,
    entrypoint: &'static str,
    names: Vec<ImageName>,
) -> Result<(), DockerError> {
    let archive = blocking(move || {
        let archive = archive::layer(&files()?)
            .and_then(|layer| archive::archive(&layer, entrypoint, &names));
        archive.map_err(io(|| "build an image".into()))
    })
    .await?;
    engine.load(archive).await
}

async fn loaded(engine: &Engine, tag: &str) -> Result<Image, DockerError> {
    let facts = engine
        .image(tag)
        .await?
        .ok_or_else(|| DockerError::NoImage(tag.to_owned()))?;
    image(tag, facts)
}

fn image(name: &str, facts: ImageFacts) -> Result<Image, DockerError> {
    Ok(Image {
        name: name.to_owned(),
        command: command::of(name, &facts.entrypoint, &facts.command)?,
        content: content::digest(&facts),
        version: facts.version,
        id: facts.id,
        digests: facts.digests,
    })
}

/// Abbreviates a digest for use in a tag.
fn short(digest: &str) -> &str {
    digest.get(..12).unwrap_or(digest)
}

/// Runs `work` on a blocking thread, so that reading and hashing large files does not stall async tasks.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, DockerError> + Send + 'static,
) -> Result<T, DockerError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| DockerError::Ending)?
}
