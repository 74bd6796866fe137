//! The layout that all pages share: style sheet, Content Security Policy and navigation.

use std::sync::LazyLock;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use keyquake_judge::Verdict;
use keyquake_results::{STYLE, verdict_badge};
use maud::{DOCTYPE, Html, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest, Sha256};

pub use keyquake_campaigns::campaign::page::minute;

/// The style sheet of reports, plus the rules for forms and run lists.
static ALL_STYLES: LazyLock<String> =
    LazyLock::new(|| format!("{STYLE}{}", include_str!("style.css")));

/// The Content Security Policy. It allows only the page's own style sheet, and forms that submit to the same origin.
pub static POLICY: LazyLock<String> = LazyLock::new(|| policy(None));

/// The characters to percent-encode in a URL path segment: all except the unreserved ones.
const ENCODED_IN_URLS: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');

/// Whether pages are served over HTTP or exported as static files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    Server,
    Files,
}

/// The content of a page, without the shared layout.
pub struct Page {
    pub title: String,
    /// The number of directory levels between the page and the index page.
    pub depth: usize,
    pub body: Html,
    /// The only script that the page may run.
    pub script: Option<&'static str>,
    /// The number of seconds after which the browser reloads the page.
    pub reload_s: Option<u32>,
    /// Whether the page shows stale data while newer runs are loading.
    pub is_old: bool,
}

impl Page {
    pub fn new(title: impl Into<String>, depth: usize, body: Html) -> Page {
        Page {
            title: title.into(),
            depth,
            body,
            script: None,
            reload_s: None,
            is_old: false,
        }
    }

    pub fn html(&self) -> String {
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta http-equiv="Content-Security-Policy" content=(policy(self.script));
                    @if let Some(seconds) = self.reload_s { meta http-equiv="refresh" content=(seconds); }
                    title { (self.title) " – keyquake" }
                    style { (Html::from_already_escaped_const(&ALL_STYLES)) }
                }
                body {
                    (navigation(self.depth))
                    @if self.is_old { p.soft role="status" { "Newer runs are still loading. Reload this page to see them." } }
                    (self.body)
                    @if let Some(script) = self.script { script { (Html::from_already_escaped_const(script)) } }
                }
            }
        };
        keyquake_results::escape::html(page)
    }
}

fn navigation(depth: usize) -> Html {
    html! {
        nav.site aria-label="Pages" {
            a href={ (up(depth)) "index.html" } { "Latest campaign" }
            a href={ (up(depth)) "runs.html" } { "All runs" }
        }
    }
}

/// Links the report of a run to the other pages. The stored file has no such links, because it opens on its own.
pub fn with_navigation(report: &str) -> String {
    report.replacen(
        "<body>",
        &format!("<body>{}", navigation(2).into_string()),
        1,
    )
}

/// Returns the relative path from a page at this depth to the root directory.
pub fn up(depth: usize) -> String {
    "../".repeat(depth)
}

/// Percent-encodes a name for use as a URL path segment.
pub fn segment(name: &str) -> String {
    utf8_percent_encode(name, ENCODED_IN_URLS).to_string()
}

fn policy(script: Option<&str>) -> String {
    let script = script.map(|script| format!("; script-src {}", digest(script)));
    format!(
        "default-src 'none'; style-src {}{}; form-action 'self'; base-uri 'none'",
        digest(&ALL_STYLES),
        script.unwrap_or_default()
    )
}

/// Returns the hash of an inline script or style sheet, in Content Security Policy syntax.
fn digest(text: &str) -> String {
    let digest = BASE64_STANDARD.encode(Sha256::digest(text));
    format!("'sha256-{digest}'")
}

/// Renders a verdict with its symbol, so that it is readable without color.
pub fn verdict(verdict: Option<Verdict>) -> Html {
    let missing =
        || html! { span.verdict.inconclusive { span aria-hidden="true" { "–" } " no verdict" } };
    verdict.map_or_else(missing, verdict_badge)
}

/// Renders a command that the user can select with a single click.
pub fn command(text: &str) -> Html {
    html! { pre.command { (text) } }
}
