//! Memory that is shared between the host and the VM.
//!
//! The host writes the job's input before the VM resumes, and nothing afterwards. The guest writes its progress and
//! the job's results.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use memmap2::{Advice, MmapMut, MmapOptions};

/// The guest-physical address of the mailbox, which is above the VM's RAM.
pub const ADDRESS: u64 = 0x1_4000_0000;
/// The size of the mailbox. The file is sparse, so only written parts use disk space.
pub const BYTES: u64 = 1 << 30;

// Offsets of the 8-byte fields. The host writes this first group of fields.
const SEED: usize = 0;
const AT: usize = 8;
const ACTION: usize = 16;
const NEXT_SEED: usize = 24;
const JOB_BYTES: usize = 32;
const TOOLS_BYTES: usize = 40;
// The guest writes the following fields.
const START_TIME: usize = 2048;
const ELAPSED: usize = 2056;
const STATE: usize = 2064;
const RESULT_BYTES: usize = 2072;

const JOB: usize = 4096;
/// The offset of the tools archive for [`Halt::Shell`].
const TOOLS: usize = 16 << 20;
const RESULT: usize = 256 << 20;

/// The job has finished, and the result area holds its output.
const DONE: u64 = 1;
/// The job has failed, and the result area holds the error message.
const FAILED: u64 = 2;

/// The input for a VM that resumes from its snapshot.
#[derive(Clone, Debug)]
pub struct Order<'a> {
    /// The seed from which all randomness in the VM is derived.
    pub seed: u64,
    /// The serialized job, which this executable reads inside the VM.
    pub job: &'a [u8],
    /// When to halt the VM, measured from the start of the job, and what to do then.
    pub halt: Option<(Duration, Halt<'a>)>,
}

/// What to do when a VM halts. The choice does not affect the run up to that point.
#[derive(Clone, Copy, Debug)]
pub enum Halt<'a> {
    /// Pause the VM and take another snapshot.
    Snapshot,
    /// Stop all processes and open a shell with the tools in this tar archive.
    Shell(&'a [u8]),
}

pub struct Mailbox {
    memory: MmapMut,
}

impl Mailbox {
    /// Creates the mailbox file for a VM and writes `order` to it.
    pub fn create(path: &Path, order: Option<&Order<'_>>) -> anyhow::Result<Mailbox> {
        let failed = || format!("failed to create {}", path.display());
        let file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .open(path);
        let file = file.with_context(failed)?;
        file.set_len(BYTES).with_context(failed)?;
        // SAFETY: only this process and its VM use the file, and each only reads what the other has finished writing.
        let memory = unsafe { MmapMut::map_mut(&file) }.with_context(failed)?;
        let mut mailbox = Mailbox { memory };
        if let Some(order) = order {
            mailbox.write(order)?;
        }
        Ok(mailbox)
    }

