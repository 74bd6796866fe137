//! Everything random in the emulated machine comes from seeds.

use std::fs::File;
use std::io::Read;
use std::os::fd::AsRawFd;
use std::time::Duration;

use anyhow::Context;
use nix::{ioctl_none, ioctl_write_ptr};

use super::now;

/// Microseconds of a disturbance, at most.
const LONGEST: u32 = 4_000;

/// Random bytes for the kernel, with the number of bits that they count for.
#[repr(C)]
struct Entropy {
    bits: i32,
    bytes: i32,
    content: [u64; 8],
}

ioctl_write_ptr!(add_entropy, b'R', 0x03, [i32; 2]);
ioctl_none!(reseed, b'R', 0x07);

/// Makes the kernel's random numbers follow from this seed, and all that it was given before.
pub fn add(seed: u64) -> anyhow::Result<()> {
    let failed = "failed to give the kernel a seed";
    let random = File::open("/dev/urandom").context(failed)?;
    let entropy = Entropy {
        bits: 512,
        bytes: 64,
        content: [seed; 8],
    };
    // SAFETY: the kernel reads the bytes behind the two numbers, too.
    unsafe { add_entropy(random.as_raw_fd(), (&raw const entropy).cast()) }.context(failed)?;
    // SAFETY: takes no argument.
    unsafe { reseed(random.as_raw_fd()) }.context(failed)?;
    Ok(())
}

/// Holds up all other processes for a random time, which follows from the last seed. Programs have drawn their random
/// numbers before, and would go on as without another one.
pub fn disturb() -> anyhow::Result<()> {
    let mut random = [0; 4];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    let micros = u32::from_le_bytes(random) % LONGEST;
    let end = now()? + Duration::from_micros(micros.into());
    while now()? < end {}
    Ok(())
}
