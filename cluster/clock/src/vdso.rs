//! Locates the clock functions in the vDSO of a process.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use object::{Object, ObjectSymbol};
use procfs::FromRead;
use procfs::process::{MMapPath, MemoryMaps};

use crate::ClockError;
use crate::functions::{JUMP, NAMES};

/// The alignment of vDSO functions. The kernel pads the gaps between them.
const ALIGNMENT: u64 = 16;

pub struct Vdso {
    pub range: Range<u64>,
    /// The addresses of the clock functions, in the order of [`NAMES`].
    pub functions: [u64; NAMES.len()],
}

impl Vdso {
    pub fn of(process: i32, memory: &File) -> Result<Vdso, ClockError> {
        let failed = |error| ClockError::Io(process, error);
        let mut maps = maps(process).map_err(failed)?.into_iter();
        let none = || ClockError::NoFunctions(process);
        let vdso = maps.find(|map| map.pathname == MMapPath::Vdso);
        let (start, end) = vdso.ok_or_else(none)?.address;
        let range = start..end;
        let mut image = vec![0; (range.end - range.start) as usize];
        memory
            .read_exact_at(&mut image, range.start)
            .map_err(failed)?;
        let functions = functions(&image).ok_or_else(none)?;
        Ok(Vdso {
            functions: functions.map(|function| range.start + function),
            range,
        })
    }
}

/// Returns the memory mappings of a process.
pub fn maps(process: i32) -> io::Result<MemoryMaps> {
    MemoryMaps::from_file(format!("/proc/{process}/maps")).map_err(io::Error::other)
}

/// Returns the offsets of the clock functions, or `None` if one is missing or too short to hold a jump.
fn functions(image: &[u8]) -> Option<[u64; NAMES.len()]> {
    let image = object::File::parse(image).ok()?;
    let mut functions = [0; NAMES.len()];
    for (function, name) in functions.iter_mut().zip(NAMES) {
        let mut symbols = image.dynamic_symbols();
        let symbol = symbols.find(|symbol| symbol.name() == Ok(name))?;
        let available = match symbol.address() % ALIGNMENT {
            0 => symbol.size().next_multiple_of(ALIGNMENT),
            _ => symbol.size(),
        };
        if available < JUMP as u64 {
            return None;
        }
        *function = symbol.address();
    }
    image.is_64().then_some(functions)
}

/// Opens the memory of a process. Only a tracer may write to its read-only pages.
pub fn memory(process: i32) -> io::Result<File> {
    let path = format!("/proc/{process}/mem");
    File::options().read(true).write(true).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_clock_functions_in_own_vdso() {
        let process = std::process::id() as i32;
        let vdso = Vdso::of(process, &memory(process).unwrap()).unwrap();
        for function in vdso.functions {
            assert!(vdso.range.contains(&function));
        }
        assert!(functions(b"\x7fELF").is_none());
    }
}
