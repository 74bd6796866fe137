//! The binaries and images of an external store.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use keyquake_docker::{Engine, ImageContent, ImageSource};
use keyquake_operator::split_build;
use keyquake_systems::{BuildFeature, SystemError, SystemName};

use crate::runtime::RuntimeName;

/// The binaries or images of individual releases, and a default for all other releases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Programs(Vec<(Option<String>, ImageSource)>);

impl Programs {
    /// Adds the source (a binary or image) of a release, or the default source if `release` is `None`. Returns `false`
    /// if the release already has a source.
    pub fn add(&mut self, release: Option<&str>, source: ImageSource) -> bool {
        let is_new = self.position(release).is_none();
        if is_new {
            self.0.push((release.map(str::to_owned), source));
        }
        is_new
    }

    /// Returns the binary or image of a release, falling back to the default unless it names a build.
    pub fn of(&self, release: &str) -> Option<&ImageSource> {
        let default = self
            .position(None)
            .filter(|_| split_build(release).1.is_none());
        let known = self.position(Some(release)).or(default);
        known.map(|known| &self.0[known].1)
    }

    /// Returns whether the build of a release has a feature. This is unknown for a script or a compressed binary.
    pub fn detect(&self, system: SystemName, release: &str, feature: BuildFeature) -> Option<bool> {
        let source = self.of(release)?;
        let detector = keyquake_systems::system(system).feature_detector()?;
        let features = match source {
            ImageSource::Program(path) => detector(&std::fs::read(path).ok()?),
            ImageSource::Named(name) => features_of_image(name, detector),
        };
        Some(features?.contains(&feature))
    }

    /// Returns whether a binary, or the binary of an image, contains a text. A script never does.
    #[doc(hidden)]
    pub fn has_text(source: &ImageSource, text: &str) -> bool {
        let search = |content: &[u8]| {
            let is_binary = content.starts_with(b"\x7fELF");
            is_binary.then(|| memchr::memmem::find(content, text.as_bytes()).is_some())
        };
        let found = match source {
            ImageSource::Program(path) => std::fs::read(path).ok().and_then(|all| search(&all)),
            ImageSource::Named(name) => Engine::with(async |engine| {
                ImageContent::of(engine, name)
                    .await?
                    .inspect_programs(search)
                    .await
            })
            .unwrap_or_default(),
        };
        found == Some(true)
    }

    /// Fails if this host cannot run one of the binaries.
    #[doc(hidden)]
    pub fn check(&self, system: SystemName, runtime: RuntimeName) -> Result<(), SystemError> {
        self.all().try_for_each(|(_, source)| match source {
            ImageSource::Program(path) => system.check_binary(path, !runtime.is_process()),
            ImageSource::Named(_) => Ok(()),
        })
    }

    /// Returns these builds or, if there are none, the store's server on the `PATH`, if it uses one.
    #[doc(hidden)]
    pub fn or_on_path(&self, system: SystemName) -> Result<Programs, SystemError> {
        let mut programs = self.clone();
        if programs.0.is_empty()
            && let Some(path) = system.on_path()?
        {
            programs.add(None, ImageSource::Program(path));
        }
        Ok(programs)
    }

    /// Returns only the binaries and images that these releases use.
    #[doc(hidden)]
    pub fn used_by(&self, releases: impl IntoIterator<Item = String>) -> Programs {
        let used = releases.into_iter().filter_map(|release| {
            let source = self.of(&release)?.clone();
            Some((Some(release), source))
        });
        Programs(used.collect())
    }

    /// Checks whether a binary or image was given specifically for this release.
    pub fn names(&self, release: &str) -> bool {
        self.position(Some(release)).is_some()
    }

    /// Returns all binaries and images with their releases, in the order in which they were added.
    pub fn all(&self) -> impl Iterator<Item = (Option<&str>, &ImageSource)> {
        let all = self.0.iter();
        all.map(|(release, source)| (release.as_deref(), source))
    }

    /// Returns the binaries in the form that the store's launcher needs.
    pub fn files(&self, images: bool) -> keyquake_systems::Programs {
        let (by_release, other) = self.by_release(|source| match source {
            ImageSource::Program(path) => Some(path.clone()),
            ImageSource::Named(_) => None::<PathBuf>,
        });
        keyquake_systems::Programs {
            by_release,
            other,
            images,
        }
    }

    /// Returns the sources of individual releases and the default source, converted with `convert`.
    pub fn by_release<T>(
        &self,
        convert: impl Fn(&ImageSource) -> Option<T>,
    ) -> (BTreeMap<String, T>, Option<T>) {
        let (mut by_release, mut other) = (BTreeMap::new(), None);
        for (release, source) in &self.0 {
            match (release, convert(source)) {
                (Some(release), Some(one)) => drop(by_release.insert(release.clone(), one)),
                (None, Some(one)) => other = Some(one),
                (_, None) => {}
            }
        }
        (by_release, other)
    }

    fn position(&self, release: Option<&str>) -> Option<usize> {
        let release = release.map(str::to_ascii_lowercase);
        let is_same =
            |known: &Option<String>| known.as_deref().map(str::to_ascii_lowercase) == release;
        self.0.iter().position(|(known, _)| is_same(known))
    }
}

/// Returns the features of the binary in an image. Reading it takes a container, so the result is cached by content.
fn features_of_image(
    name: &str,
    detector: fn(&[u8]) -> Option<Vec<BuildFeature>>,
) -> Option<Vec<BuildFeature>> {
    static KNOWN: Mutex<BTreeMap<String, Option<Vec<BuildFeature>>>> = Mutex::new(BTreeMap::new());
    let known = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let detected = Engine::with(async |engine| {
        let image = ImageContent::of(engine, name).await?;
        if let Some(features) = known().get(&image.digest()) {
            return Ok(features.clone());
        }
        let features = image.inspect_programs(detector).await?;
        known().insert(image.digest(), features.clone());
        Ok(features)
    });
    // A missing engine or image is reported when the host is checked.
    detected.ok()?
}
