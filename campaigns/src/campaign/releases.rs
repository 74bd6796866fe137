//! The releases that random trials can have: those that the user gave a program or image for.

use anyhow::ensure;
use keyquake_plan::Programs;
use keyquake_plan::version::newest;
use keyquake_trials::programs::split_release;
use keyquake_trials::progress::warn;

use super::file::CampaignFile;

/// Leaves the releases without a program out of random trials, and returns their words. A program that was given for no
/// release by name is one release too: it counts as the newest of those without an own program.
pub fn leave_out_missing(
    file: &mut CampaignFile,
    programs: &Programs,
) -> anyhow::Result<Vec<String>> {
    // A built-in store has all of its releases, and another one without any program is refused by its first trial.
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
        // Names without an order say nothing of which release the program is.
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
        "there is a program for none of the releases {}: `binary` must name one of them, or be a path alone",
        missing.join(", ")
    );
    file.combine.release = present;
    Ok(missing)
}

/// Says on standard error which releases no trial has.
pub fn warn_of_missing(releases: &[String]) {
    if !releases.is_empty() {
        warn(format_args!(
            "no random trial has release {}, as there is no program for it: add `RELEASE=PATH` to `binary`, or \
             take it out of `release`",
            releases.join(" or ")
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_releases_with_a_program_are_drawn() {
        let drawn = |binary: &str| {
            let text = format!(
                "format = 1\nsystem = \"elastickv\"\nbinary = [{binary}]\n\
                 [combine]\nrelease = [\"6f\", \"6d\", \"n1=6b,n2=6f,n3=6f\"]\n"
            );
            let mut file = CampaignFile::parse(&text).unwrap();
            let programs = file.programs().unwrap();
            let missing = leave_out_missing(&mut file, &programs);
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
