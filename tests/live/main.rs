//! Tests of the command line on real clusters, run by `./test --live`. Tests in a module `slow` run only with
//! `./test --slow`.

mod admin;
mod arguments;
mod aws;
mod binaries;
mod browser;
mod ci_templates;
mod crash_points;
mod cut_short;
mod docker;
mod encrypted;
mod evidence;
mod exact;
mod false_alarms;
mod gate;
mod groups;
mod inherited_settings;
mod key_lifecycle;
mod library;
mod links;
mod matrix;
mod nats;
mod no_namespaces;
mod operator_schedules;
mod output;
mod progress;
mod reworded;
mod scenarios;
mod store_encryption;
mod stored;
mod stores;
mod trials;
mod triggers;
mod unprivileged;
mod valid;
mod vault;
