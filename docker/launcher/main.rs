//! The launcher, which holds a node's process until keyquake has prepared its container: `launcher SOCKET COMMAND...`.
//!
//! It runs in the store's image, which may have any C library or none, so it uses only system calls. `build.rs`
//! compiles it, and `src/runtime/launcher.rs` is the other end of the socket:
//!
//! 1. The launcher sends its mount namespace, into which keyquake mounts the node's disk.
//! 2. keyquake sends one byte, followed by the instructions of a seccomp filter if it needs one.
//! 3. The launcher installs the filter, and sends its notification descriptor if there is one.
//! 4. After one more byte, the launcher executes the command, which closes the socket. If that fails, it sends the error number.

#![no_std]
#![no_main]
// Keeps the compiler from turning the loops below into calls to a C library.
#![no_builtins]

use core::arch::{asm, naked_asm};
use core::mem::MaybeUninit;

#[cfg(target_arch = "x86_64")]
mod number {
    pub const READ: usize = 0;
    pub const WRITE: usize = 1;
    pub const SOCKET: usize = 41;
    pub const CONNECT: usize = 42;
    pub const SENDMSG: usize = 46;
    pub const EXECVE: usize = 59;
    pub const PRCTL: usize = 157;
    pub const EXIT_GROUP: usize = 231;
    pub const OPENAT: usize = 257;
    pub const SECCOMP: usize = 317;
}

#[cfg(target_arch = "aarch64")]
mod number {
    pub const OPENAT: usize = 56;
    pub const READ: usize = 63;
    pub const WRITE: usize = 64;
    pub const EXIT_GROUP: usize = 94;
    pub const PRCTL: usize = 167;
    pub const SOCKET: usize = 198;
    pub const CONNECT: usize = 203;
    pub const SENDMSG: usize = 211;
    pub const EXECVE: usize = 221;
    pub const SECCOMP: usize = 277;
}

const AF_UNIX: usize = 1;
const SOCK_STREAM: usize = 1;
const CLOEXEC: usize = 0o2_000_000;
const SOL_SOCKET: i32 = 1;
const SCM_RIGHTS: i32 = 1;
const PR_SET_NO_NEW_PRIVS: usize = 38;
const SECCOMP_SET_MODE_FILTER: usize = 1;
const SECCOMP_FILTER_FLAG_NEW_LISTENER: usize = 8;
const ENOENT: isize = 2;
const PATH_MAX: usize = 4096;
const SOCKADDR_UN_BYTES: usize = 110;
/// The size of `struct sock_filter`.
const INSTRUCTION_BYTES: usize = 8;
/// The exit code of a shell that cannot execute a command.
const NOT_EXECUTED: usize = 127;

#[unsafe(naked)]
#[unsafe(no_mangle)]
extern "C" fn _start() -> ! {
    #[cfg(target_arch = "x86_64")]
    naked_asm!("mov rdi, rsp", "call {}", sym launch);
    #[cfg(target_arch = "aarch64")]
    naked_asm!("mov x0, sp", "bl {}", sym launch);
}

/// Makes a system call, and returns its result or the negated error number.
///
/// # Safety
/// The arguments must be valid for that call.
unsafe fn call(number: usize, [a, b, c]: [usize; 3]) -> isize {
    let result;
    // SAFETY: see above. The unused arguments are zero, which `prctl` requires.
    unsafe {
        #[cfg(target_arch = "x86_64")]
        asm!("syscall", inlateout("rax") number => result, in("rdi") a, in("rsi") b, in("rdx") c,
            in("r10") 0, in("r8") 0, lateout("rcx") _, lateout("r11") _);
        #[cfg(target_arch = "aarch64")]
        asm!("svc 0", in("x8") number, inlateout("x0") a => result, in("x1") b, in("x2") c,
            in("x3") 0_usize, in("x4") 0_usize);
    }
    result
}

fn exit() -> ! {
    loop {
        // SAFETY: the call takes no pointer.
        unsafe { call(number::EXIT_GROUP, [NOT_EXECUTED, 0, 0]) };
    }
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    exit()
}

/// Returns the result of a system call, or exits if it has failed.
fn or_exit(result: isize) -> usize {
    usize::try_from(result).unwrap_or_else(|_| exit())
}

/// Returns a C string without its terminator.
///
/// # Safety
/// `start` must point to a C string that is never freed.
unsafe fn text(start: *const u8) -> &'static [u8] {
    let mut length = 0;
    // SAFETY: see above.
    unsafe {
        while *start.add(length) != 0 {
            length += 1;
        }
        core::slice::from_raw_parts(start, length)
    }
}

