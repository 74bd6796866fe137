//! The `listing` workload on DynamoDB. A listing is a set of elements that is stored as the items of one partition, and
//! is read with a single-page query or scan.

use elle_rs::history::{Key, Value};
use keyquake_workloads::{Completion, ObjectAction};
use serde_json::{Value as Json, json};

use super::DynamoClient;
use super::items::{KEY, LISTINGS, REGISTER, SORT_KEY, read_string, string};
use crate::aws::endpoint::RequestError;
use crate::aws::unsupported;
use crate::encoding::ValueReader;

pub(super) async fn perform(
    client: &DynamoClient,
    action: &ObjectAction,
) -> Result<Completion<ObjectAction>, RequestError> {
    let canary = client.canary.for_bodies();
    let mut reader = ValueReader::new(&canary);
    let mut completed = action.clone();
    match &mut completed {
        ObjectAction::Add {
            to, element, added, ..
        } => {
            let mut item = primary_key(to.key, *element);
            item[REGISTER] = string(&canary, to.key, *element);
            let is_new = format!("attribute_not_exists({KEY})");
            let body = json!({"TableName": LISTINGS, "Item": item, "ConditionExpression": is_new});
            *added = Some(client.call_if("PutItem", body).await?.is_some());
        }
        ObjectAction::Remove {
            from,
            element,
            removed,
        } => {
            let key = primary_key(from.key, *element);
            let body = json!({"TableName": LISTINGS, "Key": key, "ReturnValues": "ALL_OLD"});
            let deleted = client.call("DeleteItem", body).await?;
            *removed = Some(deleted["Attributes"].get(KEY).is_some());
        }
        ObjectAction::Contains {
            of,
            element,
            present,
            ..
        } => {
            let get = json!({"TableName": LISTINGS, "Key": primary_key(of.key, *element)});
            let found = client.get_all(vec![get]).await?;
            *present = Some(found.iter().any(|found| found.get("Item").is_some()));
        }
        ObjectAction::Elements { of, way, elements } => {
            let page = page(client, of.key, way.is_multiple_of(4), "ALL_ATTRIBUTES").await?;
            let items = page["Items"].as_array().into_iter().flatten();
            let read = items.map(|item| read_string(&mut reader, of.key, &item[REGISTER]));
            *elements = Some(read.collect());
        }
        ObjectAction::Size { of, size } => {
            let page = page(client, of.key, false, "COUNT").await?;
            let no_count =
                || RequestError::Unexpected(format!("unexpected response to a query: {page}"));
            *size = Some(page["Count"].as_u64().ok_or_else(no_count)?);
        }
        _ => return Ok(unsupported(action)),
    }
    Ok(reader.completion(completed))
}

fn partition(listing: Key) -> Json {
    json!({"S": format!("kq-o-{listing}")})
}

fn primary_key(listing: Key, element: Value) -> Json {
    json!({KEY: partition(listing), SORT_KEY: {"S": element.to_string()}})
}

/// Reads a complete listing. Only a single page is a consistent snapshot, so a paginated response is an error.
async fn page(
    client: &DynamoClient,
    listing: Key,
    by_scan: bool,
    select: &str,
) -> Result<Json, RequestError> {
    let (operation, expression) = if by_scan {
        ("Scan", "FilterExpression")
    } else {
        ("Query", "KeyConditionExpression")
    };
    let body = json!({
        "TableName": LISTINGS,
        expression: format!("{KEY} = :listing"),
        "ExpressionAttributeValues": {":listing": partition(listing)},
        "ConsistentRead": true,
        "Select": select,
    });
    let page = client.call(operation, body).await?;
    match page["LastEvaluatedKey"].get(KEY) {
        None => Ok(page),
        Some(_) => Err(RequestError::Paginated(format!(
            "the {operation} returned more than one page"
        ))),
    }
}
