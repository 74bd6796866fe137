//! Packs a finished run, so that it stays small in tools that expand holes and hard links, such as `zip`.
//!
//! Preallocated tails are always truncated, which keeps all data at its offset for the store's own tools. If that is
//! not enough, the most wasteful files also lose their hard links and inner holes. Every path remains a prefix of the
//! original file, and [`SparseFile`] uses the [`Layout`] to read the rest.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::layout::{EXTENTS_DIR, FileLayout, LAYOUT_FILE, Layout, STORE_DIRS};
use super::sparse::{BLOCK_BYTES, SparseFile};

const BLOCK: u64 = BLOCK_BYTES as u64;
/// The target size of an expanded copy, as a percentage of the data. The documented limit is 300.
const COPY_PERCENT_MAX: u64 = 250;
/// The size of a tar header with a long name.
const HEADER_BYTES: u64 = 1536;

/// Packs a run whose nodes have exited. Call [`punch_holes`](super::sparse::punch_holes) first, because only holes are
/// removed. Does nothing if the run is already packed.
///
/// # Errors
/// Fails if a file cannot be read or written. The run stays readable after an error or a crash, because the layout is
/// written first, and applies only to files that have their packed length.
pub fn pack(run: &Path) -> io::Result<()> {
    if run.join(LAYOUT_FILE).exists() {
        return Ok(());
    }
    let layout = choose_layout(run)?;
    if layout.files.is_empty() {
        return Ok(());
    }
    for file in &layout.files {
        write_extents(run, file)?;
    }
    let temporary = run.join(LAYOUT_FILE).with_extension("tmp");
    let mut json = create_with_parents(&temporary)?;
    json.write_all(&serde_json::to_vec(&layout)?)?;
    json.sync_all()?;
    fs::rename(temporary, run.join(LAYOUT_FILE))?;
    layout.files.iter().try_for_each(|file| apply(run, file))
}

fn choose_layout(run: &Path) -> io::Result<Layout> {
    let mut files = inodes(run)?;
    let data_bytes: u64 = files.iter().map(allocated_bytes).sum();
    let mut copy_bytes: u64 = files.iter().map(expanded_bytes).sum();
    files.retain(|file| file.data_bytes() < file.bytes || !file.links.is_empty());
    let mut packable = Vec::from_iter(files.iter_mut().filter(|file| is_packable(run, file)));
    for file in packable.iter_mut().filter(|file| is_mostly_holes(file)) {
        copy_bytes -= expanded_bytes(file);
        file.stored_bytes = length_without_tail(run, file)?;
        copy_bytes += expanded_bytes(file);
    }
    packable.sort_by_cached_key(|file| {
        Reverse(expanded_bytes(file).saturating_sub(allocated_bytes(file)))
    });
    for (number, file) in packable.into_iter().enumerate() {
        if copy_bytes <= data_bytes * COPY_PERCENT_MAX / 100 {
            break;
        }
        copy_bytes -= expanded_bytes(file);
        file.has_empty_links = true;
        if is_mostly_holes(file) {
            file.extents = Some(Path::new(EXTENTS_DIR).join(number.to_string()));
            file.stored_bytes = 0;
        }
        copy_bytes += expanded_bytes(file);
    }
    Ok(Layout { files })
}

/// Returns the current layout of each inode. Its `path` is on a final disk, or else in the oldest copy.
fn inodes(run: &Path) -> io::Result<Vec<FileLayout>> {
    let mut files: Vec<FileLayout> = Vec::new();
    let mut positions = HashMap::new();
    for dir in STORE_DIRS
        .map(|name| run.join(name))
        .iter()
        .filter(|dir| dir.is_dir())
    {
        for path in super::files(dir).map_err(io::Error::other)? {
            // JSON cannot represent other names, and the audit reports unreadable files.
            let name = path.strip_prefix(run).ok().and_then(Path::to_str);
            let (Some(name), Ok(file)) = (name.map(PathBuf::from), SparseFile::open_raw(&path))
            else {
                continue;
            };
            let position = *positions.entry(file.inode()).or_insert(files.len());
            match files.get_mut(position) {
                Some(first) => first.links.push(name),
                None => files.push(FileLayout {
                    path: name,
                    links: Vec::new(),
                    bytes: file.length(),
                    data: file.data().to_vec(),
                    stored_bytes: file.length(),
                    has_empty_links: false,
                    extents: None,
                }),
            }
        }
    }
    Ok(files)
}