    /// Maps the mailbox from inside the guest.
    pub fn in_guest() -> io::Result<Mailbox> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).custom_flags(libc::O_SYNC);
        let file = options.open("/dev/mem")?;
        // SAFETY: the kernel does not use this address range.
        let memory = unsafe {
            MmapOptions::new()
                .offset(ADDRESS)
                .len(BYTES as usize)
                .map_mut(&file)
        }?;
        // Copying the page tables for this mapping would add 65 ms to every fork.
        memory.advise(Advice::DontFork)?;
        Ok(Mailbox { memory })
    }

    fn write(&mut self, order: &Order<'_>) -> anyhow::Result<()> {
        ensure!(
            order.job.len() <= TOOLS - JOB,
            "the plan is too large for an exact run"
        );
        self.set(SEED, order.seed);
        self.set(JOB_BYTES, order.job.len() as u64);
        self.memory[JOB..][..order.job.len()].copy_from_slice(order.job);
        let (at, halt) = match order.halt {
            Some((at, halt)) => (at.as_nanos() as u64, Some(halt)),
            None => (u64::MAX, None),
        };
        self.set(AT, at);
        if let Some(Halt::Shell(tools)) = halt {
            ensure!(
                tools.len() <= RESULT - TOOLS,
                "the tools for the debug shell exceed the limit of 240 MB"
            );
            self.set(ACTION, 1);
            self.set(TOOLS_BYTES, tools.len() as u64);
            self.memory[TOOLS..][..tools.len()].copy_from_slice(tools);
        }
        Ok(())
    }

    /// Sets the seed that the VM uses when it resumes after halting for a snapshot.
    pub fn set_next_seed(&mut self, seed: u64) {
        self.set(NEXT_SEED, seed);
    }

    pub fn seed(&self) -> u64 {
        self.get(SEED)
    }

    pub fn next_seed(&self) -> u64 {
        self.get(NEXT_SEED)
    }

    pub fn job(&self) -> &[u8] {
        &self.memory[JOB..][..self.get(JOB_BYTES) as usize]
    }

    /// Returns the tools archive for the shell, or `None` if no shell was requested.
    pub fn tools(&self) -> Option<&[u8]> {
        let tools = &self.memory[TOOLS..][..self.get(TOOLS_BYTES) as usize];
        (self.get(ACTION) == 1).then_some(tools)
    }

    /// Returns whether the VM has to halt at guest time `now`. The code path is the same whether or not a halt was
    /// requested, so that all runs with the same seed are identical.
    pub fn is_due(&mut self, now: Duration) -> bool {
        let now = now.as_nanos() as u64;
        let start = self.get(START_TIME);
        let elapsed = if start == 0 { 0 } else { now - start };
        self.set(ELAPSED, elapsed);
        elapsed >= self.get(AT)
    }

    /// Clears the halt time, so that the VM does not halt again.
    pub fn forget_halt(&mut self) {
        self.set(AT, u64::MAX);
    }

    /// Records the start time of the job on the guest's clock.
    pub fn set_start_time(&mut self, now: Duration) {
        self.set(START_TIME, now.as_nanos() as u64);
    }

    /// Returns the guest time since the start of the job.
    pub fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.get(ELAPSED))
    }

    /// Returns a writer for the job's result.
    pub fn result_writer(&mut self) -> ResultWriter<'_> {
        ResultWriter {
            memory: &mut self.memory[RESULT..],
            written: 0,
        }
    }

    /// Marks the job as finished, with a result of `bytes` bytes. If `failed` is set, the result is an error message.
    pub fn finish(&mut self, bytes: usize, failed: bool) {
        self.set(RESULT_BYTES, bytes as u64);
        self.set(STATE, if failed { FAILED } else { DONE });
    }

    /// Returns the job's result or error message, or `None` if the job did not finish.
    pub fn result(&self) -> Option<Result<&[u8], String>> {
        let bytes = &self.memory[RESULT..][..self.get(RESULT_BYTES) as usize];
        match self.get(STATE) {
            DONE => Some(Ok(bytes)),
            FAILED => Some(Err(String::from_utf8_lossy(bytes).into_owned())),
            _ => None,
        }
    }

    fn get(&self, at: usize) -> u64 {
        // SAFETY: the offset is in bounds and aligned. The access is volatile because the other side can write at any
        // time.
        unsafe { self.memory.as_ptr().add(at).cast::<u64>().read_volatile() }
    }

    fn set(&mut self, at: usize, value: u64) {
        // SAFETY: the offset is in bounds and aligned.
        unsafe {
            let ptr = self.memory.as_mut_ptr().add(at);
            ptr.cast::<u64>().write_volatile(value);
        }
    }
}

/// Writes the job's result into the mailbox.
pub struct ResultWriter<'a> {
    memory: &'a mut [u8],
    pub written: usize,
}

impl Write for ResultWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let remaining = self
            .memory
            .get_mut(self.written..)
            .filter(|remaining| remaining.len() >= bytes.len())
            .ok_or_else(|| io::Error::other("the results of the run exceed the limit of 768 MB"))?;
        remaining[..bytes.len()].copy_from_slice(bytes);
        self.written += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_input_and_result() {
        let dir = tempfile::tempdir().unwrap();
        let order = Order {
            seed: 17,
            job: b"a plan",
            halt: Some((Duration::from_secs(2), Halt::Shell(b"tools"))),
        };
        let path = dir.path().join("mailbox");
        let mut mailbox = Mailbox::create(&path, Some(&order)).unwrap();
        assert_eq!((mailbox.seed(), mailbox.job()), (17, &b"a plan"[..]));
        assert_eq!(mailbox.tools(), Some(&b"tools"[..]));
        let second = Duration::from_secs(1);
        assert!(!mailbox.is_due(100 * second), "the job has not started");
        mailbox.set_start_time(10 * second);
        assert!(!mailbox.is_due(11 * second) && mailbox.elapsed() == second);
        assert!(mailbox.is_due(12 * second));
        mailbox.forget_halt();
        assert!(!mailbox.is_due(100 * second));
        assert!(mailbox.result().is_none());
        let mut writer = mailbox.result_writer();
        writer.write_all(b"the run").unwrap();
        let written = writer.written;
        mailbox.finish(written, false);
        assert_eq!(mailbox.result(), Some(Ok(&b"the run"[..])));
        mailbox.finish(written, true);
        assert_eq!(mailbox.result(), Some(Err("the run".to_owned())));
    }

    #[test]
    fn never_halts_without_halt_time() {
        let dir = tempfile::tempdir().unwrap();
        let order = Order {
            seed: 1,
            job: b"",
            halt: None,
        };
        let path = dir.path().join("mailbox");
        let mut mailbox = Mailbox::create(&path, Some(&order)).unwrap();
        mailbox.set_start_time(Duration::from_nanos(1));
        assert!(!mailbox.is_due(Duration::from_secs(1_000_000)));
        assert_eq!(mailbox.tools(), None);
    }
}
