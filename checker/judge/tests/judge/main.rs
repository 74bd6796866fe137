//! Tests each invariant with a history that satisfies it, one that violates it, and one with too little data.

mod availability;
mod build;
mod consequences;
mod consistency;
mod counterexamples;
mod deletions;
mod durability;
mod exercised;
mod expiry;
mod former_leader;
mod groups;
mod hidden;
mod json;
mod last_attempts;
mod objects;
mod probes;
mod queues;
mod restart;
mod rollout;
mod self_checks;
mod slowdowns;
mod stored;
mod stream_leaders;
mod under_faults;
mod unreadable;
