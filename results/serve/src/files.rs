//! Opens files in a results directory, and rejects paths and symbolic links that lead outside it.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, anyhow, ensure};
use keyquake_results::RunDir;
use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat, openat2};
use nix::sys::stat::Mode;

const READ_ONLY: OFlag = OFlag::O_RDONLY
    .union(OFlag::O_CLOEXEC)
    .union(OFlag::O_NONBLOCK);

/// The entries of a run directory that may be served. Keys and node data are deliberately excluded, and so is
/// most of `evidence`, which has copies of the disks and the store's secrets. Sidecars contain only wrapped keys.
const SHOWN: [&str; 11] = [
    "audit.json",
    "certificates",
    "disk-steps.json",
    "evidence/sidecars",
    "histories",
    "junit.xml",
    "logs",
    "plan.toml",
    "report.html",
    "run.json",
    "verdict.json",
];

/// The subdirectories of a run whose files are quoted on pages.
const READ: [&str; 4] = ["", "evidence", "histories", "logs"];

/// An open results directory.
pub struct ResultsDir {
    /// The canonical path.
    path: PathBuf,
    open: File,
}

impl ResultsDir {
    pub fn open(path: &Path) -> anyhow::Result<ResultsDir> {
        let open = || -> io::Result<ResultsDir> {
            let path = path.canonicalize()?;
            let open = File::open(&path)?;
            Ok(ResultsDir { path, open })
        };
        let dir = open().with_context(|| format!("failed to open {}", path.display()))?;
        ensure!(dir.path.is_dir(), "{} is not a directory", path.display());
        Ok(dir)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Opens a file by its path relative to the run directory. The kernel rejects any path that resolves outside the
    /// results directory, even if a symbolic link is swapped concurrently.
    pub fn open_file(&self, run: &str, path: &Path) -> anyhow::Result<File> {
        let mut parts = path.components();
        let is_plain = parts.all(|part| matches!(part, Component::Normal(_)));
        let is_name = Path::new(run).file_name() == Some(OsStr::new(run));
        let is_shown = SHOWN.iter().any(|shown| path.starts_with(shown));
        if !is_shown || !is_plain || !is_name {
            return Err(anyhow!(
                "{} is not among the files that are served",
                path.display()
            ));
        }
        let how = OpenHow::new()
            .flags(READ_ONLY)
            .resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_MAGICLINKS);
        let relative = Path::new(run).join(path);
        let file = match openat2(self.open.as_fd(), &relative, how) {
            // `openat2` requires Linux 5.6, and older seccomp profiles reject it with EPERM.
            Err(Errno::ENOSYS | Errno::EPERM) => self.open_without_links(&relative),
            file => file.map(File::from).map_err(io::Error::from),
        };
        file.with_context(|| format!("failed to open {}", path.display()))
    }

    /// Opens a path one component at a time, without following symbolic links.
    fn open_without_links(&self, path: &Path) -> io::Result<File> {
        path.iter()
            .try_fold(self.open.try_clone()?, |parent, name| {
                Ok(openat(&parent, name, READ_ONLY | OFlag::O_NOFOLLOW, Mode::empty())?.into())
            })
    }

    /// Fails if the run directory, or any file that the pages are rendered from, is a symbolic link to a location
    /// outside the results directory.
    pub fn check(&self, run: &RunDir) -> anyhow::Result<()> {
        self.check_link(run.path())?;
        for dir in READ {
            let dir = run.path().join(dir);
            self.check_link(&dir)?;
            for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
                if entry.file_type().is_ok_and(|kind| kind.is_symlink()) {
                    self.check_link(&entry.path())?;
                }
            }
        }
        Ok(())
    }

    fn check_link(&self, path: &Path) -> anyhow::Result<()> {
        let leads_out = match path.canonicalize() {
            Ok(real) => !real.starts_with(&self.path),
            Err(error) => error.kind() != io::ErrorKind::NotFound || path.is_symlink(),
        };
        ensure!(
            !leads_out,
            "{} is a link to a location outside the results directory, so this run cannot be shown",
            path.file_name().unwrap_or_default().display()
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use keyquake_results::Runs;

    use super::*;

    #[test]
    fn opens_only_served_files_inside_results_dir() {
        let dir = tempfile::tempdir().unwrap();
        let (root, outside) = (dir.path().join("runs"), dir.path().join("secret"));
        fs::create_dir_all(root.join("b/logs")).unwrap();
        fs::write(&outside, "secret").unwrap();
        for file in [
            "run.json",
            "a/run.json",
            "a/kek",
            "a/logs/n1.log",
            "a/evidence/evidence.json",
            "a/evidence/000-the-end/n1/data/n1/db",
            "a/evidence/sidecars/n1/0001.json",
            "b/run.json",
        ] {
            fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
            fs::write(root.join(file), "x").unwrap();
        }
        symlink(&outside, root.join("b/logs/n1.log")).unwrap();
        symlink("n1.log", root.join("a/logs/n2.log")).unwrap();
        symlink(dir.path(), root.join("c")).unwrap();
        let results_dir = ResultsDir::open(&root).unwrap();
        let is_opened = |run: &str, path: &str| results_dir.open_file(run, Path::new(path)).is_ok();
        for path in [
            "run.json",
            "logs/n1.log",
            "logs/n2.log",
            "evidence/sidecars/n1/0001.json",
        ] {
            assert!(is_opened("a", path), "{path}");
        }
        for (run, path) in [
            ("a", "kek"),
            ("a", "evidence/evidence.json"),
            ("a", "evidence/sidecars/../evidence.json"),
            ("a", "evidence/000-the-end/n1/data/n1/db"),
            ("a", "logs/../kek"),
            ("a", "logs/../../b/run.json"),
            ("a", "/etc/passwd"),
            ("a", ""),
            ("..", "runs/a/run.json"),
            ("", "run.json"),
            ("b", "logs/n1.log"),
            ("c", "logs"),
        ] {
            assert!(!is_opened(run, path), "{run} {path}");
        }
        let falls_back = |path: &str| results_dir.open_without_links(Path::new(path)).is_ok();
        assert!(falls_back("a/logs/n1.log"));
        assert!(!falls_back("b/logs/n1.log") && !falls_back("c/secret"));
        let run = |id: &str| Runs::at(results_dir.path()).find(id).unwrap();
        assert!(results_dir.check(&run("a")).is_ok());
        let error = results_dir.check(&run("b")).unwrap_err().to_string();
        assert!(
            error.contains("n1.log is a link to a location outside"),
            "{error}"
        );
    }
}
