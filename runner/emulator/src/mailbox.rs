//! Memory that the emulated machine shares with this one.
//!
//! The host writes an order before the machine goes on, and nothing afterwards. The guest writes how far it has come,
//! and the results of its job.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use memmap2::{Advice, MmapMut, MmapOptions};

/// Where the memory lies in the guest: above all that a machine of this size has.
pub const ADDRESS: u64 = 0x1_4000_0000;
/// A file with a hole: only the written parts take room.
pub const BYTES: u64 = 1 << 30;

// Positions of the numbers, of 8 bytes each. The host writes the first ones.
const SEED: usize = 0;
const AT: usize = 8;
const ACTION: usize = 16;
const NEXT_SEED: usize = 24;
const JOB_BYTES: usize = 32;
const TOOLS_BYTES: usize = 40;
// The guest writes these.
const BEGAN: usize = 2048;
const ELAPSED: usize = 2056;
const STATE: usize = 2064;
const RESULT_BYTES: usize = 2072;

const JOB: usize = 4096;
/// Programs for the shell of [`Halt::Shell`].
const TOOLS: usize = 16 << 20;
const RESULT: usize = 256 << 20;

/// The job has ended, and the result is what it was asked for.
const DONE: u64 = 1;
/// The job has failed, and the result says why.
const FAILED: u64 = 2;

/// What an emulated machine does from its snapshot on.
#[derive(Clone, Debug)]
pub struct Order<'a> {
    /// Everything random in the machine follows from it.
    pub seed: u64,
    /// The job, as this program reads it there.
    pub job: &'a [u8],
    /// Where the job halts, and for what.
    pub halt: Option<(Duration, Halt<'a>)>,
}

/// What a machine halts for. It is the same until then, whatever this is.
#[derive(Clone, Copy, Debug)]
pub enum Halt<'a> {
    /// The machine pauses, and another snapshot is taken.
    Snapshot,
    /// All processes stop, and a shell begins with these programs (a tar archive).
    Shell(&'a [u8]),
}

pub struct Mailbox {
    memory: MmapMut,
}

impl Mailbox {
    /// Makes the file of a machine, with its order.
    pub fn create(path: &Path, order: Option<&Order<'_>>) -> anyhow::Result<Mailbox> {
        let failed = || format!("failed to make {}", path.display());
        let file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .open(path);
        let file = file.with_context(failed)?;
        file.set_len(BYTES).with_context(failed)?;
        // SAFETY: only this process and its emulated machine know the file, and each reads what the other has finished.
        let memory = unsafe { MmapMut::map_mut(&file) }.with_context(failed)?;
        let mut mailbox = Mailbox { memory };
        if let Some(order) = order {
            mailbox.write(order)?;
        }
        Ok(mailbox)
    }

