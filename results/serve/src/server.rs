//! The HTTP server. It listens only on loopback and rejects cross-origin requests.

use std::convert::Infallible;
use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::{
    ALLOW, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, HeaderName,
    ORIGIN, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use keyquake_runner::with_causes;
use maud::html;
use percent_encoding::percent_decode_str;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;

use super::layout::{Medium, POLICY, Page, segment, up, with_navigation};
use super::pages;
use super::site::Site;

/// The accepted host names. Others are rejected because another site could reach this server through DNS rebinding.
const HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];
/// Prevents other pages from embedding a response.
const NOT_EMBEDDED: &str = "frame-ancestors 'none'";
/// The policy for the files of a run, which allows inline styles and nothing else.
const FILE_POLICY: &str =
    "default-src 'none'; style-src 'unsafe-inline'; sandbox; frame-ancestors 'none'";
const HTML: &str = "text/html; charset=utf-8";
/// The number of bytes read from a file at a time.
const CHUNK_BYTES: usize = 64 * 1024;
/// The delay after `accept` fails, for example because no file descriptor is free.
const PAUSE: Duration = Duration::from_millis(100);

/// Serves requests until the process exits. Calls `ready` with the URL once the server is listening.
pub fn serve(site: &Arc<Site>, port: u16, ready: impl FnOnce(&str)) -> anyhow::Result<Infallible> {
    let runtime = tokio::runtime::Runtime::new().context("failed to start the server")?;
    runtime.block_on(async {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
            .await
            .with_context(|| {
                format!("failed to listen on port {port}; use --port to choose another one")
            })?;
        let port = listener
            .local_addr()
            .context("failed to get the listening port")?
            .port();
        ready(&format!("http://127.0.0.1:{port}/"));
        // The router has no routes, because `pages` resolves URLs for both the server and the export.
        let app = Router::new()
            .fallback(handle)
            .with_state((site.clone(), port));
        // This loop replaces `axum::serve`, which sets no timeout and so would keep a connection open forever if the
        // client never finished its request.
        loop {
            let Ok((connection, _)) = listener.accept().await else {
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .serve_connection(
                    TokioIo::new(connection),
                    TowerToHyperService::new(app.clone()),
                );
            // The result is ignored, because a browser may close its connection at any time.
            tokio::spawn(connection);
        }
    })
}

async fn handle(
    State((site, port)): State<(Arc<Site>, u16)>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let depth = uri.path().matches('/').count().saturating_sub(1);
    let error_response = |status, why: &str| error_response(status, why, depth);
    if let Err(why) = check_origin(&uri, &headers, port) {
        return error_response(StatusCode::FORBIDDEN, why);
    }
    if ![Method::GET, Method::HEAD].contains(&method) {
        let page = error_response(
            StatusCode::METHOD_NOT_ALLOWED,
            "Only GET and HEAD requests are supported.",
        );
        return ([(ALLOW, "GET, HEAD")], page).into_response();
    }
    let failed = |why: &str| error_response(StatusCode::INTERNAL_SERVER_ERROR, why);
    match tokio::task::spawn_blocking(move || respond(&site, &uri, depth)).await {
        Ok(Ok(response)) => response,
        Ok(Err(error)) => failed(&with_causes(&error)),
        Err(_) => {
            failed("Failed to render this page. See the server's terminal output for details.")
        }
    }
}

/// Rejects requests that have a foreign `Host` or `Origin` header.
fn check_origin(uri: &Uri, headers: &HeaderMap, port: u16) -> Result<(), &'static str> {
    let is_own = |host: &str| {
        let own = HOSTS.iter().find_map(|name| host.strip_prefix(name));
        own == Some(&format!(":{port}")) || (port == 80 && own == Some(""))
    };
    let mut hosts = headers.get_all(HOST).iter();
    let host = hosts.next().and_then(|host| host.to_str().ok());
    let authority = uri
        .authority()
        .is_none_or(|authority| is_own(authority.as_str()));
    if !host.is_some_and(is_own) || hosts.next().is_some() || !authority {
        return Err("Use 127.0.0.1 or localhost, with the server's port, to reach this server.");
    }
    let is_foreign = |origin: &HeaderValue| {
        let origin = origin.to_str().ok();
        let host = origin.and_then(|origin| origin.strip_prefix("http://"));
        !host.is_some_and(is_own)
    };
    if headers.get_all(ORIGIN).iter().any(is_foreign) {
        Err("Cross-origin requests are not allowed.")
    } else {
        Ok(())
    }
}

