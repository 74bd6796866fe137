//! HTTP requests, each sent at most once: without retries, redirects and proxies.

use std::time::Duration;

use keyquake_workloads::ClientError;
use reqwest::{Client, redirect, retry};

use crate::errors;

/// A client of one node, with a connection that it keeps.
pub(super) fn client(connect_timeout: Duration) -> Client {
    Client::builder()
        .connect_timeout(connect_timeout)
        .pool_max_idle_per_host(1)
        .no_proxy()
        .redirect(redirect::Policy::none())
        // If the node closed the kept connection before anything of a request was written, the
        // request still goes over a new one.
        .retry(retry::never())
        .build()
        .expect("only TLS, which this build leaves out, can fail to start")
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
