//! Tests the web pages of `keyquake serve`, both from the server and as a static export.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use keyquake_test_support::Scene;
use keyquake_test_support::mixed_results::{self, IntactRuns, NEWER_FORMAT};

/// The timeout for the server to respond. It is so long that only a hung server exceeds it.
const TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A `keyquake serve` process for the runs in a test directory. It is killed when dropped.
struct Server {
    child: Child,
    port: u16,
}

struct Response {
    status: u16,
    head: String,
    body: String,
}

impl Server {
    fn start(scene: &Scene) -> Server {
        let mut command = scene.keyquake(&["serve", "--port", "0"]);
        let mut child = command
            .stdout(Stdio::piped())
            .spawn()
            .expect("the server starts");
        let mut address = String::new();
        let output = child.stdout.take().expect("the server's output");
        BufReader::new(output)
            .read_line(&mut address)
            .expect("the server's address");
        let port = address
            .trim()
            .trim_end_matches('/')
            .rsplit_once(':')
            .and_then(|(_, port)| port.parse().ok());
        let port = port.unwrap_or_else(|| panic!("no port in {address:?}"));
        Server { child, port }
    }

    /// Sends a request verbatim, without normalizing its path. `more` contains additional header lines.
    fn request(&self, method: &str, path: &str, host: &str, more: &str) -> Response {
        let mut connection =
            TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).expect("the server is listening");
        let request =
            format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\n{more}Connection: close\r\n\r\n");
        connection
            .write_all(request.as_bytes())
            .expect("the request is sent");
        let mut response = Vec::new();
        connection
            .read_to_end(&mut response)
            .expect("the server responds");
        let response = String::from_utf8_lossy(&response);
        let (head, body) = response.split_once("\r\n\r\n").expect("a head and a body");
        let status = head
            .split(' ')
            .nth(1)
            .and_then(|status| status.parse().ok());
        Response {
            status: status.expect("a status"),
            head: head.to_lowercase(),
            body: body.to_owned(),
        }
    }

    /// Fetches a page, and retries until the server has loaded all runs.
    fn page(&self, path: &str) -> String {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let response = self.request("GET", path, &format!("localhost:{}", self.port), "");
            let is_loaded = !["are loading", "still loading", "Still loading"]
                .iter()
                .any(|text| response.body.contains(text));
            if is_loaded {
                assert_eq!(response.status, 200, "{path}: {}", response.body);
                return response.body;
            }
            assert!(Instant::now() < deadline, "{path}: {}", response.body);
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The server may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn serves_and_exports_runs_and_findings() {
    let scene = Scene::new();
    let IntactRuns {
        violated: broken,
        valid,
    } = mixed_results::create(&scene.dir.path().join("runs"));
    let server = Server::start(&scene);

    let latest = server.page("/");
    let finding = latest.split("findings/").nth(1).expect("a finding");
    let (finding, _) = finding.split_once(".html").expect("its page");
    let of_finding = server.page(&format!("/findings/{finding}.html"));
    for text in [
        &format!("keyquake replay {finding}"),
        "stale-read",
        "**To reproduce**",
        "Logs around",
        "[cluster]",
        &broken,
    ] {
        assert!(of_finding.contains(text), "{text}: {of_finding}");
    }

    let all = server.page("/runs.html");
    assert!(all.contains("7 of 7 runs"), "{all}");
    assert!(!all.contains("<script"), "{all}");
    assert!(all.contains("&lt;script&gt;"), "{all}");
    for (query, listed) in [
        ("verdict=valid", &valid),
        (&format!("finding={finding}"), &broken),
        ("invariant=LIN&text=STALE", &broken),
        ("workload=counter&fault=pause", &broken),
    ] {
        let some = server.page(&format!("/runs.html?{query}"));
        let other = if *listed == valid { &broken } else { &valid };
        assert!(some.contains(listed.as_str()), "{query}: {some}");
        assert!(!some.contains(other.as_str()), "{query}: {some}");
    }

    let run = server.page(&format!("/runs/{broken}/index.html"));
    for text in [
        "stale-read",
        "pause n",
        "counter, up to",
        "leader",
        "report.html",
        "?from=",
        "Disk copies",
    ] {
        assert!(run.contains(text), "{text}: {run}");
    }
    let part = server.page(&format!("/runs/{broken}/index.html?from=2&until=4"));
    assert!(part.contains("2 s to 4 s"), "{part}");
    let report = server.page(&format!("/runs/{broken}/report.html"));
    let stored = scene.dir.path().join("runs").join(&broken);
    let stored = fs::read_to_string(stored.join("report.html")).expect("a report");
    let (_, body) = stored.split_once("<body>").expect("a body");
    assert!(report.ends_with(body) && report.contains("../../runs.html"));
    let host = format!("localhost:{}", server.port);
    let missing = server.request("GET", "/runs/deleted/index.html", &host, "");
    assert!(missing.body.contains("../../runs.html"), "{}", missing.body);
    let logs = server.page(&format!("/runs/{broken}/logs/"));
    assert!(logs.contains("n1.log"), "{logs}");
    let both = server.page(&format!("/compare.html?run={broken}&run={valid}"));
    for text in ["Verdicts", "op/s, p50", "LIN", "differs"] {
        assert!(both.contains(text), "{text}: {both}");
    }

    for day in 1..=5 {
        let page = server.page(&format!("/runs/2026010{day}T000000.000Z-s1/index.html"));
        assert!(page.contains("Run 2026010"), "{page}");
        assert!(!page.contains("<script"), "{page}");
    }
    let newer = server.page(&format!("/runs/{NEWER_FORMAT}/index.html"));
    assert!(newer.contains("format 9"), "{newer}");

    let site = scene.dir.path().join("site");
    let output = scene.run(&["serve", "--write", "site"]);
    assert_eq!(
        (output.code, output.stdout.trim()),
        (0, "site/index.html"),
        "{}",
        output.stderr
    );
    let pages = files(&site);
    assert!(pages.len() > 9, "{pages:?}");
    for page in &pages {
        check_links(page);
    }
    let exported = fs::read_to_string(site.join(format!("findings/{finding}.html")));
    assert!(!exported.expect("its page").contains("Logs around"));

    // The server notices changes to the results directory, and refreshes its index in the background.
    fs::remove_dir_all(scene.dir.path().join("runs").join(&valid)).expect("the run is deleted");
    let deadline = Instant::now() + TIMEOUT;
    while server.page("/runs.html").contains(&valid) {
        assert!(Instant::now() < deadline, "a deleted run is still listed");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns all HTML pages below a directory, except the copied run reports.
fn files(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).expect("a directory").flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(files(&path));
        } else if path.to_string_lossy().ends_with(".html") && !path.ends_with("report.html") {
            found.push(path);
        }
    }
    found
}