fn respond(site: &Arc<Site>, uri: &Uri, depth: usize) -> anyhow::Result<Response> {
    let path = uri.path().trim_start_matches('/').split('/');
    let address: Result<Vec<_>, _> = path
        .map(|part| percent_decode_str(part).decode_utf8())
        .collect();
    let Ok(address) = address else {
        return Ok(error_response(
            StatusCode::BAD_REQUEST,
            "The URL is not valid UTF-8.",
            depth,
        ));
    };
    let address: Vec<&str> = address.iter().map(AsRef::as_ref).collect();
    let (overview, is_old) = match (site.overview(), address.as_slice()) {
        (Some(overview), _) => overview,
        // These pages are useful without the findings.
        (None, ["runs.html" | "compare.html"] | ["runs", ..]) => Default::default(),
        (None, _) => return Ok(page_response(StatusCode::OK, &pages::reading())),
    };
    let query = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    let query: Vec<(String, String)> = query.into_owned().collect();
    if let Some(page) = pages::page(site, &overview, &address, &query, Medium::Server)? {
        let page = Page { is_old, ..page };
        return Ok(page_response(StatusCode::OK, &page));
    }
    let nothing = || {
        error_response(
            StatusCode::NOT_FOUND,
            "This page does not exist, or the run was deleted.",
            depth,
        )
    };
    let ["runs", run, path @ ..] = address.as_slice() else {
        return Ok(nothing());
    };
    let path: PathBuf = path.iter().collect();
    let Ok(file) = site.results.open_file(run, &path) else {
        return Ok(nothing());
    };
    Ok(match file.metadata()? {
        data if data.is_dir() => {
            let dir = site.results.path().join(run).join(&path);
            page_response(StatusCode::OK, &listing(&dir, &address)?)
        }
        data if data.is_file() && path == Path::new(pages::REPORT) => {
            let page = with_navigation(&io::read_to_string(file)?);
            response(StatusCode::OK, HTML, FILE_POLICY, page.into())
        }
        data if data.is_file() => file_response(&path, file, data.len()),
        // Reading a named pipe could block forever.
        _ => nothing(),
    })
}

/// Renders a directory listing. The caller must have validated the path by opening it.
fn listing(dir: &Path, address: &[&str]) -> anyhow::Result<Page> {
    let entries = fs::read_dir(dir)?.flatten();
    let mut names: Vec<String> = entries
        .map(|entry| {
            let is_dir = entry.file_type().is_ok_and(|kind| kind.is_dir());
            let name = entry.file_name().to_string_lossy().into_owned();
            name + if is_dir { "/" } else { "" }
        })
        .collect();
    names.sort_unstable();
    let depth = address.len() - 1;
    let address: Vec<&str> = address
        .iter()
        .copied()
        .filter(|part| !part.is_empty())
        .collect();
    let base: Vec<String> = address.iter().map(|part| segment(part)).collect();
    let base = format!("{}{}/", up(depth), base.join("/"));
    let link = |name: &str| {
        let plain = name.trim_end_matches('/');
        format!("{base}{}{}", segment(plain), &name[plain.len()..])
    };
    let title = address[1..].join("/");
    let body = html! {
        h1 { (title) }
        ul { @for name in &names { li { a href=(link(name)) { (name) } } } }
        @if names.is_empty() { p { "This directory is empty." } }
    };
    Ok(Page::new(title, depth, body))
}

fn error_response(status: StatusCode, why: &str, depth: usize) -> Response {
    let title = status.canonical_reason().unwrap_or("Request rejected");
    page_response(status, &pages::error_page(title, why, depth))
}

fn page_response(status: StatusCode, page: &Page) -> Response {
    let policy = format!("{}; {NOT_EMBEDDED}", *POLICY);
    response(status, HTML, &policy, page.html().into())
}

fn file_response(path: &Path, file: File, length: u64) -> Response {
    let extension = path.extension().and_then(|extension| extension.to_str());
    let kind = match extension.unwrap_or_default() {
        "html" => HTML,
        "json" | "jsonl" | "log" | "toml" | "txt" | "xml" => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    };
    let chunks = stream::try_unfold(tokio::fs::File::from_std(file), async |mut file| {
        let mut chunk = vec![0; CHUNK_BYTES];
        let read = file.read(&mut chunk).await?;
        chunk.truncate(read);
        io::Result::Ok((read > 0).then_some((chunk, file)))
    });
    let body = Body::from_stream(chunks);
    let mut response = response(StatusCode::OK, kind, FILE_POLICY, body);
    // A log may grow while it is being sent, so it gets no `Content-Length`.
    if extension != Some("log") {
        response.headers_mut().insert(CONTENT_LENGTH, length.into());
    }
    response
}

fn response(status: StatusCode, kind: &str, policy: &str, body: Body) -> Response {
    let headers = [
        (CONTENT_TYPE, kind),
        (CONTENT_SECURITY_POLICY, policy),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
        (CACHE_CONTROL, "no-store"),
        (
            HeaderName::from_static("cross-origin-resource-policy"),
            "same-origin",
        ),
    ];
    (status, headers, body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_foreign_hosts_and_origins() {
        let check = |headers: &[(HeaderName, &str)], uri: &'static str| {
            let headers = headers
                .iter()
                .map(|(name, value)| (name.clone(), value.parse().unwrap()));
            let mut all = HeaderMap::new();
            headers.for_each(|(name, value)| _ = all.append(name, value));
            check_origin(&Uri::from_static(uri), &all, 8077).is_ok()
        };
        for host in ["localhost:8077", "127.0.0.1:8077", "[::1]:8077"] {
            assert!(check(&[(HOST, host)], "/"), "{host}");
            let origin = format!("http://{host}");
            assert!(check(&[(HOST, host), (ORIGIN, &origin)], "/"), "{origin}");
        }
        let own = (HOST, "localhost:8077");
        for host in [
            "localhost",
            "localhost:80770",
            "localhost:80",
            "example.org:8077",
            "localhost.example.org:8077",
            "",
        ] {
            assert!(!check(&[(HOST, host)], "/"), "{host}");
        }
        for origin in [
            "http://example.org",
            "null",
            "https://localhost:8077",
            "http://localhost:1",
        ] {
            assert!(!check(&[own.clone(), (ORIGIN, origin)], "/"), "{origin}");
        }
        assert!(!check(&[], "/"));
        assert!(!check(&[own.clone(), own.clone()], "/"));
        assert!(!check(&[own], "http://example.org:8077/"));
    }
}
