//! The subset of etcd's gRPC protocol that keyquake's clients use, generated without `protoc`.
#![allow(missing_docs, clippy::all)]

include!("../proto/generated.rs");
