//! `keyquake serve`: the runs of a results folder as web pages, from a server on this machine or as files.
//!
//! [`index`] keeps all runs in memory and [`overview`] what they come to together; each page is made from these and
//! from the files of single runs. [`server`] answers requests, and [`export`] writes the same pages into a folder.

#[macro_use]
extern crate keyquake_terminal;

mod campaigns;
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
mod picture;
pub mod recording;
pub mod server;
pub mod site;
mod under_way;
