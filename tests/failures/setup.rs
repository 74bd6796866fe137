//! The state that a test shares with its launchers and proxies. It is kept in files outside the nodes' disks, so that
//! no fault affects it.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::store::Store;
use crate::table::Failure;

/// The first arguments that make the test binary a launcher or a proxy.
pub const LAUNCH: &str = "--launch";
pub const PROXY: &str = "--proxy";

const FILE: &str = "setup.json";

#[derive(Serialize, Deserialize)]
pub struct Setup {
    pub dir: PathBuf,
    pub store: Store,
    pub binary: PathBuf,
    pub nodes: u16,
    /// `None` in a control run.
    pub failure: Option<Failure>,
    pub has_minor_finding: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// A proxy has received a write, so the workloads have started.
    FirstWrite,
    /// A proxy has caused the stale reads of the minor finding.
    MinorFinding,
    /// The proxies must fail from now on.
    Onset,
    /// The failure has affected a request or a start.
    Triggered,
}

impl Setup {
    pub fn read(dir: &str) -> anyhow::Result<Setup> {
        let text = fs::read(Path::new(dir).join(FILE))?;
        Ok(serde_json::from_slice(&text)?)
    }

    /// Stores the setup, and returns the launcher to pass as `--binary`.
    pub fn install(&self) -> anyhow::Result<PathBuf> {
        fs::write(self.dir.join(FILE), serde_json::to_vec(self)?)?;
        symlink(std::env::current_exe()?, self.dir.join("test-binary"))?;
        let launcher = self.dir.join("launcher");
        let script = format!(
            "#!/bin/sh\ndir=${{0%/*}}\nexec \"$dir/test-binary\" {LAUNCH} \"$dir\" \"$@\"\n"
        );
        fs::write(&launcher, script)?;
        fs::set_permissions(&launcher, fs::Permissions::from_mode(0o755))?;
        Ok(launcher)
    }

    pub fn record(&self, event: Event) {
        if !self.has(event) {
            fs::write(self.path(event), "").expect("the test's directory is writable");
        }
    }

    pub fn has(&self, event: Event) -> bool {
        self.path(event).exists()
    }

    pub fn awaits_minor_finding(&self) -> bool {
        self.has_minor_finding && !self.has(Event::MinorFinding)
    }

    fn path(&self, event: Event) -> PathBuf {
        self.dir.join(format!("{event:?}"))
    }

    /// Returns true for the first node that calls this, also after its restarts.
    pub fn claim(&self, node: &str) -> bool {
        let path = self.dir.join("chosen-node");
        // A link is created atomically with its content.
        symlink(node, &path).is_ok() || fs::read_link(path).is_ok_and(|to| to == Path::new(node))
    }

    /// Records a start of a node, and returns its number, beginning with 1.
    pub fn count_start(&self, node: &str) -> anyhow::Result<u32> {
        let path = |number| self.dir.join(format!("{node}-start-{number}"));
        let mut number = 1;
        while path(number).exists() {
            number += 1;
        }
        fs::write(path(number), "")?;
        Ok(number)
    }
}
