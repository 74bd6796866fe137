//! Follows a node's log, like `tail -f`.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use super::log::node_output;

/// Reads the lines that are appended to a node's log after this value is created.
///
/// Lines that keyquake wrote, such as start and exit notices, are skipped.
#[derive(Debug)]
pub struct LogTail {
    path: PathBuf,
    read: u64,
    /// The start of an incomplete line.
    rest: Vec<u8>,
}

impl LogTail {
    /// Starts at the current end of `<dir>/<node>.log`. A log that does not exist yet is read from the start.
    pub fn from_now(dir: &Path, node: &str) -> Self {
        let path = dir.join(format!("{node}.log"));
        let read = path.metadata().map_or(0, |about| about.len());
        Self {
            path,
            read,
            rest: Vec::new(),
        }
    }

    /// Returns the node's lines since the last call, without timestamp and stream name. A missing log has no lines.
    pub fn lines(&mut self) -> io::Result<Vec<String>> {
        let mut file = match File::open(&self.path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        file.seek(SeekFrom::Start(self.read))?;
        self.read += file.read_to_end(&mut self.rest)? as u64;
        let Some(end) = self.rest.iter().rposition(|&byte| byte == b'\n') else {
            return Ok(Vec::new());
        };
        let complete: Vec<u8> = self.rest.drain(..=end).collect();
        let text = String::from_utf8_lossy(&complete);
        let output_lines = text.lines().filter_map(node_output).map(str::to_owned);
        Ok(output_lines.collect())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::runtime::NodeLog;

    #[test]
    fn reads_only_new_node_output() {
        let dir = tempfile::tempdir().unwrap();
        let mut early = LogTail::from_now(dir.path(), "n1");
        assert_eq!(early.lines().unwrap(), [] as [&str; 0]);
        let log = NodeLog::open(dir.path(), "n1", Instant::now()).unwrap();
        log.note("started n1 as pid 7, release new");
        log.write("out", b"serving\n");
        let mut late = LogTail::from_now(dir.path(), "n1");
        log.write("err", b"ERROR  two  spaces stay\n");
        assert_eq!(
            early.lines().unwrap(),
            ["serving", "ERROR  two  spaces stay"]
        );
        assert_eq!(late.lines().unwrap(), ["ERROR  two  spaces stay"]);
        assert_eq!(late.lines().unwrap(), [] as [&str; 0]);
    }

    #[test]
    fn waits_for_complete_lines() {
        let dir = tempfile::tempdir().unwrap();
        let mut tail = LogTail::from_now(dir.path(), "n1");
        let path = dir.path().join("n1.log");
        std::fs::write(&path, "    0.0100 out half ").unwrap();
        assert_eq!(tail.lines().unwrap(), [] as [&str; 0]);
        std::fs::write(&path, "    0.0100 out half a line\n").unwrap();
        assert_eq!(tail.lines().unwrap(), ["half a line"]);
    }
}
