//! Checks that databases that are known to be crash-safe lose no data on the simulated disk. A process commits
//! transactions until it is killed, and then the power is cut. Every acknowledged commit must survive.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

use forgetful_disk::{FileSystem, Loss};
use redb::{Database, ReadableDatabase as _, ReadableTableMetadata as _, TableDefinition};

use super::Bench;

const TABLE: TableDefinition<u64, u64> = TableDefinition::new("numbers");
const WRITER: &str = "KEYQUAKE_TEST_DATABASE";

/// Kills a writer once it has reported `lines` commits, and returns the last commit that it reported.
fn kill_after(mut program: Command, lines: usize) -> u64 {
    let mut child = program.stdout(Stdio::piped()).spawn().unwrap();
    let output = BufReader::new(child.stdout.take().unwrap());
    let mut last = 0;
    for line in output.lines().map_while(Result::ok) {
        // The last line may be cut off before or in the middle of its number.
        if let Some(Ok(number)) = line.strip_prefix("committed ").map(str::parse) {
            last = last.max(number);
            if last as usize >= lines {
                child.kill().unwrap();
            }
        }
    }
    child.wait().unwrap();
    assert!(
        last as usize >= lines,
        "the writer exited early after {last} commits"
    );
    last
}

fn losses() -> impl Iterator<Item = Loss> {
    let like = |seed| match seed % 2 {
        0 => Loss::Like(FileSystem::Ext4, seed),
        _ => Loss::Like(FileSystem::Xfs, seed),
    };
    (0..6).map(like).chain([Loss::Unsynced, Loss::Unsynced])
}

/// The process that writes to redb until the next test kills it. It does nothing when run as a normal test.
#[test]
fn redb_writer() {
    let Some(path) = std::env::var_os(WRITER) else {
        return;
    };
    let database = Database::create(Path::new(&path)).unwrap();
    for number in 1..100_000 {
        let transaction = database.begin_write().unwrap();
        transaction
            .open_table(TABLE)
            .unwrap()
            .insert(number, number)
            .unwrap();
        transaction.commit().unwrap();
        let mut output = std::io::stdout().lock();
        writeln!(output, "\ncommitted {number}").unwrap();
    }
}

#[test]
fn redb_commits_are_durable() {
    for (round, loss) in losses().enumerate() {
        let mut bench = Bench::new();
        let path = bench.at.join("database");
        drop(Database::create(&path).unwrap());
        std::fs::File::open(&bench.at).unwrap().sync_all().unwrap();
        let mut writer = Command::new(std::env::current_exe().unwrap());
        writer
            .args(["--exact", "databases::redb_writer", "--nocapture"])
            .env(WRITER, &path);
        let committed = kill_after(writer, 5 + 7 * round);
        bench.lose_power(loss);
        let database = Database::open(&path).unwrap();
        let table = database.begin_read().unwrap().open_table(TABLE).unwrap();
        assert!(table.len().unwrap() >= committed, "{loss:?}");
    }
}

#[test]
fn sqlite_commits_are_durable() {
    const WRITE: &str = "
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.execute('pragma journal_mode=' + sys.argv[2])
db.execute('pragma synchronous=extra')
db.execute('create table if not exists numbers (number)')
for number in range(1, 100000):
    db.execute('insert into numbers values (?)', (number,))
    print('committed', number, flush=True)
";
    const READ: &str = "
import sqlite3, sys
db = sqlite3.connect(sys.argv[1])
assert db.execute('pragma integrity_check').fetchone() == ('ok',)
print(db.execute('select count(*) from numbers').fetchone()[0])
";
    if Command::new("python3")
        .args(["-c", "import sqlite3"])
        .status()
        .is_ok_and(|s| !s.success())
    {
        return;
    }
    for (round, loss) in losses().enumerate() {
        let mut bench = Bench::new();
        let path = bench.at.join("database");
        let mode = ["delete", "wal"][round / 2 % 2];
        let mut writer = Command::new("python3");
        writer.args(["-c", WRITE]).arg(&path).arg(mode);
        let committed = kill_after(writer, 5 + 7 * round);
        bench.lose_power(loss);
        let read = Command::new("python3")
            .args(["-c", READ])
            .arg(&path)
            .output()
            .unwrap();
        assert!(
            read.status.success(),
            "{loss:?} {mode}: {}",
            String::from_utf8_lossy(&read.stderr)
        );
        let count: u64 = String::from_utf8_lossy(&read.stdout)
            .trim()
            .parse()
            .unwrap();
        assert!(
            count >= committed,
            "{loss:?} {mode}: {count} of {committed}"
        );
    }
}
