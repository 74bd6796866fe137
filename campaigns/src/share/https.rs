//! The HTTP client for buckets. It reuses hyper and rustls, which avoids building object_store's default TLS provider.

use std::fmt;
use std::sync::OnceLock;
use std::time::Duration;

use async_trait::async_trait;
use http_body_util::BodyExt;
use hyper::http::uri::Scheme;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connect, HttpConnector as TcpConnector};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioExecutor;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientOptions, Result};
use rustls::crypto::ring;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Creates the client for a bucket.
#[derive(Debug)]
pub struct BucketConnector {
    /// Whether the endpoint uses plain HTTP, so that the host needs no root certificates.
    pub is_plain: bool,
}

impl HttpConnector for BucketConnector {
    fn connect(&self, _: &ClientOptions) -> Result<HttpClient> {
        if self.is_plain {
            return Ok(client(tcp()));
        }
        Ok(HttpClient::new(ProxyRouter::new(Matcher::from_env())?))
    }
}

/// Sends HTTPS requests through the proxy that `HTTPS_PROXY` and `NO_PROXY` select.
#[derive(Debug)]
struct ProxyRouter {
    proxies: Matcher,
    direct: HttpClient,
    tunneled: OnceLock<HttpClient>,
}

impl ProxyRouter {
    fn new(proxies: Matcher) -> Result<Self> {
        Ok(ProxyRouter {
            proxies,
            direct: client(tls(tcp())?),
            tunneled: OnceLock::new(),
        })
    }

    fn tunneled(&self, proxy: &Intercept) -> Result<&HttpClient> {
        if let Some(client) = self.tunneled.get() {
            return Ok(client);
        }
        let mut tunnel = Tunnel::new(proxy.uri().clone(), tls(tcp())?);
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        let tunneled = client(tls(tunnel)?);
        Ok(self.tunneled.get_or_init(|| tunneled))
    }
}

#[async_trait]
impl HttpService for ProxyRouter {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // Credential endpoints use plain HTTP on link-local addresses, which a proxy can't reach.
        let is_https = request.uri().scheme() == Some(&Scheme::HTTPS);
        let client = match self.proxies.intercept(request.uri()).filter(|_| is_https) {
            Some(proxy) => self
                .tunneled(&proxy)
                .map_err(|error| HttpError::new(HttpErrorKind::Connect, error))?,
            None => &self.direct,
        };
        client.execute(request).await
    }
}

fn tcp() -> TcpConnector {
    let mut tcp = TcpConnector::new();
    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
    tcp.enforce_http(false);
    tcp
}

fn tls<C>(inner: C) -> Result<HttpsConnector<C>> {
    #[expect(
        deprecated,
        reason = "the recommended TLS provider takes minutes to build"
    )]
    let provider = ring::default_provider();
    let builder = HttpsConnectorBuilder::new()
        .with_provider_and_native_roots(provider)
        .map_err(|source| object_store::Error::Generic {
            store: "S3",
            source: format!("this host has no root certificates: {source}").into(),
        })?;
    Ok(builder.https_or_http().enable_http1().wrap_connector(inner))
}

struct BucketClient<C>(Client<C, HttpRequestBody>);

impl<C> fmt::Debug for BucketClient<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BucketClient")
    }
}

fn client<C: Connect + Clone + Send + Sync + 'static>(connector: C) -> HttpClient {
    let client = Client::builder(TokioExecutor::new()).build(connector);
    HttpClient::new(BucketClient(client))
}

#[async_trait]
impl<C: Connect + Clone + Send + Sync + 'static> HttpService for BucketClient<C> {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.0.request(request).await.map_err(|error| {
            let kind = if error.is_connect() {
                HttpErrorKind::Connect
            } else {
                HttpErrorKind::Request
            };
            HttpError::new(kind, error)
        })?;
        let interrupted = |error| HttpError::new(HttpErrorKind::Interrupted, error);
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(interrupted))))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    #[tokio::test]
    async fn an_https_request_is_tunneled_through_the_proxy() {
        // The same listener acts as both the proxy and the bucket, so that the test can never contact any other
        // address.
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let first_line = thread::spawn(move || {
            let mut line = vec![];
            let mut connection = BufReader::new(listener.accept().unwrap().0);
            line.extend(connection.fill_buf().unwrap());
            String::from_utf8_lossy(&line).into_owned()
        });
        let proxies = Matcher::builder().https(format!("http://{address}"));
        let request = hyper::Request::get(format!("https://{address}/bucket"))
            .body(HttpRequestBody::empty())
            .unwrap();
        let router = ProxyRouter::new(proxies.build_strict().unwrap()).unwrap();
        assert!(router.call(request).await.is_err());
        let line = first_line.join().unwrap();
        assert!(line.starts_with(&format!("CONNECT {address} ")), "{line}");
    }
}
