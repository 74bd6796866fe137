//! Tests the clients against real servers. Run with `./test --live`.

mod etcd;
mod nats;
mod store;
