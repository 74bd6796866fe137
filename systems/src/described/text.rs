//! Templates in a store file, in which `{name}` is a placeholder for one of a node's values.

use std::collections::BTreeMap;

/// The values of placeholders by name.
pub(super) type Names = BTreeMap<String, String>;

/// Replaces each `{name}` placeholder. Other braces, such as those in JSON, and a shell's `${name}` are left unchanged.
/// On failure, returns the first unknown placeholder.
pub(super) fn fill(text: &str, names: &Names) -> Result<String, String> {
    let mut filled = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(brace) = rest.find('{') {
        let (before, from) = rest.split_at(brace);
        filled.push_str(before);
        let name = from[1..]
            .split_once('}')
            .map(|(name, _)| name)
            .filter(|name| is_name(name) && !before.ends_with('$'));
        let Some(name) = name else {
            filled.push('{');
            rest = &from[1..];
            continue;
        };
        filled.push_str(names.get(name).ok_or_else(|| name.to_owned())?);
        rest = &from[name.len() + 2..];
    }
    filled.push_str(rest);
    Ok(filled)
}

pub(super) fn is_name(text: &str) -> bool {
    let is_alphanumeric = |ch: char| ch.is_ascii_lowercase() || ch.is_ascii_digit();
    text.starts_with(|first: char| first.is_ascii_lowercase())
        && text
            .chars()
            .all(|one| is_alphanumeric(one) || "-.".contains(one))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_only_placeholders() {
        let names = [("ip", "127.0.0.1"), ("n1.client", "2379")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let names = Names::from(names);
        for (text, filled) in [
            ("http://{ip}:{n1.client}/", "http://127.0.0.1:2379/"),
            ("jetstream { dir: {ip} }", "jetstream { dir: 127.0.0.1 }"),
            (
                r#"{"key": {}, "a": "{ip}"}"#,
                r#"{"key": {}, "a": "127.0.0.1"}"#,
            ),
            ("${ip} {IP} {", "${ip} {IP} {"),
        ] {
            assert_eq!(fill(text, &names).as_deref(), Ok(filled));
        }
        assert_eq!(fill("{ip} {prot}", &names), Err("prot".to_owned()));
    }
}
