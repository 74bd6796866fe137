//! Reads and appends to users' text files. Supports UTF-16 as well as UTF-8, because some editors and shells write it.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use encoding_rs::UTF_8;
use tempfile::NamedTempFile;

/// The size limit of a configuration file. Parsing TOML can take 25 times as much memory as the text.
const BYTES_MAX: usize = 8 << 20;

/// Reads a configuration file without its byte-order mark, and with Unix line ends, because its strings may be scripts.
/// Fails if the file exceeds the size limit.
pub fn read(path: &Path) -> io::Result<String> {
    // Limit the read instead of checking the file's size, because a pipe has none.
    let mut bytes = Vec::new();
    File::open(path)?
        .take(BYTES_MAX as u64 + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() > BYTES_MAX {
        let message = format!(
            "the file exceeds the limit of {} MiB for configuration files; check that it is the right file",
            BYTES_MAX >> 20
        );
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    match UTF_8.decode(&bytes) {
        (text, _, false) => Ok(text.replace("\r\n", "\n")),
        _ => Err(io::Error::new(
            ErrorKind::InvalidData,
            "the file is not valid UTF-8 or UTF-16 text",
        )),
    }
}

/// Appends text in the file's own encoding. A missing file is created in UTF-8. After an error, the file is unchanged.
pub fn append(path: &Path, text: &str) -> io::Result<()> {
    // Replace the target of a link, rather than the link.
    let path = &path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let (mut bytes, permissions) = match fs::read(path) {
        Ok(bytes) => (bytes, fs::metadata(path)?.permissions()),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            (Vec::new(), Permissions::from_mode(0o644))
        }
        Err(error) => return Err(error),
    };
    match bytes[..] {
        [0xff, 0xfe, ..] => bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes)),
        [0xfe, 0xff, ..] => bytes.extend(text.encode_utf16().flat_map(u16::to_be_bytes)),
        _ => bytes.extend(text.bytes()),
    }
    let mut file = NamedTempFile::new_in(std::path::absolute(path)?.with_file_name(""))?;
    file.write_all(&bytes)?;
    file.as_file().set_permissions(permissions)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}

/// Truncates long source lines in a parser error, which quotes the offending line in full.
pub fn with_short_lines(error: &str) -> String {
    const CHARACTERS: usize = 400;
    let shortened = |line: &str| match line.char_indices().nth(CHARACTERS) {
        // Only the quoted source line and the marker line below it have a ` | ` gutter.
        Some((end, _)) if line[..end].contains(" | ") => format!("{}…", line[..end].trim_end()),
        _ => line.to_owned(),
    };
    Vec::from_iter(error.lines().map(shortened)).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncates_quoted_line_but_not_message() {
        let message = "expected one of `a`, ".repeat(50);
        let error = with_short_lines(&format!("1 | a = {}\n{message}", "[".repeat(100_000)));
        assert!(error.len() < 2000 && error.ends_with(&message));
    }

    #[test]
    fn reads_and_appends_in_every_encoding() {
        let text = "seed = 1 # größer\n";
        let units = || "\u{feff}".encode_utf16().chain(text.encode_utf16());
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("plan.toml");
        for bytes in [
            text.as_bytes().to_vec(),
            format!("\u{feff}{text}").into_bytes(),
            units().flat_map(u16::to_le_bytes).collect(),
            units().flat_map(u16::to_be_bytes).collect(),
        ] {
            fs::write(&path, bytes).unwrap();
            assert_eq!(read(&path).unwrap(), text);
            append(&path, text).unwrap();
            assert_eq!(read(&path).unwrap(), text.repeat(2));
        }
        fs::write(&path, [b'a', 0xff]).unwrap();
        let error = read(&path).unwrap_err().to_string();
        assert!(error.contains("not valid UTF-8"), "{error}");
    }

    #[test]
    fn reads_up_to_the_size_limit() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(BYTES_MAX as u64).unwrap();
        assert_eq!(read(file.path()).unwrap().len(), BYTES_MAX);
        append(file.path(), "a").unwrap();
        for path in [file.path(), Path::new("/dev/zero")] {
            assert_eq!(read(path).unwrap_err().kind(), ErrorKind::FileTooLarge);
        }
    }
}
