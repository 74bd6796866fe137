//! HTTP requests that are sent at most once, with no retries, redirects or proxies.

use std::time::Duration;

use keyquake_workloads::ClientError;
use reqwest::{Client, RequestBuilder, redirect, retry};

use crate::errors;

/// Creates a client for one node that keeps a persistent connection.
pub(super) fn client(connect_timeout: Duration) -> Client {
    Client::builder()
        .connect_timeout(connect_timeout)
        .pool_max_idle_per_host(1)
        .no_proxy()
        .redirect(redirect::Policy::none())
        // Even without retries, the client switches to a new connection if the node closed the idle one before any part
        // of the request was written.
        .retry(retry::never())
        .build()
        .expect("only TLS can fail to initialize, and this build has none")
}

pub(super) fn with_headers(
    request: RequestBuilder,
    headers: &[(String, String)],
) -> RequestBuilder {
    headers.iter().fold(request, |request, (name, value)| {
        request.header(name, value)
    })
}

/// Converts the error of a request that got no complete response.
pub(super) fn error(error: reqwest::Error) -> ClientError {
    let error = error.without_url();
    if error.is_connect() || error.is_builder() {
        errors::connect_failed(&error)
    } else {
        errors::connection_lost(&error)
    }
}
