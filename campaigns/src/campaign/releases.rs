//! Restricts random trials to the releases for which the user provided a binary or image.

use anyhow::ensure;
use keyquake_plan::Programs;
use keyquake_plan::version::newest;
use keyquake_trials::programs::split_release;
use keyquake_trials::progress::warn;

use super::file::CampaignFile;

/// Removes the releases that have no binary from the values for random trials, and returns them. A binary without a
/// release name counts as the newest release that has no binary of its own.
pub fn drop_missing_releases(
    file: &mut CampaignFile,
    programs: &Programs,
) -> anyhow::Result<Vec<String>> {
    // A built-in store has all its releases. For another store without any binary, the first trial reports the error.
    if programs.all().next().is_none() {
        return Ok(Vec::new());
    }
    let of_word = |word: &str| -> Vec<String> {
        let parts = word.split(',').map(|part| split_release(part).1);
        parts.map(|release| release.trim().to_owned()).collect()
    };
    let words = file.combine.release.iter();
    let all: Vec<String> = words.flat_map(|word| of_word(word)).collect();
    let unnamed = all.iter().filter(|release| !programs.names(release));
    let Ok(newest) = newest(unnamed.map(String::as_str)) else {
        // If the release names have no order, the release of the unnamed binary cannot be determined.
        return Ok(Vec::new());
    };
    let has_program = |release: &String| {
        let is_newest = newest == Some(release.as_str());
        programs.names(release) || is_newest && programs.of(release).is_some()
    };
    let words = std::mem::take(&mut file.combine.release).into_iter();
    let (present, missing): (Vec<_>, Vec<_>) =
        words.partition(|word| of_word(word).iter().all(has_program));
    ensure!(
        missing.is_empty() || !present.is_empty(),
        "none of the releases {} has a binary; set `binary` to `RELEASE=PATH` for one of them, or to a plain path",
        missing.join(", ")
    );
    file.combine.release = present;
    Ok(missing)
}

/// Prints a warning about the releases that random trials skip.
pub fn warn_of_missing(releases: &[String]) {
    if !releases.is_empty() {
        warn(format_args!(
            "random trials skip release {}, which has no binary; add `RELEASE=PATH` to `binary`, or remove it from \
             `release`",
            releases.join(" or ")
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skips_releases_without_a_binary() {
        let drawn = |binary: &str| {
            let text = format!(
                "format = 1\nsystem = \"elastickv\"\nbinary = [{binary}]\n\
                 [combine]\nrelease = [\"6f\", \"6d\", \"n1=6b,n2=6f,n3=6f\"]\n"
            );
            let mut file = CampaignFile::parse(&text).unwrap();
            let programs = file.programs().unwrap();
            let missing = drop_missing_releases(&mut file, &programs);
            missing.map(|missing| (file.combine.release, missing.len()))
        };
        assert_eq!(drawn("\"6F=./a\"").unwrap(), (vec!["6f".to_owned()], 2));
        assert_eq!(drawn("\"6b=./a\", \"6f=./b\"").unwrap().0.len(), 2);
        assert_eq!(drawn("\"./a\"").unwrap(), (vec!["6f".to_owned()], 2));
        assert_eq!(drawn("\"6f=./a\", \"./b\"").unwrap().0, ["6f", "6d"]);
        assert_eq!(drawn("").unwrap().1, 0);
        let error = drawn("\"5d=./a\"").unwrap_err().to_string();
        assert!(error.contains("6d"), "{error}");
    }
}
