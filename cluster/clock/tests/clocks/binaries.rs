//! Small test binaries that print their clock readings.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use tempfile::TempDir;

/// A running test binary.
pub struct Reader {
    child: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
    _dir: TempDir,
}

/// The readings of a test binary, and the host's clocks before and after them. All times are in nanoseconds.
#[derive(Debug)]
pub struct Reading {
    pub wall: [i64; 3],
    pub monotonic: i64,
    pub errors: i64,
    pub wall_between: [i64; 2],
    pub monotonic_between: [i64; 2],
}

/// Compiles the test binary `name` into `dir`.
fn compile(name: &str, dir: &Path) -> PathBuf {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clocks");
    let binary = dir.join(name);
    let (compiler, options, source): (_, &[&str], _) = match name {
        "dynamic" => ("cc", &["-pthread", "-O1"], "reader.c"),
        "static" => ("cc", &["-pthread", "-static"], "reader.c"),
        "raw" => ("cc", &["-pthread", "-DRAW"], "reader.c"),
        "stale" => ("cc", &["-pthread", "-DSTALE"], "reader.c"),
        "go" => ("go", &["build"], "reader.go"),
        _ => panic!("unknown test binary {name}"),
    };
    let mut command = Command::new(compiler);
    command
        .args(options)
        .arg("-o")
        .args([&binary, &sources.join(source)])
        .env("CGO_ENABLED", "0")
        .env("GOCACHE", Path::new(env!("CARGO_TARGET_TMPDIR")).join("go"));
    assert!(command.status().unwrap().success(), "{command:?}");
    binary
}

/// Returns the names of the test binaries that read clocks through libc or the Go runtime. The Go binary is slow to
/// build, so only `./test --slow` includes it.
pub fn usual() -> Vec<&'static str> {
    let mut names = vec!["dynamic", "static"];
    if std::env::var_os("KEYQUAKE_SLOW").is_some() {
        names.push("go");
    }
    names
}

impl Reader {
    pub fn start(name: &str) -> Reader {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new(compile(name, dir.path()));
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        Reader {
            stdin: child.stdin.take().unwrap(),
            stdout: BufReader::new(child.stdout.take().unwrap()),
            child,
            _dir: dir,
        }
    }

    pub fn process(&self) -> u32 {
        self.child.id()
    }

    pub fn query(&mut self) -> Reading {
        let before = [0, 1].map(read);
        self.stdin.write_all(b"\n").unwrap();
        let mut line = String::new();
        self.stdout.read_line(&mut line).unwrap();
        let after = [0, 1].map(read);
        let numbers: Vec<i64> = line
            .split_whitespace()
            .map(|field| field.parse().unwrap())
            .collect();
        let [a, b, c, monotonic, errors] = numbers[..] else {
            panic!("{line:?}");
        };
        Reading {
            wall: [a, b, c],
            monotonic,
            errors,
            wall_between: [before[0], after[0]],
            monotonic_between: [before[1], after[1]],
        }
    }

    /// Returns the contents of the process's vDSO.
    pub fn functions(&self) -> Vec<u8> {
        let dir = format!("/proc/{}", self.process());
        let maps = fs::read_to_string(format!("{dir}/maps")).unwrap();
        let line = maps.lines().find(|line| line.ends_with("[vdso]")).unwrap();
        let (start, rest) = line.split_once('-').unwrap();
        let [start, end] =
            [start, &rest[..start.len()]].map(|at| u64::from_str_radix(at, 16).unwrap());
        let mut functions = vec![0; (end - start) as usize];
        let memory = fs::File::open(format!("{dir}/mem")).unwrap();
        std::os::unix::fs::FileExt::read_exact_at(&memory, &mut functions, start).unwrap();
        functions
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Reading {
    /// Asserts that the wall clock was at least `least` and at most `most` nanoseconds ahead.
    #[track_caller]
    pub fn assert_ahead(&self, least: i64, most: i64) {
        let [before, after] = self.wall_between;
        // `gettimeofday` truncates to microseconds. `time` truncates to seconds and can lag by one clock tick.
        for (time, coarse) in self.wall.into_iter().zip([0, 1_000, 1_010_000_000]) {
            let is_between = (before + least - coarse..=after + most).contains(&time);
            assert!(is_between, "{least}..{most}: {self:?}");
        }
    }
}

/// Reads a host clock in nanoseconds.
pub fn read(clock: i32) -> i64 {
    let time = clock_gettime(ClockId::from_raw(clock)).unwrap();
    Duration::from(time).as_nanos() as i64
}
