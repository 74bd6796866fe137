//! Options that several commands share: the server binaries and the results directory.

use std::path::PathBuf;

use clap::Args;
use keyquake_plan::{Programs, RuntimeName};
use keyquake_systems::{SystemName, user_path};
use keyquake_trials::binaries;

use super::defaults::defaults;

/// The binaries or images of the releases. In a generated plan, they determine which releases an operator step can
/// switch a node to.
#[derive(Args)]
pub struct ProgramArgs {
    /// The store's server binary: one for all nodes (`PATH`), or one per release (`6a=PATH`,
    /// may be repeated)
    #[arg(long, value_name = "PATH")]
    pub binary: Vec<String>,
    /// The Docker image of the nodes: one for all nodes (`NAME`), or one per release (`6a=NAME`, may be repeated)
    #[arg(long, value_name = "NAME")]
    pub image: Vec<String>,
}

impl ProgramArgs {
    /// Returns whether neither a binary nor an image was given.
    pub fn is_empty(&self) -> bool {
        self.binary.is_empty() && self.image.is_empty()
    }

    /// Returns the runtime of a command without a file: that of the `option`, Docker for images, or the default.
    pub fn runtime(&self, option: Option<RuntimeName>) -> RuntimeName {
        let implied = (!self.image.is_empty()).then_some(RuntimeName::Docker);
        option
            .or(implied)
            .or(defaults().runtime)
            .unwrap_or_default()
    }

    /// Returns the binaries and images from the command line. If there are none, falls back to those in
    /// `.config/keyquake.toml`, provided that the file names this store.
    pub fn for_store(&self, system: SystemName, runtime: RuntimeName) -> anyhow::Result<Programs> {
        let defaults = defaults();
        if !self.is_empty() || defaults.system != Some(system) {
            return self.read();
        }
        let (mut binary, mut image) = (defaults.binary.clone(), defaults.image.clone());
        match runtime {
            RuntimeName::Process => image.clear(),
            RuntimeName::Docker if image.is_empty() => {}
            RuntimeName::Docker => binary.clear(),
        }
        ProgramArgs { binary, image }.read()
    }

    /// Parses the binaries and images. `RELEASE=VALUE` applies to one release, and a bare `VALUE` to all others.
    pub fn read(&self) -> anyhow::Result<Programs> {
        binaries::parse(&self.binary, &self.image)
    }
}

#[derive(Args, Clone)]
pub struct ResultsArgs {
    /// The directory of the stored runs (or set KEYQUAKE_RESULTS)
    #[arg(long = "results", value_name = "DIR", default_value_os_t = results_root())]
    pub root: PathBuf,
}

impl ResultsArgs {
    /// Returns whether `--results` differs from the directory that would be used without it.
    pub fn is_given(&self) -> bool {
        self.root != results_root()
    }
}

/// Returns the default results directory. Clap's `env` support is not used, because it treats an empty variable as a
/// value instead of as unset.
pub fn results_root() -> PathBuf {
    let named = std::env::var_os("KEYQUAKE_RESULTS")
        .filter(|root| !root.is_empty())
        .map(user_path::expand)
        .or(defaults().results.clone());
    named.unwrap_or_else(|| "results/runs".into())
}

#[cfg(test)]
mod tests {
    use keyquake_docker::ImageSource;

    use super::*;

    fn read(binary: &[&str], image: &[&str]) -> anyhow::Result<Programs> {
        let to_strings =
            |to_strings: &[&str]| to_strings.iter().map(|&arg| arg.to_owned()).collect();
        let (binary, image) = (to_strings(binary), to_strings(image));
        ProgramArgs { binary, image }.read()
    }

    #[test]
    fn parses_per_release_and_fallback_binaries() {
        let binaries = read(&["6A=/x", "./a=b"], &["6b=name:tag"]).unwrap();
        let binary = |path: &str| ImageSource::Program(path.into());
        assert_eq!(binaries.of("6a"), Some(&binary("/x")));
        let image = ImageSource::Named("name:tag".to_owned());
        assert_eq!(binaries.of("6b"), Some(&image));
        assert_eq!(binaries.of("6c"), Some(&binary("./a=b")));
        for wrong in [
            &["6a=/x", "6A=/y"][..],
            &["/x", "/y"],
            &["6a="],
            &["=x"],
            &[""],
        ] {
            let error = read(wrong, &[]).unwrap_err().to_string();
            assert!(error.starts_with("invalid --binary"), "{error}");
        }
        let error = read(&["6a=/x"], &["6a=name"]).unwrap_err().to_string();
        assert!(
            error.contains("was already given for release 6a"),
            "{error}"
        );
    }
}
