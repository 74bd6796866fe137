//! Formats options for the command line that repeats a campaign or gate.

use keyquake_results::shell_quote;

/// Returns `OPTION VALUE` for each value of each option.
pub fn quoted_options(options: &[(&str, &[String])]) -> Vec<String> {
    Vec::from_iter(options.iter().flat_map(|(option, values)| {
        values
            .iter()
            .map(move |value| format!("{option} {}", shell_quote(value.as_ref())))
    }))
}
