//! The changed functions, and the values that they compute with.
//!
//! Code and values are copied into a process as two pages, one behind the other.

use std::arch::global_asm;
use std::mem::{offset_of, size_of};
use std::{ptr, slice};

/// Size of a page, and so the distance from the code to its values.
pub const PAGE: usize = 4096;
/// Marks a page of values.
pub const MARK: i64 = i64::from_le_bytes(*b"kq clock");
/// The ids of clocks that are changed are below this.
pub const CLOCKS: usize = 12;
/// `CLOCK_REALTIME`, `CLOCK_REALTIME_COARSE`, `CLOCK_REALTIME_ALARM` and `CLOCK_TAI`.
pub const WALL: [usize; 4] = [0, 5, 8, 11];
/// `CLOCK_MONOTONIC`, `CLOCK_MONOTONIC_RAW`, `CLOCK_MONOTONIC_COARSE`, `CLOCK_BOOTTIME` and
/// `CLOCK_BOOTTIME_ALARM`.
pub const MONOTONIC: [usize; 5] = [1, 4, 6, 7, 9];
/// The functions of the vDSO that are changed, in the order of their code.
pub const NAMES: [&str; 3] = ["__vdso_clock_gettime", "__vdso_gettimeofday", "__vdso_time"];
/// How many functions are changed: these, and behind them the one by which Go programs make system calls.
pub const FUNCTIONS: usize = NAMES.len() + 1;
/// The place of that one's instruction `syscall`, from its beginning.
pub const GO_SYSCALL: usize = 12;

/// The difference of a clock from the machine's, in nanoseconds, `elapsed` after the change began:
/// `offset + elapsed * rate / 2^32 + turn * jump ± swing`, and at least `least`. `turn` is
/// `elapsed / every`; in odd turns `swing` is taken away.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Difference {
    pub offset: i64,
    pub rate: i64,
    pub every: i64,
    pub jump: i64,
    pub swing: i64,
    pub least: i64,
    /// The difference of the last reading, and how many there were.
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

    /// As the changed functions compute it.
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

/// The page behind the code. All fields have eight bytes, so there is no padding.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Values {
    pub mark: i64,
    /// When the change began, by each clock.
    pub begun: [i64; CLOCKS],
    pub wall: Difference,
    pub monotonic: Difference,
    /// The changed functions; 0 for one that the program lacks.
    pub functions: [u64; FUNCTIONS],
    /// Their original first bytes.
    pub heads: [[u8; HEAD_ROOM]; FUNCTIONS],
}

/// A jump fits in, and keeps the alignment.
pub const HEAD_ROOM: usize = 16;

impl Values {
    pub fn as_bytes(&self) -> &[u8] {
        // SAFETY: the type has no padding, and lives as long as the slice.
        unsafe { slice::from_raw_parts((&raw const *self).cast(), size_of::<Self>()) }
    }

    pub fn as_bytes_mut(&mut self) -> &mut [u8] {
        // SAFETY: as above, and any bytes are a valid value.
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
    // Reads clock edi into the 16 bytes at rsi. Then rax has its seconds, and rdx its nanoseconds. No
    // code here calls other code: so an address in this page is on a stack only while a signal is handled.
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
    // The time since the change began.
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
    // A clock starts at zero.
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
    // Go's function for system calls: the number is in rax, the arguments in rbx, rcx, rdi, rsi, r8 and r9. All
    // calls but those for clocks go on at the original instruction, where they may wait for long.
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
    // For this program: where the code is, and the distances to its functions and its end.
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

/// The code, and where each function begins in it.
pub fn code() -> (&'static [u8], [usize; FUNCTIONS]) {
    // SAFETY: the assembler has written these numbers, and the code that far before them.
    unsafe {
        let [back, functions @ .., end] = process_clock_places;
        let start = (&raw const process_clock_places).expose_provenance() - back;
        let start = ptr::with_exposed_provenance(start);
        (slice::from_raw_parts(start, end), functions)
    }
}

/// A jump to an address below 4 GiB. It leaves the arguments of a function as they are.
pub fn jump_to(address: u32) -> [u8; JUMP] {
    // mov r11d, address; jmp r11
    let mut jump = [0x41, 0xBB, 0, 0, 0, 0, 0x41, 0xFF, 0xE3];
    jump[2..6].copy_from_slice(&address.to_le_bytes());
    jump
}

/// The address that the first bytes of a function jump to, if they are such a jump.
pub fn target_of(head: &[u8; JUMP]) -> Option<u32> {
    let address = u32::from_le_bytes(head[2..6].try_into().ok()?);
    (*head == jump_to(address)).then_some(address)
}

/// The length of a jump. It ends before [`GO_SYSCALL`], since the kernel may repeat a call there.
pub const JUMP: usize = 9;
