//! Lists the parts of a store file that determine what is executed on this host.

use serde_json::{Value, json};

use super::file::StoreFile;

/// The keys of commands, and of their arguments, environment, placeholders and files. A file can be a script.
const KEYS: [&str; 12] = [
    "all",
    "args",
    "beside",
    "command",
    "env",
    "envelopes",
    "files",
    "joins",
    "others",
    "program",
    "text",
    "values",
];

/// Returns one `KEY = JSON` line for each such part. The values of `secrets` are redacted.
pub(super) fn lines(file: &StoreFile) -> Vec<String> {
    let mut lines = Vec::new();
    let secrets = file
        .encryption
        .as_ref()
        .map_or(&[][..], |encryption| &encryption.secrets);
    collect(&description(file), &[], secrets, &mut lines);
    lines
}

/// Returns a store file without its directory, which may not be representable in JSON.
pub(super) fn description(file: &StoreFile) -> Value {
    json!(StoreFile {
        folder: None,
        ..file.clone()
    })
}

fn collect(value: &Value, path: &[&str], secrets: &[String], lines: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (key, field) in fields {
                collect(field, &[path, &[key]].concat(), secrets, lines);
            }
        }
        Value::Array(items) if items.iter().any(Value::is_object) => {
            for item in items {
                collect(item, path, secrets, lines);
            }
        }
        _ if path.iter().any(|key| KEYS.contains(key)) => {
            let is_secret =
                matches!(path, [.., "values", name] if secrets.iter().any(|secret| secret == name));
            let text = if is_secret {
                "(secret)".to_owned()
            } else {
                value.to_string()
            };
            lines.push(format!("{} = {text}", path.join(".").escape_debug()));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_nested_commands_and_redacts_secrets() {
        let file = r#"
            format = 1
            name = "store"
            ports = ["client"]
            start = { program = "sh", command = ["{binary}", "{files}/run"] }
            files.run.text = "a\nb"
            values.password = "hidden"
            init = [{ ask = { url = "http://{ip}" } }, { command = ["init"] }]
            tasks."a\nb".first = { ask = { command = ["query"] }, names = {} }
            clients.speaks = "redis"
            encryption = { envelopes = ["list"], secrets = ["password"] }
        "#;
        let mut listed = lines(&toml::from_str(file).unwrap());
        listed.sort();
        let expected = [
            r#"encryption.envelopes = ["list"]"#,
            r#"files.run.text = "a\nb""#,
            r#"init.command = ["init"]"#,
            r#"start.command = ["{binary}","{files}/run"]"#,
            r#"start.program = "sh""#,
            r#"tasks.a\nb.first.ask.command = ["query"]"#,
            "values.password = (secret)",
        ];
        assert_eq!(listed, expected);
    }
}
