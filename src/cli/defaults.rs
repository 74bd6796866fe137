//! `.config/keyquake.toml`: a repository's defaults for options that are not given on the command line.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use anyhow::{Context, anyhow};
use keyquake_plan::RuntimeName;
use keyquake_systems::{SystemName, in_directory, text_file, toml_text, user_path};
use keyquake_trials::binaries::{resolve_spec, split_release};
use serde::Deserialize;

use super::ownership;

/// The configuration file's path. The search starts in the working directory and moves up through its ancestors, and
/// the first match is used.
const FILE: &str = ".config/keyquake.toml";

/// The contents of the file, read on first use.
static DEFAULTS: LazyLock<anyhow::Result<Defaults>> = LazyLock::new(|| {
    let here = std::env::current_dir().unwrap_or_default();
    Defaults::find(&here)
});

/// The store that a repository tests, and the location of its results. Paths are relative to the directory that
/// contains `.config`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Defaults {
    /// The default of `--results`.
    pub results: Option<PathBuf>,
    /// The default of `--known`.
    pub known: Option<PathBuf>,
    /// The default of `--system`.
    pub system: Option<SystemName>,
    /// The default of `--runtime`.
    pub runtime: Option<RuntimeName>,
    /// The default of `--binary`, for runs of `system`.
    pub binary: Vec<String>,
    /// The default of `--image`, for runs of `system` in containers.
    pub image: Vec<String>,
    #[serde(skip)]
    origin: Option<Origin>,
}

#[derive(Clone, Debug, PartialEq)]
struct Origin {
    path: PathBuf,
    text: String,
}

/// Returns the defaults, or empty ones if the file is invalid. [`check`] reports that error.
pub fn defaults() -> &'static Defaults {
    static NONE: LazyLock<Defaults> = LazyLock::new(Defaults::default);
    DEFAULTS.as_ref().unwrap_or(&NONE)
}

/// Fails if the configuration file is unreadable or invalid.
pub fn check() -> anyhow::Result<()> {
    match &*DEFAULTS {
        Ok(_) => Ok(()),
        Err(error) => Err(anyhow!("{error:#}")),
    }
}

impl Defaults {
    fn find(here: &Path) -> anyhow::Result<Defaults> {
        for dir in here.ancestors() {
            let path = dir.join(FILE);
            // Treat a permission error as a missing file. Another user's `.config` directory is often inaccessible,
            // whether or not it contains the file.
            let absent = [
                ErrorKind::NotFound,
                ErrorKind::NotADirectory,
                ErrorKind::PermissionDenied,
            ];
            if path
                .metadata()
                .is_err_and(|error| absent.contains(&error.kind()))
            {
                continue;
            }
            ownership::check(&path, dir)?;
            let text = text_file::read(&path)
                .with_context(|| format!("failed to read {}", path.display()))?;
            // Keep paths relative, and therefore short, if `.config` is in the working directory.
            let base = if dir == here { Path::new("") } else { dir };
            let defaults = Defaults::parse(&text, base);
            let mut defaults =
                defaults.with_context(|| format!("invalid defaults in {}", path.display()))?;
            defaults.origin = Some(Origin { path, text });
            return Ok(defaults);
        }
        Ok(Defaults::default())
    }

    fn parse(text: &str, base: &Path) -> anyhow::Result<Defaults> {
        let mut defaults: Defaults = in_directory(base, || toml_text::parse(text))?;
        let paths = [&mut defaults.results, &mut defaults.known];
        for path in paths.into_iter().flatten() {
            *path = user_path::resolve(base, &path);
        }
        for spec in &mut defaults.binary {
            *spec = resolve_spec(base, spec);
        }
        Ok(defaults)
    }

