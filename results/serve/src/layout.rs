//! The frame of each page: style sheet, policy, links to the other pages.

use std::sync::LazyLock;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use keyquake_judge::Verdict;
use keyquake_results::{STYLE, verdict_badge};
use maud::{DOCTYPE, Markup, PreEscaped, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest, Sha256};

pub use keyquake_campaigns::campaign::page::minute;

/// The style sheet of reports, with the rules for forms and lists of runs.
static ALL_STYLES: LazyLock<String> =
    LazyLock::new(|| format!("{STYLE}{}", include_str!("style.css")));

/// What a browser may do with a page: use its own style sheet, and send its forms to the server that it comes from.
pub static POLICY: LazyLock<String> = LazyLock::new(|| policy(None));

/// Letters that a part of an address has as they are.
const IN_ADDRESSES: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');

/// Whether pages come from the server, or are files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    Server,
    Files,
}

/// A page without its frame.
pub struct Page {
    pub title: String,
    /// The number of folders that it lies below the first page.
    pub depth: usize,
    pub body: Markup,
    /// The only script that it may run.
    pub script: Option<&'static str>,
    /// Seconds after which the browser asks for it again.
    pub reload_s: Option<u32>,
    /// Whether newer runs are being read.
    pub is_old: bool,
}

impl Page {
    pub fn new(title: impl Into<String>, depth: usize, body: Markup) -> Page {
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
        let up = up(self.depth);
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta http-equiv="Content-Security-Policy" content=(policy(self.script));
                    @if let Some(seconds) = self.reload_s { meta http-equiv="refresh" content=(seconds); }
                    title { (self.title) " – keyquake" }
                    style { (PreEscaped(ALL_STYLES.as_str())) }
                }
                body {
                    nav.site aria-label="Pages" {
                        a href={ (up) "index.html" } { "Latest campaign" }
                        a href={ (up) "runs.html" } { "All runs" }
                    }
                    @if self.is_old { p.soft role="status" { "Newer runs are being read. Load this page again to see them." } }
                    (self.body)
                    @if let Some(script) = self.script { script { (PreEscaped(script)) } }
                }
            }
        };
        page.into_string()
    }
}

/// The way from a page to the folder of the first one.
pub fn up(depth: usize) -> String {
    "../".repeat(depth)
}

/// A name as a part of an address.
pub fn segment(name: &str) -> String {
    utf8_percent_encode(name, IN_ADDRESSES).to_string()
}

fn policy(script: Option<&str>) -> String {
    let script = script.map(|script| format!("; script-src {}", digest(script)));
    format!(
        "default-src 'none'; style-src {}{}; form-action 'self'; base-uri 'none'",
        digest(&ALL_STYLES),
        script.unwrap_or_default()
    )
}

/// A text as a policy names it.
fn digest(text: &str) -> String {
    let digest = BASE64_STANDARD.encode(Sha256::digest(text));
    format!("'sha256-{digest}'")
}

/// A verdict with its symbol, so that it does not depend on colour.
pub fn verdict(verdict: Option<Verdict>) -> Markup {
    let missing =
        || html! { span.verdict.inconclusive { span aria-hidden="true" { "–" } " no verdict" } };
    verdict.map_or_else(missing, verdict_badge)
}

/// A command that one click selects.
pub fn command(text: &str) -> Markup {
    html! { pre.command { (text) } }
}
