//! Each invariant on a history that holds it, one that breaks it, and one with nothing to look at.

mod availability;
mod build;
mod consequences;
mod consistency;
mod deletions;
mod durability;
mod expiry;
mod former_leader;
mod groups;
mod json;
mod last_tries;
mod objects;
mod own;
mod probes;
mod queues;
mod restart;
mod rollout;
mod stored;
mod under_faults;
