//! Tests the audit on intact and tampered disks that are built with the real storage engine and cipher.
//!
//! The tests encode the formats themselves instead of using the audit's code.

mod barrier;
mod clean;
mod compression;
mod elastickv;
mod epochs;
mod escaped_keys;
mod evidence;
mod exercised;
mod fixture;
mod lifecycle;
mod listings;
mod masking;
mod newer_formats;
mod nonces;
mod one_cause;
mod power_loss;
mod replicas;
mod rollback;
mod rotation;
mod scan;
mod streams;
mod tampered;
mod unknown_format;
mod vault;
