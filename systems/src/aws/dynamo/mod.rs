//! The DynamoDB client. Registers, lists and accounts are items in four tables, so that transactions span tables. A
//! listing is a partition of a fifth table.

mod items;
mod listings;
mod lists;
mod registers;
mod transactions;

use std::sync::Arc;

use async_trait::async_trait;
use elle_rs::history::Action;
use keyquake_formats::canary::Canary;
use keyquake_workloads::{Client, Completion, ObjectAction};
use serde_json::{Value as Json, json};

pub(crate) use self::items::TABLES;
use self::items::{KEY, LISTINGS, SORT_KEY};
use self::registers::Consistency;
use super::endpoint::{Endpoint, RequestError};
use super::resources::Resources;
use crate::errors::Effect;

pub(super) struct DynamoClient {
    pub endpoint: Endpoint,
    pub canary: Canary,
    pub resources: Arc<Resources>,
}

#[async_trait]
impl Client for DynamoClient {
    async fn invoke(&mut self, action: &Action) -> Completion {
        let done = match action {
            Action::Txn { steps } => lists::perform(self, steps).await,
            _ => registers::perform(self, action, Consistency::Strong).await,
        };
        done.unwrap_or_else(|error| error.completion(Effect::of(action)))
    }

    async fn invoke_object(&mut self, action: &ObjectAction) -> Completion<ObjectAction> {
        let done = match action {
            ObjectAction::Write { .. } | ObjectAction::LateRead { .. } => {
                registers::perform_late(self, action).await
            }
            ObjectAction::Txn { .. }
            | ObjectAction::Transfer { .. }
            | ObjectAction::Balances { .. } => transactions::perform(self, action).await,
            _ => listings::perform(self, action).await,
        };
        done.unwrap_or_else(|error| error.completion(Effect::of_object(action)))
    }
}

impl DynamoClient {
    /// Sends a request for a single table.
    async fn call(&self, operation: &str, body: Json) -> Result<Json, RequestError> {
        self.ensure_table(&body).await?;
        let result = self.endpoint.call(operation, &body).await;
        self.resources.notice_missing(result)
    }

    /// Sends a conditional request. Returns `None` if the condition failed.
    async fn call_if(&self, operation: &str, body: Json) -> Result<Option<Json>, RequestError> {
        match self.call(operation, body).await {
            Err(error) if error.code() == "ConditionalCheckFailedException" => Ok(None),
            result => result.map(Some),
        }
    }

    /// Reads items atomically. Each result has the field `Item` if the item exists.
    async fn get_all(&self, mut parts: Vec<Json>) -> Result<Vec<Json>, RequestError> {
        let requested = parts.len();
        if let [only] = &mut parts[..] {
            only["ConsistentRead"] = json!(true);
            return Ok(vec![self.call("GetItem", only.take()).await?]);
        }
        let response = self.transact("TransactGetItems", "Get", parts).await?;
        match response["Responses"].as_array() {
            Some(items) if items.len() == requested => Ok(items.clone()),
            _ => Err(RequestError::Unexpected(format!(
                "expected one result for each requested item ({requested}), but got {response}"
            ))),
        }
    }

    /// Updates items atomically.
    async fn update_all(&self, mut parts: Vec<Json>) -> Result<Json, RequestError> {
        match &mut parts[..] {
            [only] => self.call("UpdateItem", only.take()).await,
            _ => self.transact("TransactWriteItems", "Update", parts).await,
        }
    }

    async fn transact(
        &self,
        operation: &str,
        kind: &str,
        parts: Vec<Json>,
    ) -> Result<Json, RequestError> {
        for part in &parts {
            self.ensure_table(part).await?;
        }
        let items: Json = parts.into_iter().map(|part| json!({kind: part})).collect();
        let body = json!({"TransactItems": items});
        let result = self.endpoint.call(operation, &body).await;
        self.resources.notice_missing(result)
    }

    /// Creates the table that a request accesses, unless it exists.
    async fn ensure_table(&self, request: &Json) -> Result<(), RequestError> {
        let table = request["TableName"].as_str().unwrap_or_default();
        let make = async {
            let keys = [(KEY, "HASH"), (SORT_KEY, "RANGE")];
            let keys = &keys[..if table == LISTINGS { 2 } else { 1 }];
            let definition = |(name, _): &_| json!({"AttributeName": name, "AttributeType": "S"});
            let role = |(name, role): &_| json!({"AttributeName": name, "KeyType": role});
            let body = json!({
                "TableName": table,
                "AttributeDefinitions": Json::from_iter(keys.iter().map(definition)),
                "KeySchema": Json::from_iter(keys.iter().map(role)),
                "BillingMode": "PAY_PER_REQUEST",
            });
            match self.endpoint.call("CreateTable", &body).await {
                Err(error) if error.code() != "ResourceInUseException" => Err(error),
                _ => Ok(table.to_owned()),
            }
        };
        self.resources.address(table, make).await.map(drop)
    }
}
