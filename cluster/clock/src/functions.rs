//! The replacement clock functions and their parameters.
//!
//! The code and the parameters are copied into the target process as two adjacent pages.

use std::arch::global_asm;
use std::mem::{offset_of, size_of};
use std::{ptr, slice};

/// The page size, which is also the distance from the code to its parameters.
pub const PAGE: usize = 4096;
/// The magic number that identifies a parameter page.
pub const MARK: i64 = i64::from_le_bytes(*b"kq clock");
/// An exclusive upper bound on the IDs of the clocks that are changed.
pub const CLOCKS: usize = 12;
/// `CLOCK_REALTIME`, `CLOCK_REALTIME_COARSE`, `CLOCK_REALTIME_ALARM` and `CLOCK_TAI`.
pub const WALL: [usize; 4] = [0, 5, 8, 11];
/// `CLOCK_MONOTONIC`, `CLOCK_MONOTONIC_RAW`, `CLOCK_MONOTONIC_COARSE`, `CLOCK_BOOTTIME` and
/// `CLOCK_BOOTTIME_ALARM`.
pub const MONOTONIC: [usize; 5] = [1, 4, 6, 7, 9];
/// The vDSO functions that are patched, in the order of their replacements in the code page.
pub const NAMES: [&str; 3] = ["__vdso_clock_gettime", "__vdso_gettimeofday", "__vdso_time"];
/// The number of patched functions: those in [`NAMES`], followed by Go's system call wrapper.
pub const FUNCTIONS: usize = NAMES.len() + 1;
/// The offset of the `syscall` instruction in Go's system call wrapper.
pub const GO_SYSCALL: usize = 12;

/// The difference between a changed clock and the host's clock, in nanoseconds.
///
/// At `elapsed` after the start of the change, the difference is
/// `offset + elapsed * rate / 2^32 + turn * jump ± swing`, but at least `least`. `turn` is `elapsed / every`, and
/// `swing` is subtracted when `turn` is odd.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Difference {
    pub offset: i64,
    pub rate: i64,
    pub every: i64,
    pub jump: i64,
    pub swing: i64,
    pub least: i64,
    /// The difference that was applied to the most recent clock reading. `times` counts the readings.
    pub last: i64,
    pub times: i64,
}

impl Difference {
    pub const NONE: Difference = Difference {
        offset: 0,
        rate: 0,
        every: i64::MAX,
        jump: 0,
        swing: 0,
        least: i64::MIN,
        last: 0,
        times: 0,
    };

    /// Returns the difference after `elapsed` nanoseconds, computed exactly as the replacement functions do.
    pub fn after(&self, elapsed: i64) -> i64 {
        let elapsed = elapsed.max(0);
        let gained = (i128::from(elapsed) * i128::from(self.rate)) >> 32;
        let turn = elapsed / self.every;
        let swing = if turn % 2 == 0 {
            self.swing
        } else {
            -self.swing
        };
        let sum = self.offset + gained as i64 + turn * self.jump + swing;
        sum.max(self.least)
    }
}

/// The parameter page, which follows the code page. All fields are 8-byte aligned, so there is no padding.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Values {
    pub mark: i64,
    /// The start time of the change on each clock.
    pub begun: [i64; CLOCKS],
    pub wall: Difference,
    pub monotonic: Difference,
    /// The addresses of the patched functions, or 0 for a function that the binary does not have.
    pub functions: [u64; FUNCTIONS],
    /// The original first bytes of each patched function.
    pub heads: [[u8; HEAD_SIZE]; FUNCTIONS],
}

/// The number of bytes reserved for saving the start of a function. This is enough for a jump and preserves alignment.
pub const HEAD_SIZE: usize = 16;

impl Values {
    pub fn as_bytes(&self) -> &[u8] {
        // SAFETY: the type has no padding, and lives as long as the slice.
        unsafe { slice::from_raw_parts((&raw const *self).cast(), size_of::<Self>()) }
    }

