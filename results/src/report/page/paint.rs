//! Copies chart colors from the style sheet into SVG presentation attributes. The style sheet still takes precedence.
//! The attributes keep shapes from rendering as black boxes in viewers that block styles, as Jenkins does for archived
//! files.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::STYLE;

/// The CSS properties that are also SVG presentation attributes.
const ATTRIBUTES: [&str; 10] = [
    "fill",
    "fill-opacity",
    "font-size",
    "font-weight",
    "paint-order",
    "stroke",
    "stroke-dasharray",
    "stroke-linecap",
    "stroke-linejoin",
    "stroke-width",
];

/// The attributes for each class, extracted from style sheet rules of the form `svg .band { … }`. They use the light
/// color scheme, because an unstyled page has a white background.
static OF_CLASSES: LazyLock<BTreeMap<&str, String>> = LazyLock::new(|| {
    let (_, root) = STYLE.split_once(":root {").unwrap_or_default();
    let (root, _) = root.split_once('}').unwrap_or_default();
    let colours: BTreeMap<&str, &str> = declarations(root).collect();
    let mut classes: BTreeMap<&str, String> = BTreeMap::new();
    for rule in STYLE.split('}') {
        let Some((selectors, body)) = rule.rsplit_once('{') else {
            continue;
        };
        let attributes: String = declarations(body)
            .filter(|(name, _)| ATTRIBUTES.contains(name))
            .map(|(name, value)| {
                let variable = value.strip_prefix("var(").and_then(|v| v.strip_suffix(')'));
                let value = variable
                    .and_then(|name| colours.get(name))
                    .unwrap_or(&value);
                format!(" {name}=\"{value}\"")
            })
            .collect();
        for selector in selectors.split(',') {
            if let Some(class) = selector.trim().strip_prefix("svg .") {
                classes.entry(class).or_default().push_str(&attributes);
            }
        }
    }
    classes
});

fn declarations(body: &str) -> impl Iterator<Item = (&str, &str)> {
    let declarations = body.split(';').filter_map(|one| one.split_once(':'));
    declarations.map(|(name, value)| (name.trim(), value.trim()))
}

/// Adds the presentation attributes to each shape in a page. The search for `class="` matches only markup, because
/// quotes in text are escaped.
pub fn painted(markup: &str) -> String {
    const CLASS: &str = " class=\"";
    let mut page = String::with_capacity(markup.len() * 5 / 4);
    let mut parts = markup.split(CLASS);
    page.push_str(parts.next().unwrap_or_default());
    for part in parts {
        let (class, rest) = part.split_once('"').unwrap_or((part, ""));
        page.extend([CLASS, class, "\""]);
        page.push_str(OF_CLASSES.get(class).map_or("", String::as_str));
        page.push_str(rest);
    }
    page
}
