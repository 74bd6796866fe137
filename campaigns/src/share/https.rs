//! The HTTP client of buckets. It is made of what this program has for other protocols, and of TLS.

use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use http_body_util::BodyExt;
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connect, HttpConnector as Plain};
use hyper_util::rt::TokioExecutor;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientOptions, Result};
use rustls::crypto::ring;

/// How long a connection may take to open.
const CONNECT: Duration = Duration::from_secs(10);

/// Makes the client of a bucket.
#[derive(Debug)]
pub struct BucketConnector {
    /// Whether the bucket is reached without TLS: then this machine may lack the certificates for it.
    pub is_plain: bool,
}

struct BucketClient<C>(Client<C, HttpRequestBody>);

impl<C> fmt::Debug for BucketClient<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BucketClient")
    }
}

impl HttpConnector for BucketConnector {
    fn connect(&self, _: &ClientOptions) -> Result<HttpClient> {
        let mut tcp = Plain::new();
        tcp.set_connect_timeout(Some(CONNECT));
        if self.is_plain {
            return Ok(client(tcp));
        }
        tcp.enforce_http(false);
        #[expect(deprecated, reason = "the newer provider takes minutes to build")]
        let provider = ring::default_provider();
        let tls = HttpsConnectorBuilder::new().with_provider_and_native_roots(provider);
        let tls = tls.map_err(|source| object_store::Error::Generic {
            store: "S3",
            source: format!("this machine has no certificates to check a server by: {source}")
                .into(),
        })?;
        // Credentials of a machine come from addresses without TLS.
        Ok(client(
            tls.https_or_http().enable_http1().wrap_connector(tcp),
        ))
    }
}

fn client<C: Connect + Clone + Send + Sync + 'static>(connector: C) -> HttpClient {
    let client = Client::builder(TokioExecutor::new()).build(connector);
    HttpClient::new(BucketClient(client))
}

#[async_trait]
impl<C: Connect + Clone + Send + Sync + 'static> HttpService for BucketClient<C> {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let answer = self.0.request(request).await.map_err(|error| {
            let kind = match error.is_connect() {
                true => HttpErrorKind::Connect,
                false => HttpErrorKind::Request,
            };
            HttpError::new(kind, error)
        })?;
        let cut_off = |error| HttpError::new(HttpErrorKind::Interrupted, error);
        Ok(answer.map(|body| HttpResponseBody::new(body.map_err(cut_off))))
    }
}