    pub fn as_bytes_mut(&mut self) -> &mut [u8] {
        // SAFETY: the type has no padding and outlives the slice, and every bit pattern is a valid value.
        unsafe { slice::from_raw_parts_mut((&raw mut *self).cast(), size_of::<Self>()) }
    }
}

const fn mask(clocks: &[usize]) -> i32 {
    let (mut mask, mut next) = (0, 0);
    while next < clocks.len() {
        mask |= 1 << clocks[next];
        next += 1;
    }
    mask
}

global_asm!(
    ".pushsection .rodata.process_clock, \"a\"",
    ".balign 16",
    ".Lprocess_clock:",
    // Reads the clock whose ID is in edi into the 16 bytes at rsi, and leaves the seconds in rax and the nanoseconds in
    // rdx. This is a macro because a function call would push a return address. Without calls, an address in this page
    // can appear on a stack only while a signal handler runs.
    ".macro process_clock_read",
    "mov eax, 228", // clock_gettime
    "syscall",
    "test eax, eax",
    "jnz 9f",
    "imul r8, [rsi], 1000000000",
    "add r8, [rsi + 8]",
    "cmp edi, {clocks}",
    "jae 5f",
    "mov ecx, edi",
    "mov eax, 1",
    "shl eax, cl",
    "lea r9, [rip + .Lprocess_clock + {page}]",
    "lea r10, [r9 + {wall}]",
    "test eax, {wall_clocks}",
    "jnz 2f",
    "lea r10, [r9 + {monotonic}]",
    "test eax, {monotonic_clocks}",
    "jz 5f",
    // Compute the time since the start of the change.
    "2: mov r11, r8",
    "sub r11, [r9 + 8 * rcx + {begun}]",
    "jns 3f",
    "xor r11d, r11d",
    "3: mov rax, r11",
    "imul qword ptr [r10 + {rate}]",
    "shrd rax, rdx, 32",
    "mov rcx, [r10 + {offset}]",
    "add rcx, rax",
    "mov rax, r11",
    "xor edx, edx",
    "div qword ptr [r10 + {every}]",
    "mov rdx, [r10 + {swing}]",
    "test al, 1",
    "jz 4f",
    "neg rdx",
    "4: add rcx, rdx",
    "imul rax, [r10 + {jump}]",
    "add rcx, rax",
    "cmp rcx, [r10 + {least}]",
    "cmovl rcx, [r10 + {least}]",
    "mov [r10 + {last}], rcx",
    "lock inc qword ptr [r10 + {times}]",
    // Clamp the result at zero.
    "xor eax, eax",
    "add r8, rcx",
    "cmovs r8, rax",
    "5: mov rax, r8",
    "xor edx, edx",
    "mov ecx, 1000000000",
    "div rcx",
    ".endm",
    // int clock_gettime(clockid_t clock, struct timespec *time)
    ".Lprocess_clock_gettime:",
    "process_clock_read",
    "mov [rsi], rax",
    "mov [rsi + 8], rdx",
    "xor eax, eax",
    "9: ret",
    // int gettimeofday(struct timeval *time, struct timezone *zone)
    ".Lprocess_clock_gettimeofday:",
    "push rdi",
    "test rsi, rsi",
    "jz 1f",
    "xor edi, edi",
    "mov eax, 96", // gettimeofday
    "syscall",
    "1: cmp qword ptr [rsp], 0",
    "je 8f",
    "xor edi, edi",
    "sub rsp, 16",
    "mov rsi, rsp",
    "process_clock_read",
    "9: add rsp, 16",
    "mov rdi, [rsp]",
    "mov [rdi], rax",
    "mov rax, rdx",
    "xor edx, edx",
    "mov ecx, 1000",
    "div rcx",
    "mov [rdi + 8], rax",
    "8: pop rdi",
    "xor eax, eax",
    "ret",
    // time_t time(time_t *time)
    ".Lprocess_clock_time:",
    "push rdi",
    "xor edi, edi",
    "sub rsp, 16",
    "mov rsi, rsp",
    "process_clock_read",
    "9: add rsp, 16",
    "pop rdi",
    "test rdi, rdi",
    "jz 1f",
    "mov [rdi], rax",
    "1: ret",
    // The replacement for Go's system call wrapper. The call number is in rax, and the arguments are in rbx, rcx, rdi,
    // rsi, r8 and r9. Calls other than `clock_gettime` may block for a long time, so they jump back to the wrapper's
    // own `syscall` instruction instead of blocking in this page.
    ".Lprocess_clock_go:",
    "mov r10, rsi",
    "mov rdx, rdi",
    "mov rsi, rcx",
    "mov rdi, rbx",
    "cmp rax, 228", // clock_gettime
    "jne 1f",
    "process_clock_read",
    "mov [rsi], rax",
    "mov [rsi + 8], rdx",
    "xor eax, eax",
    "xor edx, edx",
    "9: mov r11, [rip + .Lprocess_clock + {page} + {go}]",
    "add r11, {go_syscall} + 2",
    "jmp r11",
    "1: mov r11, [rip + .Lprocess_clock + {page} + {go}]",
    "add r11, {go_syscall}",
    "jmp r11",
    ".Lprocess_clock_end:",
    ".balign 8",
    // A table that `code()` reads. It holds the distance back to the start of the code, followed by the offset of each
    // function and the offset of the end of the code.
    ".globl process_clock_places",
    ".hidden process_clock_places",
    "process_clock_places:",
    ".quad process_clock_places - .Lprocess_clock",
    ".quad .Lprocess_clock_gettime - .Lprocess_clock",
    ".quad .Lprocess_clock_gettimeofday - .Lprocess_clock",
    ".quad .Lprocess_clock_time - .Lprocess_clock",
    ".quad .Lprocess_clock_go - .Lprocess_clock",
    ".quad .Lprocess_clock_end - .Lprocess_clock",
    ".popsection",
    clocks = const CLOCKS,
    page = const PAGE,
    go = const offset_of!(Values, functions) + 8 * NAMES.len(),
    go_syscall = const GO_SYSCALL,
    wall = const offset_of!(Values, wall),
    wall_clocks = const mask(&WALL),
    monotonic = const offset_of!(Values, monotonic),
    monotonic_clocks = const mask(&MONOTONIC),
    begun = const offset_of!(Values, begun),
    offset = const offset_of!(Difference, offset),
    rate = const offset_of!(Difference, rate),
    every = const offset_of!(Difference, every),
    jump = const offset_of!(Difference, jump),
    swing = const offset_of!(Difference, swing),
    least = const offset_of!(Difference, least),
    last = const offset_of!(Difference, last),
    times = const offset_of!(Difference, times),
);

