//! Obtains the VM's kernel from the host distribution's packages. The packages are unpacked, never installed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, anyhow, bail, ensure};
use walkdir::WalkDir;

/// Metapackages that depend on the latest kernel. Debian's packages come before Ubuntu's, and within each distribution
/// the smaller kernel comes first.
const PACKAGES: [&str; 4] = [
    "linux-image-cloud-amd64",
    "linux-image-amd64",
    "linux-image-kvm",
    "linux-image-virtual",
];
/// The kernel modules that nodes need, in dependency order. A module that is missing is assumed to be built in.
const MODULES: [&str; 6] = ["llc", "stp", "bridge", "veth", "fuse", "tun"];

pub struct Kernel {
    pub image: PathBuf,
    /// The modules in load order.
    pub modules: Vec<PathBuf>,
}

impl Kernel {
    /// Opens the kernel in `dir`, downloading it on first use. `notify` receives a progress message in that case.
    pub fn open(dir: &Path, notify: &dyn Fn(&str)) -> anyhow::Result<Kernel> {
        if !dir.is_dir() {
            unpack(dir, notify)?;
        }
        let read = || -> anyhow::Result<Kernel> {
            let files = all_files(dir)?;
            let image = (files.iter().find(|path| is_kernel(path)).cloned())
                .context("it contains no file named vmlinuz")?;
            let module = |name: &&str| {
                let is_it = |path: &&PathBuf| {
                    let file = path.file_name().unwrap_or_default().to_string_lossy();
                    let suffix = file.strip_prefix(*name);
                    suffix.is_some_and(|suffix| suffix == ".ko" || suffix.starts_with(".ko."))
                };
                files.iter().find(is_it).cloned()
            };
            let modules = MODULES.iter().filter_map(module).collect();
            Ok(Kernel { image, modules })
        };
        read().with_context(|| {
            let dir = dir.display();
            format!("{dir} does not contain a usable kernel; remove the directory to download the kernel again")
        })
    }
}

fn is_kernel(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // The path is `boot/vmlinuz-VERSION` up to Debian 13, and `usr/lib/modules/VERSION/vmlinuz` after that.
    name == "vmlinuz" || name.starts_with("vmlinuz-")
}

/// Reads a kernel module and decompresses it if needed.
pub fn read_module(path: &Path) -> anyhow::Result<Vec<u8>> {
    let failed = || format!("failed to read the kernel module {}", path.display());
    let extension = path.extension().unwrap_or_default();
    if extension == "xz" {
        let xz = Command::new("xz").arg("-dc").arg(path).output();
        let xz = xz.context("failed to run xz to decompress a kernel module")?;
        ensure!(xz.status.success(), "{}: {}", failed(), text(&xz.stderr));
        return Ok(xz.stdout);
    }
    let bytes = fs::read(path).with_context(failed)?;
    match extension.to_str() {
        Some("zst") => zstd::decode_all(&bytes[..]).with_context(failed),
        _ => Ok(bytes),
    }
}

/// Downloads the kernel packages and unpacks them into `dir` atomically.
fn unpack(dir: &Path, notify: &dyn Fn(&str)) -> anyhow::Result<()> {
    let parent = dir
        .parent()
        .context("the kernel cache path has no parent directory")?;
    fs::create_dir_all(parent).with_context(|| format!("failed to create {}", parent.display()))?;
    let temporary = tempfile::tempdir_in(parent)?;
    let missing =
        || "failed to run apt, which is needed to download a Debian or Ubuntu kernel for the VM";
    let image = PACKAGES
        .iter()
        .find_map(|package| dependency(package, "linux-image-").transpose());
    let image = image.transpose().with_context(missing)?.with_context(|| {
        format!(
            "apt found none of the kernel packages {}; run `apt-get update` as root and try again",
            PACKAGES.join(", ")
        )
    })?;
    notify(&format!(
        "unpacking the kernel {image} into {}",
        dir.display()
    ));
    // Ubuntu ships the modules in a separate package, and Debian 14 ships the kernel binary in a separate package.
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
        let unpacked = dpkg
            .arg("--extract")
            .arg(&package)
            .arg(&root)
            .output()
            .context("failed to run dpkg-deb to unpack the kernel")?;
        if !unpacked.status.success() {
            bail!(
                "dpkg-deb could not unpack {}: {}",
                package.display(),
                text(&unpacked.stderr)
            );
        }
    }
    match fs::rename(&root, dir) {
        // Another process has unpacked the kernel concurrently.
        Err(_) if dir.is_dir() => Ok(()),
        renamed => renamed.with_context(|| format!("failed to create {}", dir.display())),
    }
}

/// Returns the dependency of `package` whose name starts with `beginning`. Returns `None` if there is none or the
/// package does not exist.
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

/// Finds a dependency in the output of `apt-cache depends`. Names without a version are skipped, because a
/// transitional package depends on another metapackage.
fn versioned_dependency(listing: &str, prefix: &str) -> Option<String> {
    listing.lines().find_map(|line| {
        let (_, name) = line.split_once("Depends: ")?;
        let version = name.strip_prefix(prefix)?;
        (version.starts_with(|first: char| first.is_ascii_digit())).then(|| name.trim().to_owned())
    })
}

/// Lists all files under a directory recursively, in sorted order.
fn all_files(dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in WalkDir::new(dir).sort_by_file_name() {
        let entry = entry?;
        if !entry.file_type().is_dir() {
            files.push(entry.into_path());
        }
    }
    Ok(files)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_kernel_in_both_layouts() {
        for path in ["boot/vmlinuz-6.12.1", "usr/lib/modules/7.2.13/vmlinuz"] {
            let root = tempfile::tempdir().unwrap();
            let image = root.path().join(path);
            fs::create_dir_all(image.parent().unwrap()).unwrap();
            fs::write(&image, "").unwrap();
            assert_eq!(Kernel::open(root.path(), &|_| {}).unwrap().image, image);
        }
    }

    #[test]
    fn skips_metapackages() {
        let of =
            |name: &str| versioned_dependency(&format!("x\n  Depends: {name}\n"), "linux-image-");
        assert_eq!(of("linux-image-virtual"), None);
        assert_eq!(
            of("linux-image-6.8.0-generic").unwrap(),
            "linux-image-6.8.0-generic"
        );
    }
}
