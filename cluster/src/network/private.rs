//! A network namespace with only a loopback interface, for a server that nothing else on the host may reach.

use std::io;
use std::os::fd::{AsFd, OwnedFd};

use super::inside;
use super::netlink::{Netlink, interface_index};

/// A network namespace with only a loopback interface. Falls back to the caller's network if no namespace can be
/// created.
pub(crate) struct PrivateNetwork(Option<OwnedFd>);

impl PrivateNetwork {
    pub(crate) async fn create() -> Self {
        Self(Self::namespace().await)
    }

    async fn namespace() -> Option<OwnedFd> {
        let namespace = inside::create().ok()?;
        let runtime = tokio::runtime::Handle::current();
        let open = || io::Result::Ok((Netlink::open(&runtime)?, interface_index("lo")?));
        let (netlink, loopback) = inside::inside(namespace.as_fd(), open).ok()?.ok()?;
        netlink.up(loopback).await.ok()?;
        Some(namespace)
    }

    /// Runs `work` in the network. The sockets and threads that it creates stay there.
    pub(crate) fn run<T: Send>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send,
    ) -> io::Result<T> {
        match &self.0 {
            Some(namespace) => inside::inside(namespace.as_fd(), work)?,
            None => work(),
        }
    }
}
