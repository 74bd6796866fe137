//! Moves a run to another directory. The run's files contain the command that repeats it, which includes the path of
//! its plan, so they are first rewritten for the new location.

use std::fs;
use std::path::Path;

use maud::html;

use super::files::write_atomically;
use super::{RunDir, StoreError, command};
use crate::escape;
use crate::report::junit_of_run;

impl RunDir {
    /// Moves the run into this directory, which must be on the same file system and may contain other runs.
    pub fn move_into(&self, dir: &Path) -> Result<RunDir, StoreError> {
        let moved = RunDir::new(dir.join(self.id()), self.id().to_owned());
        // Move the run even if the disk is too full to rewrite its files. `read_run` corrects the plan's path in the
        // repeat command anyway.
        let _ = self.write_command_for(&moved);
        fs::rename(self.path(), moved.path()).map_err(StoreError::io("move", self.path()))?;
        Ok(moved)
    }

    fn write_command_for(&self, moved: &RunDir) -> Result<(), StoreError> {
        let mut run = self.stored_run()?;
        let old = run.command.clone();
        run.command = command::moved(&old, &run.id, &moved.plan());
        self.write_run(&run)?;
        if self.junit_xml().exists() {
            let junit = junit_of_run(&run, &self.read_verdict()?);
            write_atomically(&self.junit_xml(), junit.as_bytes())?;
        }
        // An interrupted run has no report.
        if let Ok(page) = fs::read_to_string(self.report_html()) {
            // The report contains the command HTML-escaped, so escape the old and new commands before replacing.
            let [old, new] = [&old, &run.command].map(|text| escape::html(html! { (text) }));
            write_atomically(&self.report_html(), page.replace(&old, &new).as_bytes())?;
        }
        Ok(())
    }
}