    /// Returns a note for each setting in the configuration file that may have caused an error. A setting is included
    /// if the error mentions its value or its option, and the option is not among the command-line arguments in `args`.
    pub fn named_in(&self, error: &str, args: &[String]) -> Vec<String> {
        let is_given = |name: &str| {
            let option = format!("--{name}");
            let mut args = args.iter().filter_map(|arg| arg.strip_prefix(&option));
            args.any(|rest| rest.is_empty() || rest.starts_with('='))
        };
        // The default binaries and images apply only to the store that the file names.
        let is_other = |name: &str| ["binary", "image"].contains(&name) && is_given("system");
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let (results, known) = (path(&self.results), path(&self.known));
        let what = |arg: &String| split_release(arg).1.to_owned();
        let fields = [
            ("results", results.into_iter().collect()),
            ("known", known.into_iter().collect()),
            (
                "system",
                self.system.iter().map(ToString::to_string).collect(),
            ),
            (
                "runtime",
                self.runtime.iter().map(ToString::to_string).collect(),
            ),
            ("binary", self.binary.iter().map(what).collect()),
            (
                "image",
                self.image.iter().map(what).collect::<Vec<String>>(),
            ),
        ];
        let is_named = |(name, values): &(&str, Vec<String>)| {
            let is_there = |value: &String| has_word(error, value);
            !values.is_empty()
                && !is_given(name)
                && !is_other(name)
                && (error.contains(&format!("--{name}")) || values.iter().any(is_there))
        };
        let named = fields.into_iter().filter(is_named);
        let line = |(name, values): (&str, Vec<String>)| {
            let origin = self.origin.as_ref()?;
            let mut lines = origin.text.lines();
            let line = 1 + lines.position(|line| line.trim_start().starts_with(name))?;
            let (values, path) = (values.join(", "), origin.path.display());
            Some(format!(
                "`{name}` is set to {values} on line {line} of {path}"
            ))
        };
        named.filter_map(line).collect()
    }
}

/// Returns whether the text contains this word or path on its own, not just as part of a longer one.
fn has_word(text: &str, word: &str) -> bool {
    let is_name_char = |ch: char| ch.is_alphanumeric() || "-_/".contains(ch);
    let mut matches = text.match_indices(word);
    matches.any(|(start, _)| {
        let after = text[start + word.len()..].chars().next();
        let before = text[..start].chars().next_back();
        !word.is_empty() && !before.is_some_and(is_name_char) && !after.is_some_and(is_name_char)
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn uses_nearest_file_and_resolves_its_paths() {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path();
        let below = top.join("store/tests");
        fs::create_dir_all(&below).unwrap();
        fs::create_dir_all(top.join(".config")).unwrap();
        let text = "# ours\nsystem = \"redis\"\nresults = \"runs\"\nbinary = [\"7=bin/redis\"]\n";
        fs::write(top.join(FILE), text).unwrap();
        let found = Defaults::find(&below).unwrap();
        assert_eq!(found.system, "redis".parse().ok());
        assert_eq!(found.results, Some(top.join("runs")));
        let binary = top.join("bin/redis");
        assert_eq!(found.binary, [format!("7={}", binary.display())]);
        assert_eq!(Defaults::find(top).unwrap().results, Some("runs".into()));

        let error = format!("failed to start {}", binary.display());
        let [line] = &found.named_in(&error, &[])[..] else {
            panic!("{:?}", found.named_in(&error, &[]));
        };
        assert!(line.contains("on line 4 of"), "{line}");
        assert_eq!(found.named_in("the disk is full", &[]), [""; 0]);

        let args = ["--system=reference".to_owned()];
        assert_eq!(found.named_in(&error, &args), [""; 0]);

        fs::create_dir_all(below.join(".config")).unwrap();
        fs::write(below.join(FILE), "").unwrap();
        assert_eq!(Defaults::find(&below).unwrap().system, None);
    }

    #[test]
    fn rejects_unknown_field_with_line_and_suggestion() {
        let error = Defaults::parse("system = \"redis\"\nbinery = []\n", Path::new(""));
        let error = error.unwrap_err().to_string();
        assert!(error.contains("line 2"), "{error}");
        assert!(error.contains("did you mean `binary`?"), "{error}");
    }
}