/// Excludes sidecars and keyquake's own files, which are read without [`SparseFile`], and files that also have a hard
/// link outside the run.
fn is_packable(run: &Path, file: &FileLayout) -> bool {
    let is_data =
        |path: &PathBuf| match Vec::from_iter(path.iter().filter_map(|part| part.to_str()))[..] {
            ["nodes", node, ..] => !node.ends_with(".keys"),
            ["evidence", _, _, "data" | "deleted", ..] => true,
            _ => false,
        };
    let links = run
        .join(&file.path)
        .metadata()
        .map(|metadata| metadata.nlink());
    file.paths().all(is_data) && links.is_ok_and(|links| links == file.paths().count() as u64)
}

fn is_mostly_holes(file: &FileLayout) -> bool {
    file.stored_bytes > 2 * allocated_bytes(file)
}

fn allocated_bytes(file: &FileLayout) -> u64 {
    file.data_bytes().next_multiple_of(BLOCK)
}

/// Returns an upper bound for the size of a file and its links in a copy or an archive.
fn expanded_bytes(file: &FileLayout) -> u64 {
    let paths = file.paths().count() as u64;
    let copies = if file.has_empty_links { 1 } else { paths };
    let extents = file.extents.as_ref().map_or(0, |_| allocated_bytes(file));
    copies * file.stored_bytes.next_multiple_of(BLOCK) + extents + paths * HEADER_BYTES
}

/// Returns the length that covers the data and one block of zeros, in which a store's tools find the end of a log.
fn length_without_tail(run: &Path, file: &FileLayout) -> io::Result<u64> {
    let mut data = &file.data[..];
    // A partial block at the end of a file is allocated even if it is zero.
    if let [earlier @ .., last] = data
        && last.end - last.start < BLOCK
    {
        let mut block = vec![0; (last.end - last.start) as usize];
        SparseFile::open_raw(&run.join(&file.path))?.read_exact_at(&mut block, last.start)?;
        if block.iter().all(|byte| *byte == 0) {
            data = earlier;
        }
    }
    Ok(data
        .last()
        .map_or(0, |last| (last.end + BLOCK).min(file.bytes)))
}

fn write_extents(run: &Path, file: &FileLayout) -> io::Result<()> {
    let Some(extents) = &file.extents else {
        return Ok(());
    };
    let mut from = File::open(run.join(&file.path))?;
    let mut to = create_with_parents(&run.join(extents))?;
    to.set_permissions(from.metadata()?.permissions())?;
    for range in &file.data {
        from.seek(SeekFrom::Start(range.start))?;
        io::copy(&mut (&from).take(range.end - range.start), &mut to)?;
    }
    to.sync_all()
}

fn create_with_parents(path: &Path) -> io::Result<File> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    File::create(path)
}

