//! Passes file descriptors between processes over Unix sockets.

use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd, RawFd};

use nix::errno::Errno;
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};

/// The most descriptors in one message.
const DESCRIPTORS_MAX: usize = 2;
/// The most bytes in one message. The kernel does not split a write of this size to an idle socket.
const BYTES_MAX: usize = 16 << 10;

/// Sends a message with descriptors attached. The peer must have received all earlier messages.
pub fn send(socket: impl AsFd, bytes: &[u8], descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    let raw = Vec::from_iter(descriptors.iter().map(BorrowedFd::as_raw_fd));
    let control = [ControlMessage::ScmRights(&raw)];
    let (socket, parts) = (socket.as_fd().as_raw_fd(), [IoSlice::new(bytes)]);
    sendmsg::<()>(socket, &parts, &control, MsgFlags::MSG_NOSIGNAL, None)?;
    Ok(())
}

/// Receives a message and its descriptors. The message is empty if the peer has closed the connection.
pub fn receive(socket: impl AsFd) -> io::Result<(Vec<u8>, Vec<OwnedFd>)> {
    let mut bytes = vec![0; BYTES_MAX];
    let mut control = nix::cmsg_space!([RawFd; DESCRIPTORS_MAX]);
    let (socket, flags) = (socket.as_fd().as_raw_fd(), MsgFlags::MSG_CMSG_CLOEXEC);
    loop {
        let mut parts = [IoSliceMut::new(&mut bytes)];
        let message = match recvmsg::<()>(socket, &mut parts, Some(&mut control), flags) {
            Err(Errno::EINTR) => continue,
            message => message?,
        };
        let raw = message.cmsgs()?.flat_map(|part| match part {
            ControlMessageOwned::ScmRights(descriptors) => descriptors,
            _ => Vec::new(),
        });
        // SAFETY: the kernel has just created these descriptors for this process.
        let descriptors = raw
            .map(|raw| unsafe { OwnedFd::from_raw_fd(raw) })
            .collect();
        let length = message.bytes;
        bytes.truncate(length);
        return Ok((bytes, descriptors));
    }
}
