//! Reports and web pages in Chromium: they fit a phone's screen, log no errors, and their script works.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use keyquake_test_support::mixed_results::{self, IntactRuns, TRUNCATED};
use keyquake_test_support::{CommandOutput, Scene, recorded};
use serde::Deserialize;

/// The width of a phone's screen, in CSS pixels.
const PHONE_WIDTH: u32 = 390;

/// The state of a page in the browser.
#[derive(Debug, Deserialize)]
struct RenderedPage {
    path: String,
    viewport_width: u32,
    content_width: u32,
    text: String,
    diagrams: usize,
}

impl RenderedPage {
    fn fits(&self) -> bool {
        self.content_width <= self.viewport_width
    }

    fn assert_fits(&self) {
        assert!(
            self.fits(),
            "{} is {} px wide",
            self.path,
            self.content_width
        );
    }
}

fn find_browser() -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    ["chromium-headless-shell", "chromium"]
        .iter()
        .flat_map(|name| std::env::split_paths(&path).map(move |dir| dir.join(name)))
        .find(|candidate| candidate.is_file())
        .expect("this test needs `chromium-headless-shell` or `chromium` in PATH; run it with ./test --live")
}

/// Opens a file in the browser. The output has the DOM after loading in `stdout`, and the log in `stderr`.
fn dump_dom(scene: &Scene, file: &Path) -> CommandOutput {
    let mut command = Command::new("timeout");
    command
        .arg("120")
        .arg(find_browser())
        .args([
            "--headless",
            "--disable-gpu",
            "--hide-scrollbars",
            "--dump-dom",
        ])
        .args(["--enable-logging=stderr", "--v=0"])
        // Allow the wrapper page to inspect the pages in its frames.
        .arg("--allow-file-access-from-files")
        // The browser must not send any traffic.
        .args([
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
            "--no-first-run",
            "--disable-quic",
            "--host-resolver-rules=MAP * ~NOTFOUND",
        ])
        .arg(format!(
            "--user-data-dir={}",
            scene.dir.path().join("profile").display()
        ));
    if nix::unistd::geteuid().is_root() {
        // Chromium cannot use its sandbox as root.
        command.arg("--no-sandbox");
    }
    command.arg(format!("file://{}", file.display()));
    let output = CommandOutput::of(command.output().expect("the browser starts"));
    assert_eq!(output.code, 0, "the browser failed: {}", output.stderr);
    output
}

/// Renders pages at the width of a phone, runs `script` on each one's `document`, and returns their states.
///
/// The paths are relative to the test directory. Each page gets a frame, because Chromium's window is at least 500 px
/// wide.
///
/// # Panics
/// If anything is logged to the browser's console.
fn render(scene: &Scene, paths: &[&str], script: &str) -> Vec<RenderedPage> {
    let frames: String = paths
        .iter()
        .map(|path| format!("<iframe src='{path}' width='{PHONE_WIDTH}' height='800'></iframe>"))
        .collect();
    let html = format!(
        "<!DOCTYPE html><meta charset='utf-8'>{frames}<output></output><script>
        function inspect(frame) {{
            const document = frame.contentDocument;
            {script}
            return {{
                path: frame.getAttribute('src'),
                viewport_width: document.documentElement.clientWidth,
                content_width: document.documentElement.scrollWidth,
                text: document.body.innerText,
                diagrams: document.querySelectorAll('[role=img]').length,
            }};
        }}
        onload = () => {{
            const pages = [...document.querySelectorAll('iframe')].map(inspect);
            document.querySelector('output').textContent = encodeURIComponent(JSON.stringify(pages));
        }};
        </script>"
    );
    let output = dump_dom(scene, Path::new(&scene.file("frames.html", html)));
    assert!(
        !output.stderr.contains("CONSOLE"),
        "the browser logged an error: {}",
        output.stderr
    );
    let encoded = output
        .stdout
        .split_once("<output>")
        .and_then(|(_, rest)| rest.split_once("</output>"))
        .expect("the outer page was loaded")
        .0;
    let json: Vec<u8> = percent_encoding::percent_decode_str(encoded).collect();
    let pages: Vec<RenderedPage> = serde_json::from_slice(&json).expect("the script has run");
    assert_eq!(pages.len(), paths.len());
    for page in &pages {
        assert_eq!(page.viewport_width, PHONE_WIDTH, "{}", page.path);
    }
    pages
}

