//! Extracts the lines of the node logs around a given time.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use keyquake_findings::shortened;
use keyquake_results::RunDir;

/// The maximum number of lines per node.
const LINES: usize = 12;
/// The maximum number of characters per line.
const LINE: usize = 300;
/// The maximum difference between a line's timestamp and the given time, in seconds.
const AROUND_S: f64 = 2.0;

/// The lines from one log file, either a node's or keyquake's own.
pub struct NodeLines {
    pub node: String,
    pub lines: Vec<String>,
}

/// Returns the lines closest to the given time, grouped by node.
pub fn around(run: &RunDir, time_ns: u64) -> Vec<NodeLines> {
    let files = std::fs::read_dir(run.logs())
        .into_iter()
        .flatten()
        .flatten();
    let mut all: Vec<NodeLines> = files
        .filter_map(|file| {
            let path = file.path();
            Some(NodeLines {
                node: path.file_stem()?.to_string_lossy().into_owned(),
                lines: lines(&path, time_ns as f64 / 1e9),
            })
        })
        .filter(|node| !node.lines.is_empty())
        .collect();
    all.sort_by(|one, other| one.node.cmp(&other.node));
    all
}

fn lines(path: &Path, seconds: f64) -> Vec<String> {
    let Ok(file) = File::open(path) else {
        return Vec::new();
    };
    let mut near: Vec<(f64, String)> = Vec::new();
    for line in BufReader::new(file).split(b'\n').map_while(Result::ok) {
        // Lines have the form "   12.3456 err text".
        let time = line
            .trim_ascii_start()
            .split(|byte| *byte == b' ')
            .next()
            .and_then(|time| std::str::from_utf8(time).ok()?.parse::<f64>().ok());
        let Some(time) = time.filter(|time| *time >= seconds - AROUND_S) else {
            continue;
        };
        if time > seconds + AROUND_S {
            break;
        }
        let line = shortened(&String::from_utf8_lossy(&line), LINE);
        near.push((time, line));
    }
    near.sort_by(|(one, _), (other, _)| (one - seconds).abs().total_cmp(&(other - seconds).abs()));
    near.truncate(LINES);
    near.sort_by(|(one, _), (other, _)| one.total_cmp(other));
    near.into_iter().map(|(_, line)| line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_closest_lines_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("n1.log");
        let line = |at: usize| format!("{:>10.4} err line {at}\n", at as f64 / 10.0);
        let text: String = (0..500).map(line).collect();
        std::fs::write(&path, format!("torn\n{text}")).unwrap();
        let lines = lines(&path, 20.0);
        assert_eq!(lines.len(), LINES);
        assert!(lines.is_sorted());
        assert!(lines.iter().any(|line| line.ends_with("line 200")));
        assert!(super::lines(&path, 90.0).is_empty());
    }
}