/// Asserts that a page loads no resources, and that each of its links points to an existing file.
fn check_links(page: &Path) {
    let text = fs::read_to_string(page).expect("a page");
    assert!(
        !text.contains("src="),
        "{} loads a resource",
        page.display()
    );
    for link in text.split(" href=\"").skip(1) {
        let (link, _) = link.split_once('"').expect("the end of a link");
        let file = link.split(['?', '#']).next().unwrap_or_default();
        let target = page.parent().expect("a directory").join(file);
        assert!(target.exists(), "{}: dead link {link}", page.display());
    }
}

#[test]
fn rejects_cross_origin_requests_and_path_traversal() {
    let scene = Scene::new();
    let root = scene.dir.path().join("runs");
    let secret = scene.file("secret", "a secret text");
    for id in ["a", "b"] {
        fs::create_dir_all(root.join(id).join("logs")).expect("a directory");
        fs::write(root.join(id).join("run.json"), "{}").expect("a file");
        fs::write(root.join(id).join("kek"), "a secret text").expect("a file");
    }
    symlink(&secret, root.join("a/plan.toml")).expect("a link");
    symlink(&secret, root.join("b/logs/n1.log")).expect("a link");
    symlink(scene.dir.path(), root.join("c")).expect("a link");
    scene.file("run.json", "{}");
    let server = Server::start(&scene);
    let own = format!("127.0.0.1:{}", server.port);
    assert!(server.page("/runs.html").contains("3 of 3 runs"));

    for host in [
        "example.org",
        "localhost",
        &format!("example.org:{}", server.port),
    ] {
        assert_eq!(server.request("GET", "/", host, "").status, 403, "{host}");
    }
    let origin = "Origin: http://example.org\r\n";
    assert_eq!(server.request("GET", "/", &own, origin).status, 403);
    let posted = server.request("POST", "/", &own, "Content-Length: 0\r\n");
    assert_eq!(posted.status, 405);
    assert!(posted.head.contains("allow: get, head"), "{}", posted.head);
    let head = server.request("HEAD", "/runs.html", &own, "");
    assert_eq!((head.status, head.body.as_str()), (200, ""));
    assert!(head.head.contains("default-src 'none'"), "{}", head.head);
    assert!(!head.head.contains("unsafe"), "{}", head.head);

    for path in [
        "/../secret",
        "/runs/../../secret",
        "/runs/a/../../../secret",
        "/runs/a/logs/%2e%2e/%2e%2e/%2e%2e/secret",
        "/runs/a/logs%2f..%2f..%2f..%2fsecret",
        "/runs/%2e%2e/secret",
        "/runs/a/kek",
        "/runs/a/logs/../kek",
        "/runs/a/plan.toml",
        "/runs/b/logs/n1.log",
        "/runs/c/secret",
        "/runs/c/runs/a/kek",
        "/runs//secret",
        "//secret",
        "/runs/a/%00",
        "/runs/a/%ff",
        "/findings/F-0000.html",
    ] {
        let response = server.request("GET", path, &own, "");
        assert!(
            [400, 404].contains(&response.status),
            "{path}: {}",
            response.status
        );
        assert!(!response.body.contains("a secret text"), "{path}");
    }
    for run in ["a", "b", "c"] {
        let page = server.page(&format!("/runs/{run}/index.html"));
        assert!(
            page.contains("is a link to a location outside the results directory"),
            "{page}"
        );
        assert!(!page.contains("a secret text"), "{page}");
    }
    let nowhere = scene.run(&["serve", "--results", "nowhere"]);
    assert_eq!(nowhere.code, 2, "{}", nowhere.stderr);
}
