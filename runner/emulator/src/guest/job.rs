//! The guest process that runs the job, which is the work that the host has sent to the VM.

use std::io::{self, Read, Write};

use anyhow::Context;

use super::{now, scheduling};
use crate::mailbox::Mailbox;

/// A job that has received its input from the host.
pub struct GuestJob {
    mailbox: Mailbox,
}

impl GuestJob {
    /// Signals that this process is ready and waits for the job's input.
    pub fn receive() -> anyhow::Result<GuestJob> {
        let mailbox =
            Mailbox::in_guest().context("failed to map the memory shared with the host")?;
        io::stdout().write_all(&[0])?;
        io::stdout().flush()?;
        io::stdin().read_exact(&mut [0])?;
        scheduling::vary(mailbox.seed())?;
        Ok(GuestJob { mailbox })
    }

    /// Returns the job's input as the host wrote it.
    pub fn order(&self) -> &[u8] {
        self.mailbox.job()
    }

    /// Records the current time as the start of the job, from which its elapsed time is measured.
    pub fn start(&mut self) -> anyhow::Result<()> {
        self.mailbox.set_start_time(now()?);
        Ok(())
    }

    /// Finishes the job with the result that `write` produces, or with its error.
    pub fn finish(
        mut self,
        write: impl FnOnce(&mut dyn Write) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut writer = self.mailbox.result_writer();
        let written = write(&mut writer);
        let bytes = writer.written;
        match written {
            Ok(()) => self.mailbox.finish(bytes, false),
            Err(error) => {
                let text = format!("{error:#}");
                let mut writer = self.mailbox.result_writer();
                writer.write_all(text.as_bytes())?;
                self.mailbox.finish(text.len(), true);
            }
        }
        Ok(())
    }
}
