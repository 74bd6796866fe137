//! The S3 client. A register is an object, and a listing is the set of objects with a common prefix.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use bytes::Bytes;
use elle_rs::history::{Action, Key, Value};
use keyquake_formats::canary::Canary;
use keyquake_workloads::{Client, Completion, ObjectAction, varied};
use reqwest::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::endpoint::{AwsResponse, Endpoint, HttpRequest, RequestError};
use super::resources::Resources;
use super::unsupported;
use crate::encoding::{self, ValueReader};
use crate::errors::Effect;

/// The number of buckets. Keys are spread over several buckets because two writes to the same bucket conflict in
/// elastickv.
pub(crate) const BUCKETS: Key = 8;
/// The minimum size of every part except the last. Longer values use a multipart upload.
const PART_BYTES: usize = 5 << 20;
/// Every Nth value uses a multipart upload even if it fits in a single part, so that such uploads often overlap with
/// faults.
const IN_PARTS_EVERY: Value = 8;
/// The number of ETags cached for each key.
const ETAGS_PER_KEY: usize = 1_024;
const NO_OBJECTS_ETAG: &str = "\"00000000000000000000000000000000\"";

pub(crate) fn bucket_name(key: Key) -> String {
    format!("keyquake-bucket-{}", key % BUCKETS)
}

/// The ETags of each key's latest values. A conditional write identifies the expected value by its ETag, which only
/// the store can provide.
#[derive(Default)]
pub(super) struct Etags(Mutex<HashMap<Key, VecDeque<(Value, String)>>>);

impl Etags {
    fn of(&self, key: Key, value: Value) -> Option<String> {
        let all = self.lock();
        let (_, etag) = all.get(&key)?.iter().find(|(known, _)| *known == value)?;
        Some(etag.clone())
    }

