//! Accessors for the JSON output of keyquake.

use serde_json::Value;

/// Returns the items of an array. keyquake omits most arrays when they are empty.
pub fn items(value: &Value) -> &[Value] {
    if value.is_null() {
        return &[];
    }
    value.as_array().expect("an array")
}

pub fn string(value: &Value) -> &str {
    value.as_str().expect("a string")
}