/// Writes the concatenation of `parts` into a buffer, as a C string. Returns its address and its length.
fn join(buffer: &mut [MaybeUninit<u8>], parts: &[&[u8]]) -> (usize, usize) {
    let mut length = 0;
    for &byte in parts.iter().copied().flatten().chain(&[0]) {
        buffer[length].write(byte);
        length += 1;
    }
    (buffer.as_ptr() as usize, length)
}

/// Sends one byte, and the descriptor unless it is negative.
fn send(socket: usize, descriptor: isize) {
    /// `struct cmsghdr`, followed by one descriptor.
    #[repr(C)]
    struct Control(usize, i32, i32, i32);
    const CONTROL_LENGTH: usize = 20;
    let control = Control(CONTROL_LENGTH, SOL_SOCKET, SCM_RIGHTS, descriptor as i32);
    let control_bytes = if descriptor < 0 {
        0
    } else {
        size_of::<Control>()
    };
    let part = [c"".as_ptr() as usize, 1];
    let (part, control) = (&raw const part as usize, &raw const control as usize);
    // The fields of `struct msghdr`.
    let message = [0, 0, part, 1, control, control_bytes, 0];
    // SAFETY: all pointers refer to locals.
    or_exit(unsafe { call(number::SENDMSG, [socket, &raw const message as usize, 0]) });
}

/// Installs the filter that keyquake sends, and returns its notification descriptor or a negative number.
fn install_filter(socket: usize) -> isize {
    let mut message = [MaybeUninit::<u8>::uninit(); 256];
    let start = message.as_mut_ptr() as usize;
    // SAFETY: the kernel writes within `message`, and then reads only what it has written.
    unsafe {
        // Nothing is received if keyquake has given up.
        let bytes = or_exit(call(number::READ, [socket, start, message.len()]) - 1);
        if bytes == 0 {
            return -1;
        }
        // The fields of `struct sock_fprog`.
        let filter = [bytes / INSTRUCTION_BYTES, start + 1];
        // Without a capability, only a process that cannot gain privileges may install a filter.
        call(number::PRCTL, [PR_SET_NO_NEW_PRIVS, 1, 0]);
        let (mode, flags) = (SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER);
        call(number::SECCOMP, [mode, flags, &raw const filter as usize])
    }
}

/// Executes a command like `execvp`, and returns the error number.
///
/// # Safety
/// Both arguments must be null-terminated arrays of C strings, and the command must not be empty.
unsafe fn execute(command: *const *const u8, environment: *const *const u8) -> isize {
    let mut buffer = [MaybeUninit::uninit(); PATH_MAX];
    // SAFETY: see above.
    unsafe {
        let mut attempt = |parts: &[&[u8]]| {
            let (path, _) = join(&mut buffer, parts);
            -call(
                number::EXECVE,
                [path, command as usize, environment as usize],
            )
        };
        let program = text(*command);
        if program.iter().filter(|&&byte| byte == b'/').count() > 0 {
            return attempt(&[program]);
        }
        let (mut error, mut variable) = (ENOENT, environment);
        while !(*variable).is_null() {
            if let [b'P', b'A', b'T', b'H', b'=', dirs @ ..] = text(*variable) {
                for dir in dirs.split(|&byte| byte == b':') {
                    error = error.max(attempt(&[dir, b"/", program]));
                }
            }
            variable = variable.add(1);
        }
        error
    }
}

/// # Safety
/// `stack` must be the initial stack pointer, which points to the argument count, the arguments and the environment.
unsafe extern "C" fn launch(stack: *const usize) -> ! {
    // SAFETY: see above. All other pointers refer to locals and constants.
    unsafe {
        let (count, arguments) = (*stack, stack.add(1).cast::<*const u8>());
        if count < 3 {
            exit();
        }
        let socket = or_exit(call(number::SOCKET, [AF_UNIX, SOCK_STREAM | CLOEXEC, 0]));
        let mut buffer = [MaybeUninit::uninit(); SOCKADDR_UN_BYTES];
        let family = (AF_UNIX as u16).to_ne_bytes();
        let (address, length) = join(&mut buffer, &[&family, text(*arguments.add(1))]);
        or_exit(call(number::CONNECT, [socket, address, length]));
        let namespace = c"/proc/self/ns/mnt".as_ptr() as usize;
        send(socket, call(number::OPENAT, [0, namespace, CLOEXEC]));
        send(socket, install_filter(socket));
        // Wait for the acknowledgement, so that keyquake receives an error as a separate message.
        let mut byte = 0_u8;
        or_exit(call(number::READ, [socket, &raw mut byte as usize, 1]) - 1);
        byte = execute(arguments.add(2), arguments.add(count + 1)) as u8;
        call(number::WRITE, [socket, &raw const byte as usize, 1]);
    }
    exit()
}
