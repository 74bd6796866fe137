//! Turns the abort after a failed allocation into exit code 4.

use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::{SigHandler, Signal, signal};

/// Installs the handler, for commands that hold a whole history in memory and have nothing to clean up.
///
/// Stable Rust has no hook for allocation errors, and a custom allocator would slow down every allocation.
pub fn exit_with_4() {
    // SAFETY: the handler calls only async-signal-safe functions.
    let installed = unsafe { signal(Signal::SIGABRT, SigHandler::Handler(on_abort)) };
    debug_assert!(installed.is_ok(), "SIGABRT can always be handled");
}

/// `abort` runs this handler on the thread whose failed `malloc` set `errno`. If the handler returns, the process
/// aborts as usual.
extern "C" fn on_abort(_: libc::c_int) {
    const MESSAGE: &str =
        "keyquake: out of memory; raise the memory limit, or check a shorter history\n";
    if Errno::last() == Errno::ENOMEM {
        // SAFETY: the buffer is static, and `_exit` runs no destructors.
        unsafe {
            libc::write(libc::STDERR_FILENO, MESSAGE.as_ptr().cast(), MESSAGE.len());
            libc::_exit(4);
        }
    }
}
