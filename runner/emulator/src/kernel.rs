//! The kernel of the emulated machine, from the packages of this distribution. It is unpacked, never installed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, anyhow, bail, ensure};

/// Packages that depend on the newest kernel, small ones first: of Debian, then of Ubuntu.
const PACKAGES: [&str; 4] = [
    "linux-image-cloud-amd64",
    "linux-image-amd64",
    "linux-image-kvm",
    "linux-image-virtual",
];
/// Parts of the kernel that nodes need, each after those that it needs itself. One that is missing is built in.
const MODULES: [&str; 6] = ["llc", "stp", "bridge", "veth", "fuse", "tun"];

pub struct Kernel {
    pub image: PathBuf,
    /// In the order in which they are loaded.
    pub modules: Vec<PathBuf>,
}

impl Kernel {
    /// The kernel in this folder, which is filled at first; `tell` learns of that.
    pub fn open(folder: &Path, tell: &dyn Fn(&str)) -> anyhow::Result<Kernel> {
        if !folder.is_dir() {
            unpack(folder, tell)?;
        }
        let read = || -> anyhow::Result<Kernel> {
            let files = all_files(folder)?;
            let image = (files.iter().find(|path| is_kernel(path)).cloned())
                .context("it contains no file named vmlinuz")?;
            let module = |name: &&str| {
                let is_it = |path: &&PathBuf| {
                    let file = path.file_name().unwrap_or_default().to_string_lossy();
                    let ending = file.strip_prefix(*name);
                    ending.is_some_and(|ending| ending == ".ko" || ending.starts_with(".ko."))
                };
                files.iter().find(is_it).cloned()
            };
            let modules = MODULES.iter().filter_map(module).collect();
            Ok(Kernel { image, modules })
        };
        read().with_context(|| {
            let folder = folder.display();
            format!("{folder} can't be used as a kernel: remove it, and it will be made again")
        })
    }
}

fn is_kernel(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // Up to Debian 13 it is `boot/vmlinuz-VERSION`, and later `usr/lib/modules/VERSION/vmlinuz`.
    name == "vmlinuz" || name.starts_with("vmlinuz-")
}

/// A module as the kernel loads it.
pub fn read_module(path: &Path) -> anyhow::Result<Vec<u8>> {
    let failed = || format!("failed to read the kernel module {}", path.display());
    let ending = path.extension().unwrap_or_default();
    if ending == "xz" {
        let xz = Command::new("xz").arg("-dc").arg(path).output();
        let xz = xz.context("failed to start xz, which unpacks a kernel module")?;
        ensure!(xz.status.success(), "{}: {}", failed(), text(&xz.stderr));
        return Ok(xz.stdout);
    }
    let bytes = fs::read(path).with_context(failed)?;
    match ending.to_str() {
        Some("zst") => zstd::decode_all(&bytes[..]).with_context(failed),
        _ => Ok(bytes),
    }
}

/// Fetches the kernel's package, and unpacks it into this folder, whole or not at all.
fn unpack(folder: &Path, tell: &dyn Fn(&str)) -> anyhow::Result<()> {
    let parent = folder.parent().context("the cache has no folder")?;
    fs::create_dir_all(parent).with_context(|| format!("failed to make {}", parent.display()))?;
    let temporary = tempfile::tempdir_in(parent)?;
    let missing = || {
        "the emulated machine needs a Linux kernel, which comes from the packages of Debian or Ubuntu: apt-get can't be \
         started here"
    };
    let image = PACKAGES
        .iter()
        .find_map(|package| dependency(package, "linux-image-").transpose());
    let image = image.transpose().with_context(missing)?.with_context(|| {
        format!(
            "apt knows none of the kernel packages {}: run `apt-get update` (as root), then try again",
            PACKAGES.join(", ")
        )
    })?;
    tell(&format!(
        "unpacking the kernel {image} into {}",
        folder.display()
    ));
    // Ubuntu has the modules in a separate package, and Debian 14 the kernel as well.
    let modules = dependency(&image, "linux-modules-")?;
    let binary = dependency(&image, "linux-binary-")?;
    let packages = Vec::from_iter([Some(image), modules, binary].into_iter().flatten());
    let mut apt = Command::new("apt-get");
    apt.arg("download")
        .args(&packages)
        .current_dir(temporary.path());
    let downloaded = apt.output().with_context(missing)?;
    ensure!(
        downloaded.status.success(),
        "apt-get could not download {}: {}",
        packages.join(" and "),
        text(&downloaded.stderr)
    );
    let root = temporary.path().join("root");
    for package in all_files(temporary.path())? {
        let mut dpkg = Command::new("dpkg-deb");
        let unpacked = dpkg.arg("--extract").arg(&package).arg(&root).output();
        let unpacked = unpacked.context("failed to start dpkg-deb, which unpacks the kernel")?;
        if !unpacked.status.success() {
            bail!(
                "dpkg-deb could not unpack {}: {}",
                package.display(),
                text(&unpacked.stderr)
            );
        }
    }
    match fs::rename(&root, folder) {
        // Another process was faster.
        Err(_) if folder.is_dir() => Ok(()),
        renamed => renamed.with_context(|| format!("failed to make {}", folder.display())),
    }
}

/// The package with this beginning that `package` depends on; `None` if there is none, or no such package.
fn dependency(package: &str, beginning: &str) -> anyhow::Result<Option<String>> {
    let mut apt = Command::new("apt-cache");
    let Output { stdout, .. } = apt
        .env("LC_ALL", "C")
        .args(["depends", package])
        .output()
        .map_err(|error| anyhow!("failed to start apt-cache: {error}"))?;
    Ok(versioned_dependency(
        &String::from_utf8_lossy(&stdout),
        beginning,
    ))
}

/// Skips dependencies without a version in their name: a transitional package depends on another meta package.
fn versioned_dependency(listing: &str, prefix: &str) -> Option<String> {
    listing.lines().find_map(|line| {
        let (_, name) = line.split_once("Depends: ")?;
        let version = name.strip_prefix(prefix)?;
        (version.starts_with(|first: char| first.is_ascii_digit())).then(|| name.trim().to_owned())
    })
}

/// All files below a folder, sorted.
fn all_files(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let failed = || format!("failed to read {}", folder.display());
    let (mut files, mut folders) = (Vec::new(), vec![folder.to_owned()]);
    while let Some(next) = folders.pop() {
        for entry in fs::read_dir(&next).with_context(failed)? {
            let entry = entry.with_context(failed)?;
            match entry.file_type().with_context(failed)?.is_dir() {
                true => folders.push(entry.path()),
                false => files.push(entry.path()),
            }
        }
    }
    files.sort();
    Ok(files)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_is_found_in_both_layouts() {
        for path in ["boot/vmlinuz-6.12.1", "usr/lib/modules/7.2.13/vmlinuz"] {
            let root = tempfile::tempdir().unwrap();
            let image = root.path().join(path);
            fs::create_dir_all(image.parent().unwrap()).unwrap();
            fs::write(&image, "").unwrap();
            assert_eq!(Kernel::open(root.path(), &|_| {}).unwrap().image, image);
        }
    }

    #[test]
    fn a_meta_package_is_no_kernel() {
        let of =
            |name: &str| versioned_dependency(&format!("x\n  Depends: {name}\n"), "linux-image-");
        assert_eq!(of("linux-image-virtual"), None);
        assert_eq!(
            of("linux-image-6.8.0-generic").unwrap(),
            "linux-image-6.8.0-generic"
        );
    }
}
