//! Lists the TCP connections of a process, including their unread data.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr::V4;
use std::net::SocketAddrV4;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use anyhow::Context;
use nix::errno::Errno;
use procfs::net::{TcpNetEntries, TcpState};
use procfs::process::{FDTarget, Process};
use procfs::{FromReadSI, ProcResult};

/// The maximum number of unread bytes to peek at.
const READ: usize = 1 << 16;

/// A TCP connection of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GuestConnection {
    pub own: SocketAddrV4,
    pub other: SocketAddrV4,
    /// The number of sent bytes that the peer has not acknowledged.
    pub unacknowledged: u64,
    /// The number of received bytes that the process has not read.
    pub unread: u64,
    /// The start of the unread data.
    pub next: Vec<u8>,
}

/// Returns all TCP connections of a process without consuming their unread data.
pub fn connections(process: u32) -> anyhow::Result<Vec<GuestConnection>> {
    let failed = || format!("failed to read the connections of process {process}");
    let owner = Process::new(process as i32).with_context(failed)?;
    let mut sockets = sockets(&owner).with_context(failed)?;
    let mut connections = Vec::new();
    // Each thread can be in a different network namespace, and may have just exited.
    let tables = keyquake_cluster::threads(process).flat_map(|(_, dir)| {
        TcpNetEntries::from_file(dir.join("net/tcp"), procfs::current_system_info())
    });
    for entry in tables.flat_map(|table| table.0) {
        if let (V4(own), V4(other)) = (entry.local_address, entry.remote_address)
            && entry.state != TcpState::Listen
            && let Some(number) = sockets.remove(&entry.inode)
        {
            connections.push(GuestConnection {
                own,
                other,
                unacknowledged: entry.tx_queue.into(),
                unread: entry.rx_queue.into(),
                next: match entry.rx_queue {
                    0 => Vec::new(),
                    _ => peek(process, number).with_context(failed)?,
                },
            });
        }
    }
    Ok(connections)
}

/// Returns the socket descriptors of a process, keyed by socket inode.
fn sockets(process: &Process) -> ProcResult<BTreeMap<u64, i32>> {
    // A descriptor may have just been closed.
    let files = process.fd()?.flatten();
    let sockets = files.filter_map(|file| match file.target {
        FDTarget::Socket(inode) => Some((inode, file.fd)),
        _ => None,
    });
    Ok(sockets.collect())
}

/// Reads the unread data in another process's socket without consuming it.
fn peek(process: u32, number: i32) -> io::Result<Vec<u8>> {
    let open = |result: libc::c_long| -> io::Result<OwnedFd> {
        let number = Errno::result(result)?;
        // SAFETY: the kernel has just created the descriptor for this process.
        Ok(unsafe { OwnedFd::from_raw_fd(number as i32) })
    };
    // SAFETY: the call takes no pointers.
    let process = open(unsafe { libc::syscall(libc::SYS_pidfd_open, process, 0) })?;
    // SAFETY: the call takes no pointers.
    let socket = unsafe { libc::syscall(libc::SYS_pidfd_getfd, process.as_raw_fd(), number, 0) };
    let socket = open(socket)?;
    let mut bytes = vec![0; READ];
    let flags = libc::MSG_PEEK | libc::MSG_DONTWAIT;
    // SAFETY: the kernel writes at most `READ` bytes, which is the size of the buffer.
    let read = unsafe { libc::recv(socket.as_raw_fd(), bytes.as_mut_ptr().cast(), READ, flags) };
    bytes.truncate(Errno::result(read)? as usize);
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn peeks_unread_data_without_consuming_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut sender = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut receiver, _) = listener.accept().unwrap();
        sender.write_all(b"PING").unwrap();
        receiver.peek(&mut [0]).unwrap();
        let all = connections(std::process::id()).unwrap();
        let own = receiver.local_addr().unwrap().to_string();
        let other = sender.local_addr().unwrap().to_string();
        let arrived = all
            .iter()
            .find(|one| one.own.to_string() == own && one.other.to_string() == other)
            .unwrap();
        assert_eq!((arrived.unread, &arrived.next[..]), (4, &b"PING"[..]));
        let mut read = [0; 4];
        receiver.read_exact(&mut read).unwrap();
        assert_eq!(&read, b"PING");
    }
}
