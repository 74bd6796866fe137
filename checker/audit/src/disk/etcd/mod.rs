//! Parsers for the etcd formats in which elastickv stores its Raft log: WAL segments and snapshot pointers.

pub(super) mod snap;
pub(super) mod wal;