    fn note(&self, key: Key, value: Value, etag: Option<String>) {
        let mut all = self.lock();
        let latest = all.entry(key).or_default();
        if let Some(etag) = etag.filter(|_| latest.iter().all(|(known, _)| *known != value)) {
            latest.push_front((value, etag));
            latest.truncate(ETAGS_PER_KEY);
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Key, VecDeque<(Value, String)>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct S3Client {
    pub endpoint: Endpoint,
    pub canary: Canary,
    pub resources: Arc<Resources>,
    pub etags: Arc<Etags>,
}

#[async_trait]
impl Client for S3Client {
    async fn invoke(&mut self, action: &Action) -> Completion {
        let done = self.on_register(action).await;
        done.unwrap_or_else(|error| error.completion(Effect::of(action)))
    }

    async fn invoke_object(&mut self, action: &ObjectAction) -> Completion<ObjectAction> {
        let done = self.on_listing(action).await;
        done.unwrap_or_else(|error| error.completion(Effect::of_object(action)))
    }
}

impl S3Client {
    async fn on_register(&self, action: &Action) -> Result<Completion, RequestError> {
        let mut reader = ValueReader::new(&self.canary);
        let mut completed = action.clone();
        match &mut completed {
            Action::Read { key, value } => {
                if let Some(object) = self.get(*key, encoding::register(*key)).await? {
                    let mut read = reader.value(*key, &object.body);
                    if varied::is_varied(read)
                        && let Some(wrong) = self.mismatch(*key, read, &object).await?
                    {
                        read = reader.corrupt(wrong.as_bytes());
                    }
                    self.etags.note(*key, read, object.etag);
                    *value = Some(read);
                }
            }
            &mut Action::Write { key, value } => {
                let request = self.put(key, encoding::register(key), value);
                let etag = if request.body.len() > PART_BYTES || value % IN_PARTS_EVERY == 0 {
                    self.upload_in_parts(key, request).await?
                } else {
                    self.send(key, request).await?.etag
                };
                self.etags.note(key, value, etag);
            }
            Action::Cas {
                key,
                expected,
                value,
                swapped,
            } => {
                // If the ETag is unknown, the expected value was either never seen or replaced long ago. Send an ETag
                // that matches no object.
                let etag = self
                    .etags
                    .of(*key, *expected)
                    .unwrap_or_else(|| NO_OBJECTS_ETAG.to_owned());
                let request = self.put(*key, encoding::register(*key), *value);
                let written = self.send_if(*key, request, ("if-match", etag)).await?;
                *swapped = written.is_some();
                self.etags
                    .note(*key, *value, written.and_then(|put| put.etag));
            }
            Action::Swap { .. } | Action::Txn { .. } => return Ok(unsupported(action)),
        }
        Ok(reader.completion(completed))
    }

    /// Verifies the headers of an object with a varied value, and reads a range of it. Describes the first mismatch.
    async fn mismatch(
        &self,
        key: Key,
        value: Value,
        object: &AwsResponse,
    ) -> Result<Option<String>, RequestError> {
        if object.content_type != content_type(value) {
            let found = object.content_type.as_deref().unwrap_or_default();
            return Ok(Some(format!("Content-Type: {found}")));
        }
        let etag = object.etag.as_deref().unwrap_or_default().trim_matches('"');
        if self
            .etags
            .of(key, value)
            .is_some_and(|known| known.trim_matches('"') != etag)
        {
            return Ok(Some(format!("ETag: {etag}")));
        }
        // In an object of several chunks, each form of the range crosses a chunk boundary.
        let length = object.body.len();
        let start = length / 4 * 3;
        let (range, end) = match value % 3 {
            0 => (format!("bytes={start}-{}", length - 3), length - 2),
            1 => (format!("bytes={start}-"), length),
            _ => (format!("bytes=-{}", length - start), length),
        };
        let mut request = HttpRequest::new(Method::GET, encoding::register(key));
        request.headers.push(("range", range.clone()));
        let part = self.send(key, request).await?;
        // Another ETag means that the object was replaced between the two requests.
        let is_wrong = part.etag == object.etag && part.body != object.body.slice(start..end);
        Ok(is_wrong.then(|| format!("other data for Range: {range}")))
    }

    async fn on_listing(
        &self,
        action: &ObjectAction,
    ) -> Result<Completion<ObjectAction>, RequestError> {
        let bodies = self.canary.for_bodies();
        let reads_body = matches!(action, ObjectAction::Contains { .. });
        let mut reader = ValueReader::new(if reads_body { &bodies } else { &self.canary });
        let mut completed = action.clone();
        // The name of an element's object ends with the element's value, so that listing the names is enough to detect
        // an element that was never written.
        let name = |key, element| prefix(key) + &self.canary.text(key, element);
        match &mut completed {
            ObjectAction::Add {
                to, element, added, ..
            } => {
                let request = HttpRequest {
                    body: encoding::value(&bodies, to.key, *element).into(),
                    ..self.put(to.key, name(to.key, *element), *element)
                };
                let is_new = ("if-none-match", "*".to_owned());
                *added = Some(self.send_if(to.key, request, is_new).await?.is_some());
            }
            ObjectAction::Remove { from, element, .. } => {
                let request = HttpRequest::new(Method::DELETE, name(from.key, *element));
                self.send(from.key, request).await?;
            }
            ObjectAction::Contains {
                of,
                element,
                present,
                ..
            } => {
                let object = self.get(of.key, name(of.key, *element)).await?;
                *present = Some(object.is_some());
                if let Some(object) = object {
                    reader.expect(of.key, *element, &object.body);
                }
            }
            ObjectAction::Elements { of, elements, .. } => {
                *elements = Some(self.list(of.key, &mut reader).await?);
            }
            ObjectAction::Size { of, size } => {
                *size = Some(self.list(of.key, &mut reader).await?.len() as u64);
            }
            _ => return Ok(unsupported(action)),
        }
        Ok(reader.completion(completed))
    }

    /// Sends a request to the bucket of `key`. The request's path is relative to that bucket.
    async fn send(&self, key: Key, request: HttpRequest) -> Result<AwsResponse, RequestError> {
        let bucket = format!("/{}", bucket_name(key));
        let make = async {
            let request = HttpRequest::new(Method::PUT, &bucket);
            match self.endpoint.send(request).await {
                Err(error) if !error.code().starts_with("BucketAlready") => Err(error),
                _ => Ok(bucket.clone()),
            }
        };
        let bucket = self.resources.address(&bucket, make).await?;
        let path = if request.path.is_empty() {
            bucket
        } else {
            format!("{bucket}/{}", request.path)
        };
        let result = self.endpoint.send(HttpRequest { path, ..request }).await;
        self.resources.notice_missing(result)
    }

    /// Sends a conditional write. Returns `None` if the condition failed.
    async fn send_if(
        &self,
        key: Key,
        mut request: HttpRequest,
        condition: (&'static str, String),
    ) -> Result<Option<AwsResponse>, RequestError> {
        request.headers.push(condition);
        match self.send(key, request).await {
            Err(error) if ["PreconditionFailed", "NoSuchKey"].contains(&error.code()) => Ok(None),
            result => result.map(Some),
        }
    }

    async fn get(&self, key: Key, name: String) -> Result<Option<AwsResponse>, RequestError> {
        match self.send(key, HttpRequest::new(Method::GET, name)).await {
            Err(error) if error.code() == "NoSuchKey" => Ok(None),
            result => result.map(Some),
        }
    }

    fn put(&self, key: Key, name: String, value: Value) -> HttpRequest {
        HttpRequest {
            headers: Vec::from_iter(content_type(value).map(|name| ("content-type", name))),
            body: encoding::value(&self.canary, key, value).into(),
            ..HttpRequest::new(Method::PUT, name)
        }
    }

    /// Performs a `PUT` as a multipart upload and returns the object's ETag. Only the final request can change the
    /// object.
    async fn upload_in_parts(
        &self,
        key: Key,
        put: HttpRequest,
    ) -> Result<Option<String>, RequestError> {
        #[derive(Deserialize)]
        struct UploadResponse {
            #[serde(rename = "UploadId")]
            id: Option<String>,
            #[serde(rename = "ETag")]
            etag: Option<String>,
        }
        let request = |method, query, body| HttpRequest {
            query,
            body,
            ..HttpRequest::new(method, &put.path)
        };
        let upload_parts = async {
            let mut initiate =
                request(Method::POST, vec![("uploads", String::new())], Bytes::new());
            initiate.headers.clone_from(&put.headers);
            let initiated: UploadResponse = xml(&self.send(key, initiate).await?.body)?;
            let upload = ("uploadId", initiated.id.unwrap_or_default());
            let mut parts = String::new();
            // Even an empty value needs one part.
            for (number, start) in (1..).zip((0..put.body.len().max(1)).step_by(PART_BYTES)) {
                let body = put
                    .body
                    .slice(start..put.body.len().min(start + PART_BYTES));
                let query = vec![("partNumber", format!("{number}")), upload.clone()];
                let part = self.send(key, request(Method::PUT, query, body)).await?;
                let etag = part.etag.unwrap_or_default();
                parts +=
                    &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
            }
            Ok::<_, RequestError>((upload, parts))
        };
        let uploaded = upload_parts.await;
        let (upload, parts) = uploaded.map_err(|error| error.before_operation("no-upload"))?;
        let body = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        let complete = request(Method::POST, vec![upload], body.into());
        let response = self.send(key, complete).await?;
        // This call may return status 200 and then report an error in the body.
        match xml::<UploadResponse>(&response.body)?.etag {
            None => Err(RequestError::refused(200, &response.body)),
            etag => Ok(etag),
        }
    }

    /// Returns the elements of a listing, which must fit on one page.
    async fn list(
        &self,
        key: Key,
        reader: &mut ValueReader<'_>,
    ) -> Result<Vec<Value>, RequestError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct ListingPage {
            is_truncated: bool,
            #[serde(default)]
            contents: Vec<ListedObject>,
        }
        #[derive(Deserialize)]
        struct ListedObject {
            #[serde(rename = "Key")]
            name: String,
        }
        let prefix = prefix(key);
        let request = HttpRequest {
            query: vec![("list-type", "2".to_owned()), ("prefix", prefix.clone())],
            ..HttpRequest::new(Method::GET, "")
        };
        let page: ListingPage = xml(&self.send(key, request).await?.body)?;
        if page.is_truncated {
            let text = format!("the listing of {prefix} returned more than one page");
            return Err(RequestError::Paginated(text));
        }
        let element = |ListedObject { name }: &ListedObject| {
            reader.value(key, name.strip_prefix(&prefix).unwrap_or(name).as_bytes())
        };
        Ok(page.contents.iter().map(element).collect())
    }
}

fn content_type(value: Value) -> Option<String> {
    varied::is_varied(value).then(|| format!("application/x-keyquake-{value}"))
}

fn prefix(listing: Key) -> String {
    format!("kq-o-{listing}/")
}

fn xml<T: DeserializeOwned>(body: &[u8]) -> Result<T, RequestError> {
    let read = quick_xml::de::from_reader(body);
    read.map_err(|error| {
        RequestError::Unexpected(format!("unexpected XML in the response: {error}"))
    })
}
