//! The stores of the table, and how to find a node's addresses and data in its configuration.

use std::net::SocketAddrV4;
use std::path::PathBuf;

use anyhow::Context;
use clap::ValueEnum;
use keyquake_test_support::{binary, require_binary};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, ValueEnum, Serialize, Deserialize)]
pub enum Store {
    Reference,
    Elastickv,
    Etcd,
    Nats,
    Vault,
    Redis,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Protocol {
    /// Includes gRPC.
    Http,
    Nats,
    Resp,
}

/// A node as keyquake configured it.
#[derive(Serialize, Deserialize)]
pub struct Node {
    pub id: String,
    pub data: PathBuf,
    /// The addresses that clients connect to.
    pub listeners: Vec<(Protocol, SocketAddrV4)>,
    /// The address that reports whether the node is the leader.
    pub status: SocketAddrV4,
}

impl Store {
    pub fn binary(self) -> anyhow::Result<PathBuf> {
        let from_variable = |name| {
            let path = std::env::var_os(name);
            let path = path.with_context(|| format!("set {name} to the store's binary"))?;
            Ok(std::path::absolute(path)?)
        };
        match self {
            Store::Reference => Ok(binary().to_owned()),
            Store::Elastickv => from_variable("KEYQUAKE_TEST_ELASTICKV"),
            Store::Etcd => Ok(require_binary("etcd")),
            // The release in `PATH` may be too old for the built-in store file.
            Store::Nats => from_variable("KEYQUAKE_TEST_NATS"),
            Store::Vault => Ok(require_binary("vault")),
            Store::Redis => Ok(require_binary("redis-server")),
        }
    }

    /// Returns whether the node's last argument is its configuration file.
    pub fn has_config_file(self) -> bool {
        matches!(self, Store::Nats | Store::Vault)
    }

    /// Parses a configuration, which is either the text of the file or one argument per line.
    pub fn node(self, id: String, config: &str) -> anyhow::Result<Node> {
        let value = |prefix: &str| {
            let rest = config.split_once(prefix).map(|(_, rest)| rest);
            rest.and_then(|rest| rest.split(['\n', '"']).next())
                .with_context(|| format!("the configuration of {id} has no {prefix:?}"))
        };
        let address = |prefix| anyhow::Ok(value(prefix)?.parse::<SocketAddrV4>()?);
        let (data, listeners) = match self {
            Store::Reference | Store::Elastickv => (
                PathBuf::from(value("--raftDataDir=")?).join(&id),
                vec![
                    (Protocol::Http, address("--dynamoAddress=")?),
                    (Protocol::Http, address("--address=")?),
                    (Protocol::Http, address("--s3Address=")?),
                    (Protocol::Http, address("--sqsAddress=")?),
                    (Protocol::Resp, address("--redisAddress=")?),
                ],
            ),
            Store::Etcd => (
                value("--data-dir\n")?.into(),
                vec![(Protocol::Http, address("--listen-client-urls\nhttp://")?)],
            ),
            Store::Nats => (
                value("store_dir: \"")?.into(),
                vec![(Protocol::Nats, address("listen: \"")?)],
            ),
            Store::Vault => (
                value("path = \"")?.into(),
                vec![(Protocol::Http, address(" address = \"")?)],
            ),
            Store::Redis => {
                let (ip, port) = (value("--bind\n")?.parse()?, value("--port\n")?.parse()?);
                let listener = (Protocol::Resp, SocketAddrV4::new(ip, port));
                (value("--dir\n")?.into(), vec![listener])
            }
        };
        let status = match self {
            Store::Nats => address("http: \"")?,
            _ => behind_proxy(listeners[0].1),
        };
        Ok(Node {
            id,
            data,
            listeners,
            status,
        })
    }
}

/// Returns the address to which the store moves when the proxy takes over `public`. The port is free, because each node
/// has its own network namespace.
pub fn behind_proxy(public: SocketAddrV4) -> SocketAddrV4 {
    SocketAddrV4::new(*public.ip(), public.port() + 1000)
}
