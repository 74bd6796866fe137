//! Reads what an ELF binary needs from its host.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use object::elf::{self, FileHeader32, FileHeader64};
use object::read::elf::{FileHeader, ProgramHeader};
use object::{Endianness, ReadCache};

pub struct Elf {
    /// In the spelling of [`std::env::consts::ARCH`].
    pub architecture: &'static str,
    /// The dynamic loader, unless the binary is static.
    pub loader: Option<PathBuf>,
}

impl Elf {
    /// Returns `None` for a file without complete ELF headers.
    pub fn read(path: &Path) -> io::Result<Option<Elf>> {
        let file = ReadCache::new(File::open(path)?);
        let elf = Elf::parse::<FileHeader64<_>>(&file);
        Ok(elf.or_else(|_| Elf::parse::<FileHeader32<_>>(&file)).ok())
    }

    fn parse<H: FileHeader<Endian = Endianness>>(file: &ReadCache<File>) -> object::Result<Elf> {
        let header = H::parse(file)?;
        let endian = header.endian()?;
        let mut segments = header.program_headers(endian, file)?.iter();
        let loader = segments.find_map(|segment| segment.interpreter(endian, file).transpose());
        Ok(Elf {
            architecture: match header.e_machine(endian) {
                elf::EM_386 => "x86",
                elf::EM_PPC64 => "powerpc64",
                elf::EM_S390 => "s390x",
                elf::EM_ARM => "arm",
                elf::EM_X86_64 => "x86_64",
                elf::EM_AARCH64 => "aarch64",
                elf::EM_RISCV => "riscv64",
                _ => "on another architecture",
            },
            loader: loader
                .transpose()?
                .map(|path| OsStr::from_bytes(path).into()),
        })
    }
}
