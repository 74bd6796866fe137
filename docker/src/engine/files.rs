//! Copies files into and out of containers.

use std::io::Read;
use std::path::Path;

use bollard::query_parameters::{DownloadFromContainerOptions, UploadToContainerOptions};
use futures_util::TryStreamExt;

use super::{Engine, refused, status};
use crate::error::{DockerError, io};

/// The most symbolic links to follow.
const LINKS_MAX: usize = 8;

impl Engine {
    /// Creates an executable file in a container. Its directory must exist.
    pub(crate) async fn write_executable(
        &self,
        container: &str,
        path: &str,
        content: &[u8],
    ) -> Result<(), DockerError> {
        let what = || format!("copy {path} into the container");
        let mut header = tar::Header::new_ustar();
        header.set_mode(0o755);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(content.len() as u64);
        let mut tar = tar::Builder::new(Vec::new());
        let appended = tar.append_data(&mut header, path.trim_start_matches('/'), content);
        let archive = appended.and_then(|()| tar.into_inner()).map_err(io(what))?;
        let options = UploadToContainerOptions {
            path: "/".to_owned(),
            ..Default::default()
        };
        let body = bollard::body_full(archive.into());
        let uploaded = self
            .docker
            .upload_to_container(container, Some(options), body);
        uploaded.await.map_err(refused(what))
    }

    /// Reads a file of a container, following symbolic links. Returns `None` if there is no regular file.
    pub(crate) async fn read_file(
        &self,
        container: &str,
        path: &Path,
    ) -> Result<Option<Vec<u8>>, DockerError> {
        let what = || format!("read {} from an image", path.display());
        let mut path = path.to_owned();
        for _ in 0..LINKS_MAX {
            let options = DownloadFromContainerOptions {
                path: path.display().to_string(),
            };
            let chunks = self
                .docker
                .download_from_container(container, Some(options));
            let archive = match chunks.map_ok(Vec::from).try_concat().await {
                Err(error) if status(&error) == Some(404) => return Ok(None),
                archive => archive.map_err(refused(what))?,
            };
            let mut archive = tar::Archive::new(&archive[..]);
            let first = archive.entries().and_then(|mut all| all.next().transpose());
            let Some(mut entry) = first.map_err(io(what))? else {
                break;
            };
            if let Some(target) = entry.link_name().map_err(io(what))? {
                path.pop();
                path.push(target);
            } else if entry.header().entry_type().is_file() {
                let mut content = Vec::new();
                entry.read_to_end(&mut content).map_err(io(what))?;
                return Ok(Some(content));
            } else {
                break;
            }
        }
        Ok(None)
    }
}
