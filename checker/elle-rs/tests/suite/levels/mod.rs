//! Tests of transaction isolation: each level against its definition on small histories, anomaly names, long
//! histories with one anomaly, and the certificates of all verdicts.

mod anomalies;
mod by_hand;
mod certificates;
mod definition;
mod diagrams;
mod draw;
mod kinds;
mod lists;
mod mutation;
mod names;
mod no_order;
mod orders;
mod planted;
mod random;
mod registers;
mod shortest;
mod threads;
