//! The clients against real servers, run by `./test --live`.

mod etcd;
mod nats;
mod store;