    /// The memory as the guest sees it.
    pub fn in_guest() -> io::Result<Mailbox> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).custom_flags(libc::O_SYNC);
        let file = options.open("/dev/mem")?;
        // SAFETY: the kernel uses no memory there.
        let memory = unsafe {
            MmapOptions::new()
                .offset(ADDRESS)
                .len(BYTES as usize)
                .map_mut(&file)
        }?;
        // Each new process would take 65 ms more, to copy the page table.
        memory.advise(Advice::DontFork)?;
        Ok(Mailbox { memory })
    }

    fn write(&mut self, order: &Order<'_>) -> anyhow::Result<()> {
        ensure!(
            order.job.len() <= TOOLS - JOB,
            "the plan is too long for an emulated machine"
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
                "the programs for the shell take over 240 MB"
            );
            self.set(ACTION, 1);
            self.set(TOOLS_BYTES, tools.len() as u64);
            self.memory[TOOLS..][..tools.len()].copy_from_slice(tools);
        }
        Ok(())
    }

    /// Lets a machine that has halted for a snapshot go on with another seed.
    pub fn go_on_with(&mut self, seed: u64) {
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

    /// The programs for the shell; `None` if the machine halts for a snapshot.
    pub fn tools(&self) -> Option<&[u8]> {
        let tools = &self.memory[TOOLS..][..self.get(TOOLS_BYTES) as usize];
        (self.get(ACTION) == 1).then_some(tools)
    }

    /// Whether the machine has to halt at this time of its clock. Does the same whether it ever halts or not, so that
    /// all runs with a seed are alike.
    pub fn is_due(&mut self, now: Duration) -> bool {
        let now = now.as_nanos() as u64;
        let began = self.get(BEGAN);
        let elapsed = if began == 0 { 0 } else { now - began };
        self.set(ELAPSED, elapsed);
        elapsed >= self.get(AT)
    }

    /// The machine goes on after it has halted.
    pub fn forget_halt(&mut self) {
        self.set(AT, u64::MAX);
    }

    /// The job's time zero, on the guest's clock.
    pub fn set_began(&mut self, now: Duration) {
        self.set(BEGAN, now.as_nanos() as u64);
    }

    /// How far the job has come.
    pub fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.get(ELAPSED))
    }

    /// Where the job's result is written.
    pub fn result_writer(&mut self) -> ResultWriter<'_> {
        ResultWriter {
            memory: &mut self.memory[RESULT..],
            written: 0,
        }
    }

    /// Ends the job: its result has `bytes`, and says what went wrong if it `failed`.
    pub fn finish(&mut self, bytes: usize, failed: bool) {
        self.set(RESULT_BYTES, bytes as u64);
        self.set(STATE, if failed { FAILED } else { DONE });
    }

    /// The result, or why there is none; `None` if the job did not come to its end.
    pub fn result(&self) -> Option<Result<&[u8], String>> {
        let bytes = &self.memory[RESULT..][..self.get(RESULT_BYTES) as usize];
        match self.get(STATE) {
            DONE => Some(Ok(bytes)),
            FAILED => Some(Err(String::from_utf8_lossy(bytes).into_owned())),
            _ => None,
        }
    }

    fn get(&self, at: usize) -> u64 {
        // SAFETY: within the memory, and aligned. The other side may write it at any time.
        unsafe { self.memory.as_ptr().add(at).cast::<u64>().read_volatile() }
    }

    fn set(&mut self, at: usize, value: u64) {
        // SAFETY: as above.
        unsafe {
            let place = self.memory.as_mut_ptr().add(at);
            place.cast::<u64>().write_volatile(value);
        }
    }
}

/// Writes into the mailbox.
pub struct ResultWriter<'a> {
    memory: &'a mut [u8],
    pub written: usize,
}

impl Write for ResultWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = self.memory.get_mut(self.written..);
        let room = room.filter(|room| room.len() >= bytes.len());
        let room = room.ok_or_else(|| io::Error::other("the run takes over 768 MB"))?;
        room[..bytes.len()].copy_from_slice(bytes);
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
    fn an_order_and_its_result_go_through_the_memory() {
        let folder = tempfile::tempdir().unwrap();
        let order = Order {
            seed: 17,
            job: b"a plan",
            halt: Some((Duration::from_secs(2), Halt::Shell(b"tools"))),
        };
        let path = folder.path().join("mailbox");
        let mut mailbox = Mailbox::create(&path, Some(&order)).unwrap();
        assert_eq!((mailbox.seed(), mailbox.job()), (17, &b"a plan"[..]));
        assert_eq!(mailbox.tools(), Some(&b"tools"[..]));
        let second = Duration::from_secs(1);
        assert!(!mailbox.is_due(100 * second), "the job has not begun");
        mailbox.set_began(10 * second);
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
    fn a_machine_without_an_order_to_halt_goes_on() {
        let folder = tempfile::tempdir().unwrap();
        let order = Order {
            seed: 1,
            job: b"",
            halt: None,
        };
        let path = folder.path().join("mailbox");
        let mut mailbox = Mailbox::create(&path, Some(&order)).unwrap();
        mailbox.set_began(Duration::from_nanos(1));
        assert!(!mailbox.is_due(Duration::from_secs(1_000_000)));
        assert_eq!(mailbox.tools(), None);
    }
}