unsafe extern "C" {
    static process_clock_places: [usize; FUNCTIONS + 2];
}

/// Returns the machine code and the offset of each function in it.
pub fn code() -> (&'static [u8], [usize; FUNCTIONS]) {
    // SAFETY: the assembler emitted this table, and the code starts `back` bytes before it.
    unsafe {
        let [back, functions @ .., end] = process_clock_places;
        let start = (&raw const process_clock_places).expose_provenance() - back;
        let start = ptr::with_exposed_provenance(start);
        (slice::from_raw_parts(start, end), functions)
    }
}

/// Encodes a jump to an address below 4 GiB. The jump preserves the argument registers.
pub fn jump_to(address: u32) -> [u8; JUMP] {
    // mov r11d, address; jmp r11
    let mut jump = [0x41, 0xBB, 0, 0, 0, 0, 0x41, 0xFF, 0xE3];
    jump[2..6].copy_from_slice(&address.to_le_bytes());
    jump
}

/// Returns the target address if `head` is a jump encoded by [`jump_to`].
pub fn target_of(head: &[u8; JUMP]) -> Option<u32> {
    let address = u32::from_le_bytes(head[2..6].try_into().ok()?);
    (*head == jump_to(address)).then_some(address)
}

/// The length of an encoded jump in bytes. The jump must not overwrite the `syscall` instruction at [`GO_SYSCALL`],
/// because the kernel may restart a system call there.
pub const JUMP: usize = 9;
