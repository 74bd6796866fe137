//! Builds the VM's initramfs, which contains binaries and their libraries.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;
use cpio::newc;
use keyquake_cluster::{libraries_of, place_libraries};
use sha2::{Digest, Sha256};

use super::kernel::{Kernel, read_module};
use super::qemu;

const DIRECTORIES: [&str; 7] = ["dev", "modules", "proc", "run", "sys", "tmp", "cluster"];
const DIRECTORY_MODE: u32 = 0o040_755;
const FILE: u32 = 0o100_755;

/// The contents of the VM's file system.
pub struct Image {
    /// Maps each path in the VM to the host file that provides it.
    files: BTreeMap<PathBuf, PathBuf>,
    modules: Vec<Vec<u8>>,
    kernel: PathBuf,
    /// A digest of the entire image and of QEMU's version.
    key: String,
}

impl Image {
    /// Creates an image from binaries and the libraries that they link to. Each entry of `binaries` is the path in
    /// the VM, the path on the host and a digest of the content. `notify` receives progress messages for slow steps.
    pub fn new(
        cache: &Path,
        binaries: &[(PathBuf, PathBuf, String)],
        notify: &dyn Fn(&str),
    ) -> anyhow::Result<Image> {
        let kernel = Kernel::open(&cache.join("kernel"), notify)?;
        let modules: Vec<Vec<u8>> = kernel
            .modules
            .iter()
            .map(|path| read_module(path))
            .collect::<anyhow::Result<_>>()?;
        let mut files = BTreeMap::new();
        let mut libraries = BTreeSet::new();
        let mut hash = Sha256::new();
        hash.update(qemu::version()?);
        for (inside, binary, digest) in binaries {
            files.insert(inside.clone(), binary.clone());
            hash.update(inside.as_os_str().as_encoded_bytes());
            hash.update(digest);
            let failed = || format!("cannot add {} to the VM image", binary.display());
            libraries.extend(libraries_of(binary).with_context(failed)?);
        }
        let read = |path: &Path| {
            fs::read(path).with_context(|| format!("failed to read {}", path.display()))
        };
        for (inside, library) in place_libraries(&Vec::from_iter(libraries)) {
            hash.update(inside.as_os_str().as_encoded_bytes());
            hash.update(read(&library)?);
            files.insert(inside, library);
        }
        modules.iter().for_each(|module| hash.update(module));
        hash.update(read(&kernel.image)?);
        let digest = hash.finalize();
        Ok(Image {
            files,
            modules,
            key: hex::encode(&digest[..16]),
            kernel: kernel.image,
        })
    }

    /// Returns a key that two images share only if their contents and QEMU versions are identical.
    pub fn key(&self) -> &str {
        &self.key
    }

    pub fn kernel(&self) -> &Path {
        &self.kernel
    }

    /// Writes the archive. The output is reproducible.
    pub fn write(&self, path: &Path) -> anyhow::Result<()> {
        let write = || -> anyhow::Result<()> {
            let file = io::BufWriter::new(File::create(path)?);
            let mut archive = Archive { file, entries: 0 };
            let mut dirs: BTreeSet<PathBuf> = DIRECTORIES.iter().map(PathBuf::from).collect();
            for path in self.files.keys() {
                let parents = path.ancestors().skip(1).map(relative);
                dirs.extend(parents.filter(|path| path.parent().is_some()));
            }
            for dir in &dirs {
                archive.add(dir, DIRECTORY_MODE, &mut io::empty(), 0)?;
            }
            for (inside, path) in &self.files {
                let file = File::open(path);
                let mut file =
                    file.with_context(|| format!("failed to read {}", path.display()))?;
                let size = file.metadata()?.len();
                archive.add(&relative(inside), FILE, &mut file, size)?;
            }
            for (number, module) in self.modules.iter().enumerate() {
                let name = PathBuf::from(format!("modules/{number}"));
                archive.add(&name, FILE, &mut &module[..], module.len() as u64)?;
            }
            newc::trailer(archive.file)?.flush()?;
            Ok(())
        };
        write().with_context(|| format!("failed to write {}", path.display()))
    }
}

fn relative(path: &Path) -> PathBuf {
    path.strip_prefix("/").unwrap_or(path).to_owned()
}

struct Archive {
    file: io::BufWriter<File>,
    entries: u32,
}

impl Archive {
    fn add(
        &mut self,
        path: &Path,
        mode: u32,
        content: &mut dyn io::Read,
        size: u64,
    ) -> anyhow::Result<()> {
        let size = u32::try_from(size)
            .ok()
            .with_context(|| format!("{} is larger than 4 GB", path.display()))?;
        self.entries += 1;
        let name = path.to_string_lossy();
        let entry = newc::Builder::new(&name).ino(self.entries).mode(mode);
        let mut entry = entry.write(&mut self.file, size);
        io::copy(content, &mut entry)?;
        entry.finish()?;
        Ok(())
    }
}
