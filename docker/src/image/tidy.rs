//! Removes the images that keyquake has built for earlier builds, so that they do not accumulate.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{BINARY_REPOSITORY, OWN_NAME};
use crate::engine::Engine;
use crate::error::DockerError;
use crate::labels::{CONTENT, IMAGES, PAUSE, ROLE};

/// How long an image is kept after a run has prepared it. That run may not have created a container yet, or may be
/// followed by another trial.
pub(super) const KEPT: Duration = Duration::from_secs(600);

/// Removes keyquake's images, except those with the IDs in `needed`, those of a current run, and those that were
/// prepared within `kept`. Images with the same content stay or go together.
pub(super) async fn remove_unused(
    engine: &Engine,
    needed: &[String],
    kept: Duration,
) -> Result<(), DockerError> {
    let pauses = engine.containers(ROLE, PAUSE).await?;
    let of_runs = pauses.iter().filter_map(|pause| pause.labels.get(IMAGES));
    let mut needed = BTreeSet::from_iter(needed.iter().map(String::as_str));
    needed.extend(of_runs.flat_map(|ids| ids.split(' ')));
    let (mut unused, mut in_use) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
    for (id, tags, content) in engine.images_with(CONTENT).await? {
        // A user's image inherits the label if it is based on one of keyquake's.
        for tag in tags.into_iter().filter(|tag| is_own(tag)) {
            let age = engine.tagged_ago(&tag).await.unwrap_or(None);
            if needed.contains(id.as_str()) || age.is_none_or(|age| age < kept) {
                in_use.insert(content.clone());
            }
            unused.entry(content.clone()).or_default().push(tag);
        }
    }
    unused.retain(|content, _| !in_use.contains(content));
    for tag in unused.into_values().flatten() {
        engine.untag(&tag).await?;
    }
    Ok(())
}

fn is_own(tag: &str) -> bool {
    // Podman prefixes names that have no registry with `localhost/`.
    let name = tag.strip_prefix("localhost/").unwrap_or(tag);
    name.split_once(':')
        .is_some_and(|(repository, _)| [OWN_NAME, BINARY_REPOSITORY].contains(&repository))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::engine::mock::Mock;

    #[tokio::test]
    async fn removes_only_old_images_that_no_run_needs() {
        let mock = Mock::new(|request| {
            let image = |id: &str, tag: &str, content: &str| {
                json!({"Id": id, "RepoTags": [tag], "Labels": {CONTENT: content}, "ParentId": "", "RepoDigests": [],
                    "Created": 0, "Size": 0, "SharedSize": 0, "Containers": 0})
            };
            let body = match request {
                _ if request.contains("/containers/json") => json!([{"Id": "p", "Labels": {IMAGES: "agent upgrade"}}]),
                _ if request.contains("/images/json") => json!([
                    image("old", "keyquake-program:old", "1"),
                    image("old-agent", "keyquake:old", "2"),
                    image("upgrade", "keyquake-program:upgrade", "3"),
                    image("own", "keyquake-program:own", "4"),
                    image("recent", "keyquake:recent", "5"),
                    image("release", "keyquake:6a", "5"),
                    image("derived", "store:latest", "2"),
                ]),
                _ if request.starts_with("DELETE") => json!([]),
                _ if request.contains("recent") => json!({"Metadata": {"LastTagTime": jiff::Timestamp::now().to_string()}}),
                _ if request.contains("/images/") => json!({"Metadata": {"LastTagTime": "2020-01-01T00:00:00Z"}}),
                _ => return None,
            };
            Some((200, body.to_string()))
        })
        .await;
        remove_unused(&mock.engine, &["own".to_owned()], KEPT)
            .await
            .unwrap();
        assert_eq!(mock.count("DELETE /images/keyquake-program:old"), 1);
        assert_eq!(mock.count("DELETE /images/keyquake:old"), 1);
        assert_eq!(mock.count("DELETE"), 2);
    }
}
