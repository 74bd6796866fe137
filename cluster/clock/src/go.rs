//! Locates the system call wrapper of the Go runtime. Go code that calls `unix.ClockGettime` reads the clock through
//! this wrapper and bypasses the vDSO.

use std::fs::File;
use std::os::unix::fs::FileExt;

use memchr::memmem;
use procfs::process::{MMapPath, MemoryMap};

/// The machine code of `internal/runtime/syscall.Syscall6` up to its first branch, as compiled since Go 1.19.
const CODE: [u8; 21] = [
    0x49, 0x89, 0xF2, // mov r10, rsi
    0x48, 0x89, 0xFA, // mov rdx, rdi
    0x48, 0x89, 0xCE, // mov rsi, rcx
    0x48, 0x89, 0xDF, // mov rdi, rbx
    0x0F, 0x05, // syscall
    0x48, 0x3D, 0x01, 0xF0, 0xFF, 0xFF, // cmp rax, -4095
    0x76, // jbe
];

/// How many bytes of code to search. The Go linker places the runtime at the start of the code.
const SEARCHED: u64 = 1 << 20;

/// Returns the address of the wrapper in a process, or `None` if the process does not run a Go binary.
pub fn system_call(process: i32, memory: &File) -> Option<u64> {
    let is_code =
        |map: &MemoryMap| map.perms.as_str() == "r-xp" && matches!(map.pathname, MMapPath::Path(_));
    let (start, end) = crate::vdso::maps(process)
        .ok()?
        .into_iter()
        .find(is_code)?
        .address;
    let mut code = vec![0; (end - start).min(SEARCHED) as usize];
    memory.read_exact_at(&mut code, start).ok()?;
    Some(start + memmem::find(&code, &CODE)? as u64)
}

/// Returns whether the wrapper is still at `address`.
pub fn is_system_call(memory: &File, address: u64) -> bool {
    let mut code = [0; CODE.len()];
    memory.read_exact_at(&mut code, address).is_ok() && code == CODE
}
