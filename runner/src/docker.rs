//! Manages the container engine, images, containers and networks of a run.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::anyhow;
use keyquake_cluster::journal::Journal;
use keyquake_cluster::{NetworkKind, NodeSpec};
use keyquake_docker::{
    ClusterParts, Containers, DockerError, Engine, ImageSources, Images, RunSpec,
};
use keyquake_operator::Release;
use keyquake_plan::{Plan, Programs};
use keyquake_results::ImageInfo;

/// A compatible container engine, and all images that the plan needs.
pub struct Docker {
    engine: Engine,
    images: Images,
    subnet: Ipv4Addr,
    run: Option<(RunSpec, Containers)>,
}

impl Docker {
    /// Finds the container engine and prepares any missing images.
    pub async fn prepare(plan: &Plan, binaries: &Programs) -> anyhow::Result<Docker> {
        let engine = Engine::find().await?;
        let images = Images::prepare(&engine, &wanted(plan, binaries)).await?;
        let subnet = engine.free_subnet().await?;
        Ok(Docker {
            engine,
            images,
            subnet,
            run: None,
        })
    }

    pub fn kind(&self) -> NetworkKind {
        NetworkKind::Container {
            subnet: self.subnet,
        }
    }

    /// Returns the image for each release in `specs`.
    pub fn images_of(&self, specs: &[NodeSpec]) -> Result<Vec<ImageInfo>, DockerError> {
        let mut releases: Vec<_> = specs.iter().map(|spec| spec.release.as_str()).collect();
        releases.sort_unstable();
        releases.dedup();
        let info = |release: &str| {
            let image = self.images.of(release)?;
            Ok(ImageInfo {
                release: release.to_owned(),
                name: image.name.clone(),
                id: image.id.clone(),
                content: Some(image.content.clone()),
                digests: image.digests.clone(),
                version: image.version.clone(),
            })
        };
        releases.into_iter().map(info).collect()
    }

    /// Associates the containers with the run's ID, without creating anything yet.
    pub fn start(
        &mut self,
        id: &str,
        dir: &Path,
        plan: &Plan,
        nodes: &[NodeSpec],
        journal: &Arc<Journal>,
        started: Instant,
    ) {
        let run = RunSpec {
            id: id.to_owned(),
            folder: dir.to_owned(),
            nodes: nodes.len() as u16,
            wiring: plan.wiring(nodes),
            impairs_clients: plan.impairs_clients(),
            disks: plan.disks(),
            subnet: self.subnet,
            begun: started,
        };
        let containers = Containers::of(self.engine.clone(), &run, journal.clone());
        self.run = Some((run, containers));
    }

    pub async fn make_parts(&self) -> anyhow::Result<ClusterParts> {
        let named = self.run.as_ref();
        let (run, containers) =
            named.ok_or_else(|| anyhow!("the containers have not been assigned to a run"))?;
        Ok(containers.start(self.images.clone(), run).await?)
    }

    /// Removes all containers and networks of the run.
    pub async fn clear(&self) -> Result<(), DockerError> {
        match &self.run {
            Some((_, containers)) => containers.clear().await,
            None => Ok(()),
        }
    }
}

fn wanted(plan: &Plan, binaries: &Programs) -> ImageSources {
    let (by_release, other) = binaries.by_release(|source| Some(source.clone()));
    let built_in = if keyquake_systems::facts(plan.cluster.system).is_built_in {
        let mut releases = plan.releases();
        releases.extend(Release::ALL.map(|release| release.to_string()));
        releases.into_iter().collect()
    } else {
        Vec::new()
    };
    ImageSources {
        by_release,
        other,
        built_in,
    }
}
