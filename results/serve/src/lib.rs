//! `keyquake serve`: shows the runs in a results directory as web pages, from a local server or as static files.
//!
//! [`index`] caches the runs, and [`overview`] has their findings. Each page is rendered from the index, the
//! overview and the files of individual runs. [`server`] handles requests, and [`export`] writes the same pages to a
//! directory.

#[macro_use]
extern crate keyquake_terminal;

mod active;
pub mod comparison;
pub mod export;
mod facet;
mod files;
mod filter;
mod index;
mod layout;
mod log_lines;
mod overview;
mod pages;
pub mod recording;
pub mod server;
pub mod site;
mod zoom_chart;