/// Exports the pages of seven runs to the directory `site`.
fn export_site(scene: &Scene) -> IntactRuns {
    let runs = mixed_results::create(&scene.dir.path().join("runs"));
    assert_eq!(scene.run(&["serve", "--write", "site"]).code, 0);
    runs
}

#[test]
fn a_page_that_is_one_pixel_too_wide_is_detected() {
    let scene = Scene::new();
    for (name, width) in [("fits.html", PHONE_WIDTH), ("wide.html", PHONE_WIDTH + 1)] {
        scene.file(
            name,
            format!("<!DOCTYPE html><body style='margin: 0; width: {width}px'>text"),
        );
    }
    let pages = render(&scene, &["fits.html", "wide.html"], "");
    assert!(pages[0].fits() && !pages[1].fits(), "{pages:?}");
}

#[test]
#[should_panic(expected = "the browser logged an error")]
fn a_violation_of_the_content_security_policy_is_detected() {
    let scene = Scene::new();
    scene.file(
        "page.html",
        "<!DOCTYPE html><meta http-equiv='Content-Security-Policy' content=\"default-src 'none'\"><style>p {}</style>",
    );
    render(&scene, &["page.html"], "");
}

#[test]
fn each_kind_of_page_fits_a_phone() {
    let scene = Scene::new();
    let runs = export_site(&scene);
    let findings = scene.run(&["findings", "--json"]).json();
    let finding = findings[0]["id"].as_str().expect("a finding");
    let paths = [
        "site/index.html",
        "site/runs.html",
        &format!("site/findings/{finding}.html"),
        &format!("site/runs/{}/index.html", runs.violated),
        &format!("site/runs/{TRUNCATED}/index.html"),
    ];
    for page in render(&scene, &paths, "") {
        assert!(page.text.contains("All runs"), "{page:?}");
        page.assert_fits();
    }
}

#[test]
fn the_exported_list_filters_and_compares_runs() {
    let scene = Scene::new();
    let IntactRuns { violated, valid } = export_site(&scene);
    let script = format!(
        "document.querySelector('[name=verdict]').value = 'valid';
        document.querySelector('[name=text]').dispatchEvent(new Event('input', {{bubbles: true}}));
        for (const id of ['{violated}', '{valid}']) document.querySelector(`input[value='${{id}}']`).click();
        document.getElementById('compare').click();"
    );
    let page = render(&scene, &["site/runs.html"], &script).remove(0);
    for text in ["1 of 7 runs", " op/s, p50 "] {
        assert!(page.text.contains(text), "{text}: {page:?}");
    }
}

#[test]
fn reports_render_and_fit_a_phone() {
    let scene = Scene::new();
    let [valid, violated] = ["valid", "stale-read-paused"].map(|name| {
        let run = recorded::unpack(name, &scene.dir.path().join("runs"));
        let id = recorded::run_id(&run);
        fs::remove_file(run.join("report.html")).expect("the recorded report is deleted");
        assert_eq!(scene.run(&["report", &id]).stderr, "");
        format!("runs/{id}/report.html")
    });
    let pages = render(&scene, &[&valid, &violated], "");
    assert!(
        pages[0].text.contains("Invariants: 9 passed"),
        "{}",
        pages[0].text
    );
    assert_eq!(pages[0].diagrams, 4, "two timeline widths, two workloads");
    assert!(pages[1].text.contains("stale-read"), "{}", pages[1].text);
    pages.iter().for_each(RenderedPage::assert_fits);
}