fn apply(run: &Path, file: &FileLayout) -> io::Result<()> {
    if file.stored_bytes < file.bytes {
        // Stores can make their files read-only.
        let path = run.join(&file.path);
        let permissions = path.metadata()?.permissions();
        fs::set_permissions(&path, Permissions::from_mode(permissions.mode() | 0o200))?;
        let writable = File::options().write(true).open(&path);
        fs::set_permissions(&path, permissions)?;
        writable?.set_len(file.stored_bytes)?;
    }
    if file.has_empty_links {
        let empty = run.join(LAYOUT_FILE).with_extension("tmp");
        for link in &file.links {
            File::create(&empty)?;
            fs::rename(&empty, run.join(link))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::disk::files;

    const LENGTH: u64 = (1 << 20) + 100;
    const WAL: &str = "nodes/n1/wal";

    fn write(run: &Path, name: &str, length: u64, parts: &[(u64, &[u8])]) {
        let file = create_with_parents(&run.join(name)).unwrap();
        file.set_len(length).unwrap();
        for (offset, bytes) in parts {
            file.write_all_at(bytes, *offset).unwrap();
        }
    }

    fn table(copy: u32) -> String {
        format!("evidence/{copy:03}/n1/data/n1/table")
    }

    fn run_with_copies(copies: u32) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let run = dir.path();
        write(run, WAL, LENGTH, &[(0, b"entry"), (LENGTH - 1, &[0])]);
        write(run, "nodes/n1/reserved", LENGTH, &[]);
        write(
            run,
            "nodes/n1/pages",
            LENGTH,
            &[(70_000, b"a"), (500_000, b"b"), (LENGTH - 1, b"c")],
        );
        write(run, "nodes/n1.keys/sidecar.json", 100, &[]);
        write(run, &table(0), 0, &[(0, &vec![7; 100_000])]);
        for link in (1..copies).map(|copy| run.join(table(copy))) {
            fs::create_dir_all(link.parent().unwrap()).unwrap();
            fs::hard_link(run.join(table(0)), link).unwrap();
        }
        dir
    }

    fn view(path: &Path) -> (Vec<u8>, Vec<Range<u64>>, u32) {
        let file = SparseFile::open(path).unwrap();
        let mut bytes = vec![9; file.length() as usize];
        for (number, chunk) in bytes.chunks_mut(3001).enumerate() {
            file.read_exact_at(chunk, number as u64 * 3001).unwrap();
        }
        (
            bytes,
            file.data().to_vec(),
            file.checksum(file.length()).unwrap(),
        )
    }

    #[test]
    fn expanded_copy_is_small_and_reads_like_the_original() {
        for copies in [2, 30] {
            let (run, copy) = (run_with_copies(copies), tempfile::tempdir().unwrap());
            let in_copy = |path: &Path| copy.path().join(path.strip_prefix(run.path()).unwrap());
            let paths = files(run.path()).unwrap();
            let originals = Vec::from_iter(paths.iter().map(|path| view(path)));
            // The second call must not replace the layout.
            pack(run.path()).unwrap();
            pack(run.path()).unwrap();
            let mut total = 0;
            for path in files(run.path()).unwrap() {
                let bytes = fs::read(&path).unwrap();
                create_with_parents(&in_copy(&path))
                    .unwrap()
                    .write_all(&bytes)
                    .unwrap();
                total += bytes.len();
            }
            assert!(total < 300_000, "{total} bytes");
            for (path, original) in paths.iter().zip(originals) {
                assert!(view(&in_copy(path)) == original, "{}", path.display());
                assert!(original.0.starts_with(&fs::read(path).unwrap()));
            }
            let inode = |number| {
                SparseFile::open(&copy.path().join(table(number)))
                    .unwrap()
                    .original_inode()
            };
            assert_eq!(inode(0), inode(1));
            let length = |name: &str| copy.path().join(name).metadata().unwrap().len();
            assert_eq!(length(WAL), 2 * BLOCK);
            assert_eq!(length("nodes/n1.keys/sidecar.json"), 100);
            assert_eq!(length(&table(1)) == 0, copies == 30);
        }
    }

    #[test]
    fn layout_does_not_hide_damage() {
        let run = run_with_copies(1);
        pack(run.path()).unwrap();
        let wal = run.path().join(WAL);
        let (.., checksum) = view(&wal);
        let file = File::options().write(true).open(&wal).unwrap();
        file.write_all_at(b"in a hole", BLOCK).unwrap();
        assert_ne!(view(&wal).2, checksum);
        file.set_len(3).unwrap();
        assert_eq!(view(&wal).0, b"ent");

        fs::write(run.path().join(EXTENTS_DIR).join("0"), "short").unwrap();
        assert!(SparseFile::open(&run.path().join("nodes/n1/pages")).is_err());

        let layout = run.path().join(LAYOUT_FILE);
        let text = fs::read_to_string(&layout).unwrap();
        for (old, new) in [
            (EXTENTS_DIR, ".."),
            ("\"start\":0", "\"start\":99999"),
            ("}", ""),
        ] {
            fs::write(&layout, text.replace(old, new)).unwrap();
            let error = SparseFile::open(&wal).err().unwrap();
            assert!(error.to_string().contains(LAYOUT_FILE), "{error}");
        }
    }

    #[test]
    fn keeps_a_file_that_is_linked_from_outside() {
        let (run, outside) = (run_with_copies(1), tempfile::tempdir().unwrap());
        let link = outside.path().join("wal");
        fs::hard_link(run.path().join(WAL), &link).unwrap();
        pack(run.path()).unwrap();
        assert_eq!(link.metadata().unwrap().len(), LENGTH);
    }
}
