//! Tests of the command line on real clusters, run by `./test --live`. Tests in a module `slow` run only with
//! `./test --slow`.

mod aws;
mod nats;
mod valid;
