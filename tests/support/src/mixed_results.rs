//! A results directory with intact, damaged and incompatible runs, for tests of the web pages.

use std::fs;
use std::path::Path;

use crate::recorded::{run_id, unpack};

/// The ID of the run in which every file is truncated.
pub const TRUNCATED: &str = "20260101T000000.000Z-s1";
/// The ID of the run that claims to be in format 9.
pub const NEWER_FORMAT: &str = "20260103T000000.000Z-s1";

/// The IDs of the two intact runs.
pub struct IntactRuns {
    /// The run that exposes the seeded bug `stale-read`, with encryption, a counter workload and a pause.
    pub violated: String,
    pub valid: String,
}

/// Creates seven runs in `results_dir`: two recordings, and five altered copies dated 1 to 5 January 2026.
pub fn create(results_dir: &Path) -> IntactRuns {
    let violated = unpack("stale-read-paused", results_dir);
    let valid = unpack("valid", results_dir);
    let copy = |id: &str, files: &[&str]| {
        let run = results_dir.join(id);
        fs::create_dir(&run).expect("a run directory");
        for file in files {
            fs::copy(violated.join(file), run.join(file)).expect("a copy");
        }
        run
    };
    let files = ["run.json", "verdict.json", "plan.toml", "history.kqh"];
    let without_history = &files[..3];

    let truncated = copy(TRUNCATED, &files);
    for file in files {
        let bytes = fs::read(truncated.join(file)).expect("a file");
        fs::write(truncated.join(file), &bytes[..bytes.len() / 2]).expect("a file");
    }
    copy("20260102T000000.000Z-s1", &["history.kqh"]);

    let newer = copy(NEWER_FORMAT, without_history);
    replace(
        &newer.join("verdict.json"),
        "\"format\": 1",
        "\"format\": 9",
    );
    replace(&newer.join("plan.toml"), "format = 1", "format = 9");

    let older = copy("20260104T000000.000Z-s1", without_history);
    replace(&older.join("run.json"), "\"runtime\": \"process\",", "");
    replace(&older.join("run.json"), "\"bugs\"", "\"removed\"");

    let with_markup = copy("20260105T000000.000Z-s1", without_history);
    replace(
        &with_markup.join("run.json"),
        "\"release\": \"",
        "\"release\": \"<script>alert(1)</script>",
    );

    // A finding's page shows its shortest run. Lengthen the altered copies, so that the page shows the intact run.
    for run in [&older, &with_markup] {
        replace(&run.join("plan.toml"), "time = \"8s\"", "time = \"9s\"");
    }
    IntactRuns {
        violated: run_id(&violated),
        valid: run_id(&valid),
    }
}

fn replace(path: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(path).expect("a file");
    assert!(text.contains(from), "{from} in {}", path.display());
    fs::write(path, text.replacen(from, to, 1)).expect("a file");
}
