//! `keyquake serve`: the pages of a results folder, from a server and as files.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use keyquake_test_support::Scene;
use keyquake_test_support::mixed_results::{self, IntactRuns, NEWER_FORMAT};

/// Only a server that hangs reaches this timeout.
const TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A server of a scene's runs; it ends with the test.
struct Server {
    child: Child,
    port: u16,
}

struct Answer {
    status: u16,
    head: String,
    body: String,
}

impl Server {
    fn start(scene: &Scene) -> Server {
        let mut command = scene.keyquake(&["serve", "--port", "0"]);
        let mut child = command.stdout(Stdio::piped()).spawn().expect("it starts");
        let mut address = String::new();
        let output = child.stdout.take().expect("its output");
        BufReader::new(output)
            .read_line(&mut address)
            .expect("its address");
        let port = address.trim().trim_end_matches('/').rsplit_once(':');
        let port = port.and_then(|(_, port)| port.parse().ok());
        let port = port.unwrap_or_else(|| panic!("no port in {address:?}"));
        Server { child, port }
    }

    /// Sends a request as it is written here.
    fn ask(&self, method: &str, path: &str, host: &str, more: &str) -> Answer {
        let mut connection =
            TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).expect("it listens");
        let request =
            format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\n{more}Connection: close\r\n\r\n");
        connection
            .write_all(request.as_bytes())
            .expect("it is asked");
        let mut answer = Vec::new();
        connection.read_to_end(&mut answer).expect("it answers");
        let answer = String::from_utf8_lossy(&answer);
        let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
        let status = head
            .split(' ')
            .nth(1)
            .and_then(|status| status.parse().ok());
        Answer {
            status: status.expect("a status"),
            head: head.to_lowercase(),
            body: body.to_owned(),
        }
    }

    /// A page as a browser asks for it, once all runs were read.
    fn page(&self, path: &str) -> String {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let answer = self.ask("GET", path, &format!("localhost:{}", self.port), "");
            let is_read = !["are being read", "are missing until then"]
                .iter()
                .any(|text| answer.body.contains(text));
            if is_read {
                assert_eq!(answer.status, 200, "{path}: {}", answer.body);
                return answer.body;
            }
            assert!(Instant::now() < deadline, "{path}: {}", answer.body);
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn runs_and_findings_are_pages_and_files() {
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
        "Copies of disks",
    ] {
        assert!(run.contains(text), "{text}: {run}");
    }
    let part = server.page(&format!("/runs/{broken}/index.html?from=2&until=4"));
    assert!(part.contains("2 s to 4 s"), "{part}");
    let report = server.page(&format!("/runs/{broken}/report.html"));
    let stored = scene.dir.path().join("runs").join(&broken);
    let stored = fs::read_to_string(stored.join("report.html")).expect("a report");
    assert_eq!(report, stored);
    let logs = server.page(&format!("/runs/{broken}/logs/"));
    assert!(logs.contains("n1.log"), "{logs}");
    let both = server.page(&format!("/compare.html?run={broken}&run={valid}"));
    for text in ["Verdicts", "a second, median", "LIN", "differs"] {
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
    let said = scene.say(&["serve", "--write", "site"]);
    assert_eq!(
        (said.code, said.stdout.trim()),
        (0, "site/index.html"),
        "{}",
        said.stderr
    );
    let pages = files(&site);
    assert!(pages.len() > 9, "{pages:?}");
    for page in &pages {
        check_links(page);
    }
    assert!(pages.contains(&site.join(format!("findings/{finding}.html"))));

    // The server notices changes of the results directory. It refreshes its index in the background.
    fs::remove_dir_all(scene.dir.path().join("runs").join(&valid)).expect("the run is deleted");
    let deadline = Instant::now() + TIMEOUT;
    while server.page("/runs.html").contains(&valid) {
        assert!(Instant::now() < deadline, "a deleted run is still listed");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// All pages in a folder, without the reports that were copied.
fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("a folder").flatten() {
        let path = entry.path();
        match path.is_dir() {
            true => found.extend(files(&path)),
            false if path.ends_with("report.html") => {}
            false => found.extend(
                path.to_str()
                    .is_some_and(|path| path.ends_with(".html"))
                    .then_some(path),
            ),
        }
    }
    found
}

/// Every link of a page leads to a file beside it.
fn check_links(page: &Path) {
    let text = fs::read_to_string(page).expect("a page");
    assert!(!text.contains("src="), "{} loads something", page.display());
    for link in text.split(" href=\"").skip(1) {
        let (link, _) = link.split_once('"').expect("the end of a link");
        let file = link.split(['?', '#']).next().unwrap_or_default();
        let target = page.parent().expect("a folder").join(file);
        assert!(target.exists(), "{}: dead link {link}", page.display());
    }
}

#[test]
fn foreign_requests_and_ways_out_are_refused() {
    let scene = Scene::new();
    let root = scene.dir.path().join("runs");
    let secret = scene.file("secret", "a secret text");
    for id in ["a", "b"] {
        fs::create_dir_all(root.join(id).join("logs")).expect("a folder");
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
        assert_eq!(server.ask("GET", "/", host, "").status, 403, "{host}");
    }
    let origin = "Origin: http://example.org\r\n";
    assert_eq!(server.ask("GET", "/", &own, origin).status, 403);
    let posted = server.ask("POST", "/", &own, "Content-Length: 0\r\n");
    assert_eq!(posted.status, 405);
    assert!(posted.head.contains("allow: get, head"), "{}", posted.head);
    let head = server.ask("HEAD", "/runs.html", &own, "");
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
        let answer = server.ask("GET", path, &own, "");
        assert!(
            [400, 404].contains(&answer.status),
            "{path}: {}",
            answer.status
        );
        assert!(!answer.body.contains("a secret text"), "{path}");
    }
    for run in ["a", "b", "c"] {
        let page = server.page(&format!("/runs/{run}/index.html"));
        assert!(
            page.contains("is a link out of the results folder"),
            "{page}"
        );
        assert!(!page.contains("a secret text"), "{page}");
    }
    let nowhere = scene.say(&["serve", "--results", "nowhere"]);
    assert_eq!(nowhere.code, 2, "{}", nowhere.stderr);
}
