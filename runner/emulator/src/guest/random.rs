//! Derives all randomness in the VM from seeds.

use std::fs::File;
use std::io::Read;
use std::os::fd::AsRawFd;
use std::time::Duration;

use anyhow::Context;
use nix::{ioctl_none, ioctl_write_ptr};

use super::now;

/// The maximum time for which [`disturb`] stalls the other processes, in microseconds.
const LONGEST: u32 = 4_000;

/// The argument of `RNDADDENTROPY`: random bytes and the number of entropy bits to credit.
#[repr(C)]
struct Entropy {
    bits: i32,
    bytes: i32,
    content: [u64; 8],
}

ioctl_write_ptr!(add_entropy, b'R', 0x03, [i32; 2]);
ioctl_none!(reseed, b'R', 0x07);

/// Reseeds the kernel's RNG, so that its output depends on this seed and all earlier input.
pub fn add(seed: u64) -> anyhow::Result<()> {
    let failed = "failed to seed the kernel's RNG";
    let random = File::open("/dev/urandom").context(failed)?;
    let entropy = Entropy {
        bits: 512,
        bytes: 64,
        content: [seed; 8],
    };
    // SAFETY: the kernel reads the two integers and the `bytes` bytes that follow them, all of which are inside the
    // struct.
    unsafe { add_entropy(random.as_raw_fd(), (&raw const entropy).cast()) }.context(failed)?;
    // SAFETY: the ioctl takes no argument.
    unsafe { reseed(random.as_raw_fd()) }.context(failed)?;
    Ok(())
}

/// Stalls all other processes for a random time that depends on the latest seed. Processes have already seeded their
/// own RNGs, so a new kernel seed alone would not change their behavior.
pub fn disturb() -> anyhow::Result<()> {
    let mut random = [0; 4];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    let micros = u32::from_le_bytes(random) % LONGEST;
    let end = now()? + Duration::from_micros(micros.into());
    while now()? < end {}
    Ok(())
}
