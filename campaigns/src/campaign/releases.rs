//! Restricts random trials to the releases for which the user provided a binary or image.

use anyhow::ensure;
use keyquake_operator::Release;
use keyquake_plan::Programs;
use keyquake_plan::untried::OPERATOR;
use keyquake_plan::version::{newest, split_build};
use keyquake_trials::binaries::split_release;
use keyquake_trials::progress::warn;

use super::file::CampaignFile;

/// Removes the releases that have no binary from the `release` list of the campaign file, and returns the removed
/// releases. A binary given without a release name is assigned to the newest release that has no binary of its own.
pub fn drop_missing_releases(
    file: &mut CampaignFile,
    binaries: &Programs,
) -> anyhow::Result<Vec<String>> {
    // No binaries were given. That is fine for the built-in store, which includes all its releases. For any other
    // store, the first trial reports the missing binary.
    if binaries.all().next().is_none() {
        return Ok(Vec::new());
    }
    let releases_of = |value: &str| -> Vec<String> {
        let parts = value.split(',').map(|part| split_release(part).1);
        parts.map(|release| release.trim().to_owned()).collect()
    };
    let values = file.combine.release.iter();
    let all: Vec<String> = values.flat_map(|value| releases_of(value)).collect();
    let unnamed = all
        .iter()
        .filter(|release| !binaries.names(release) && split_build(release).1.is_none());
    let Ok(newest) = newest(unnamed.map(String::as_str)) else {
        // The release names can't be ordered, so there is no newest release to assign the unnamed binary to.
        return Ok(Vec::new());
    };
    let has_binary = |release: &String| {
        let is_newest = newest == Some(release.as_str());
        binaries.names(release) || is_newest && binaries.of(release).is_some()
    };
    let values = std::mem::take(&mut file.combine.release).into_iter();
    let (present, missing): (Vec<_>, Vec<_>) =
        values.partition(|value| releases_of(value).iter().all(has_binary));
    ensure!(
        missing.is_empty() || !present.is_empty(),
        "no binary was given for any of the releases {}; set `binary` to `RELEASE=PATH`, or to `PATH` for the \
         newest release",
        missing.join(", ")
    );
    file.combine.release = present;
    Ok(missing)
}

/// Returns the rollout stage with exactly this name.
fn stage(name: &str) -> Option<Release> {
    Release::ALL
        .into_iter()
        .find(|stage| stage.as_str() == name)
}

/// Checks whether the file asks for operator steps that depend on the rollout stage of an external store.
fn needs_stage(file: &CampaignFile) -> bool {
    let store = keyquake_systems::facts(file.system);
    store.has_rollout
        && !store.is_built_in
        && file.combine.faults.iter().any(|name| name == OPERATOR)
}

/// Returns the release to assume if the file lists none, and needs a stage or has only named binaries. This is the newest
/// release that has a binary, where a binary without a release name counts as the default stage.
pub(super) fn assumed_release(file: &CampaignFile, binaries: &Programs) -> Option<String> {
    if !file.combine.release.is_empty() {
        return None;
    }
    if !needs_stage(file) {
        let names: Vec<&str> = binaries
            .all()
            .map(|(name, _)| name)
            .collect::<Option<_>>()?;
        return newest(names.into_iter()).ok()?.map(str::to_owned);
    }
    let stages = binaries.all().filter_map(|(name, _)| match name {
        Some(name) => stage(&name.to_ascii_lowercase()),
        None => Some(Release::DEFAULT),
    });
    Some(stages.max().unwrap_or(Release::DEFAULT).to_string())
}

/// Prints a warning for each listed release whose operator steps cannot be generated.
pub(super) fn warn_of_unknown_stages(file: &CampaignFile) {
    let is_stage = |part: &str| stage(split_build(split_release(part).1.trim()).0).is_some();
    for release in &file.combine.release {
        if needs_stage(file) && !release.split(',').all(is_stage) {
            warn(format_args!(
                "random trials on release {release} have no upgrades or key changes, because it is not a rollout \
                 stage; name it after its stage, such as `{}`",
                Release::DEFAULT
            ));
        }
    }
}

/// Prints a warning about the releases that random trials skip.
pub fn warn_of_missing(releases: &[String]) {
    if !releases.is_empty() {
        warn(format_args!(
            "random trials skip release {}, which has no binary; add `RELEASE=PATH` to `binary`, or remove the \
             release from the `release` list",
            releases.join(" or ")
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assumes_the_newest_named_release_without_operator_steps() {
        for (binaries, expected) in [
            ("'6d=./a', '6e=./b'", Some("6e")),
            ("'v1.9=./a', 'v1.10=./b'", Some("v1.10")),
            ("'6d=./a', './b'", None),
        ] {
            let text = format!(
                "format = 1\nsystem = 'elastickv'\nbinary = [{binaries}]\n[combine]\nfaults = ['kill']"
            );
            let file = CampaignFile::parse(&text).unwrap();
            assert_eq!(
                assumed_release(&file, &file.programs().unwrap()).as_deref(),
                expected
            );
        }
    }

    #[test]
    fn skips_releases_without_a_binary() {
        let generated = |binary: &str| {
            let text = format!(
                "format = 1\nsystem = \"elastickv\"\nbinary = [{binary}]\n\
                 [combine]\nrelease = [\"6f\", \"6d\", \"n1=6b,n2=6f,n3=6f\"]\n"
            );
            let mut file = CampaignFile::parse(&text).unwrap();
            let binaries = file.programs().unwrap();
            let missing = drop_missing_releases(&mut file, &binaries);
            missing.map(|missing| (file.combine.release, missing.len()))
        };
        assert_eq!(generated("\"6F=./a\"").unwrap(), (vec!["6f".to_owned()], 2));
        assert_eq!(generated("\"6b=./a\", \"6f=./b\"").unwrap().0.len(), 2);
        assert_eq!(generated("\"./a\"").unwrap(), (vec!["6f".to_owned()], 2));
        assert_eq!(generated("\"6f=./a\", \"./b\"").unwrap().0, ["6f", "6d"]);
        assert_eq!(generated("").unwrap().1, 0);
        let error = generated("\"5d=./a\"").unwrap_err().to_string();
        assert!(error.contains("6d"), "{error}");
    }
}
