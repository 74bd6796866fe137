//! Finds the name that a user probably meant.

/// The minimum length of a name that counts as part of another one.
const PART_MIN: usize = 3;

/// Returns the name that is most similar to `input`, or `None` if no name is similar.
pub fn nearest<'a>(input: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    similar(input, names).first().copied()
}

/// Returns the names of which `input` is a misspelling, followed by those that it abbreviates or extends.
pub(crate) fn similar<'a>(input: &str, names: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let normalize = |name: &str| name.to_lowercase().replace(['_', ' '], "-");
    let typed = normalize(input);
    let mut ranked = Vec::new();
    for name in names.into_iter().filter(|name| *name != input) {
        let known = normalize(name);
        let distance = strsim::osa_distance(&typed, &known);
        // Allow about one edit in four characters.
        let is_typo = distance <= (typed.len().max(known.len()) + 1) / 4;
        if is_typo || is_part(&typed, &known) || is_part(&known, &typed) {
            ranked.push((!is_typo, distance, name));
        }
    }
    ranked.sort_by_key(|&(is_partial, distance, _)| (is_partial, distance));
    ranked.into_iter().map(|(.., name)| name).collect()
}

/// Returns whether `part` occurs at the start of a word of `name`.
fn is_part(part: &str, name: &str) -> bool {
    part.len() >= PART_MIN && (name.starts_with(part) || name.contains(&format!("-{part}")))
}

/// Returns the clause to append to an error, which is empty without a suggestion.
pub fn hint(suggestion: Option<&str>) -> String {
    suggestion.map_or_else(String::new, |text| format!("; did you mean `{text}`?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_only_similar_names() {
        let names = [
            "kill",
            "pause",
            "full-disk",
            "lost-write",
            "nodes",
            "at",
            "LIN",
        ];
        for (input, expected) in [
            ("kil", "kill"),
            ("PAUSE", "pause"),
            ("pasue", "pause"),
            ("disk", "full-disk"),
            ("lost_wirtes", "lost-write"),
            ("lim", "LIN"),
        ] {
            assert_eq!(nearest(input, names), Some(expected), "{input}");
        }
        for input in ["known", "attempts", "x", "", "kill"] {
            assert_eq!(nearest(input, names), None, "{input}");
        }
    }
}
