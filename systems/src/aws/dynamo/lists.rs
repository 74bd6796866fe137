//! Lists, accessed by transactions that contain only reads or only appends.

use elle_rs::history::{Action, Key, Step};
use keyquake_workloads::Completion;
use serde_json::{Value as Json, json};

use super::DynamoClient;
use super::items::{item, read_string, string};
use crate::aws::endpoint::RequestError;
use crate::aws::unsupported;
use crate::encoding::{self, ValueReader};

/// The attribute that holds a list's elements.
const LIST: &str = "l";

pub(super) async fn perform(
    client: &DynamoClient,
    steps: &[Step],
) -> Result<Completion, RequestError> {
    let is_append = |step: &Step| matches!(step, Step::Append { .. });
    let keys = lists(steps);
    let mut steps = steps.to_vec();
    if steps.iter().all(is_append) {
        let parts = keys.iter().map(|key| append(client, *key, &steps));
        client.update_all(parts.collect()).await?;
        return Ok(Completion::Ok(Action::Txn { steps }));
    }
    if steps.iter().any(is_append) {
        return Ok(unsupported(&Action::Txn { steps }));
    }
    let parts = keys.iter().map(|key| item(*key, encoding::list(*key)));
    let found = client.get_all(parts.collect()).await?;
    let mut reader = ValueReader::new(&client.canary);
    for (key, found) in keys.into_iter().zip(found) {
        let mut read = |attribute| read_string(&mut reader, key, attribute);
        let elements = match found.get("Item").map(|item| &item[LIST]["L"]) {
            None => Vec::new(),
            Some(Json::Array(elements)) => elements.iter().map(read).collect(),
            Some(_) => vec![read(&found)],
        };
        for step in &mut steps {
            if let Step::Read {
                key: read_key,
                list,
            } = step
                && *read_key == key
            {
                *list = Some(elements.clone());
            }
        }
    }
    Ok(reader.completion(Action::Txn { steps }))
}

/// Returns the distinct lists that the steps access. DynamoDB rejects a transaction that names an item twice.
fn lists(steps: &[Step]) -> Vec<Key> {
    let mut keys: Vec<Key> = Vec::new();
    for step in steps {
        let (Step::Append { key, .. } | Step::Read { key, .. }) = step;
        if !keys.contains(key) {
            keys.push(*key);
        }
    }
    keys
}

/// Builds a single update that appends all new elements of this list.
fn append(client: &DynamoClient, list: Key, steps: &[Step]) -> Json {
    let elements = steps.iter().filter_map(|step| match step {
        Step::Append { key, value } if *key == list => Some(string(&client.canary, *key, *value)),
        _ => None,
    });
    let elements: Vec<Json> = elements.collect();
    let mut body = item(list, encoding::list(list));
    body["UpdateExpression"] = json!(format!(
        "SET {LIST} = list_append(if_not_exists({LIST}, :none), :new)"
    ));
    body["ExpressionAttributeValues"] = json!({":none": {"L": []}, ":new": {"L": elements}});
    body
}
