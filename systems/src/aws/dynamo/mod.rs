//! DynamoDB: registers, lists and accounts are items of four tables, so that transactions span tables. A listing is a
//! partition of a fifth one.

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
    /// Makes a call on one table.
    async fn call(&self, operation: &str, body: Json) -> Result<Json, RequestError> {
        self.need_table(&body).await?;
        let answer = self.endpoint.call(operation, &body).await;
        self.resources.notice_missing(answer)
    }

    /// Makes a call with a condition; `None` if that did not hold.
    async fn call_if(&self, operation: &str, body: Json) -> Result<Option<Json>, RequestError> {
        match self.call(operation, body).await {
            Err(error) if error.code() == "ConditionalCheckFailedException" => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Reads items in one atomic step. Each of the results has the field `Item` if there is one.
    async fn get_all(&self, mut parts: Vec<Json>) -> Result<Vec<Json>, RequestError> {
        let asked = parts.len();
        if let [only] = &mut parts[..] {
            only["ConsistentRead"] = json!(true);
            return Ok(vec![self.call("GetItem", only.take()).await?]);
        }
        let answer = self.transact("TransactGetItems", "Get", parts).await?;
        match answer["Responses"].as_array() {
            Some(items) if items.len() == asked => Ok(items.clone()),
            _ => Err(RequestError::Unexpected(format!(
                "{asked} items were asked for: {answer}"
            ))),
        }
    }

    /// Updates items in one atomic step.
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
            self.need_table(part).await?;
        }
        let items: Json = parts.into_iter().map(|part| json!({kind: part})).collect();
        let body = json!({"TransactItems": items});
        let answer = self.endpoint.call(operation, &body).await;
        self.resources.notice_missing(answer)
    }

    /// Makes the table of a request, unless there is one.
    async fn need_table(&self, request: &Json) -> Result<(), RequestError> {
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
