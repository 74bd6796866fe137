//! Finds out what an engine allows, by starting a container with the helper's privileges that tries to use them.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;

use futures_util::StreamExt;
use keyquake_cluster::journal::Owner;
use keyquake_cluster::{FUSE_DEVICE, MountCall, Mounter, OwnMounts, check_devices};

use super::server::attach;
use super::{Powers, TUN};
use crate::engine::Engine;
use crate::error::DockerError;
use crate::image::{ImageSources, Images, LAUNCHER};
use crate::labels::{OWNER, PROBE, ROLE, outside_run};
use crate::suite::hides_nodes;

/// What the container prints if everything has worked.
const SUCCESS: &str = "ok";
const TIMEOUT: Duration = Duration::from_secs(60);

/// The reason and the remedy for each thing that an engine does not allow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EngineLimits {
    /// Disks of a fixed size.
    pub disks: Option<String>,
    /// Disks that keyquake serves.
    pub power: Option<String>,
    /// The packet switch.
    pub switch: Option<String>,
}

impl Engine {
    /// Tests what the engine allows. This starts one short-lived container, or more if that one fails.
    pub async fn limits(&self) -> Result<EngineLimits, DockerError> {
        let images = Images::prepare(self, &ImageSources::default()).await?;
        let refusal = async |mounts, fuse, switch| {
            let powers = Powers {
                mounts,
                fuse,
                switch,
            };
            let tested = tokio::time::timeout(TIMEOUT, self.test(&images, powers)).await;
            match tested {
                Ok(Ok(output)) => (output != SUCCESS).then_some(output),
                Ok(Err(error)) => Some(error.to_string()),
                Err(_) => Some(format!("no result within {} s", TIMEOUT.as_secs())),
            }
        };
        let mut limits = EngineLimits::default();
        if refusal(true, true, true).await.is_some() {
            if let Some(reason) = refusal(false, false, false).await {
                let what = "run a container of keyquake's own image".to_owned();
                return Err(DockerError::Refused { what, reason });
            }
            limits.disks = refusal(true, false, false).await.map(|reason| format!(
                "the Docker engine does not let keyquake's helper container mount disks ({reason}); allow containers \
                 with the SYS_ADMIN capability and without AppArmor and seccomp profiles, on Linux 5.5 or later"
            ));
            if limits.disks.is_none() {
                limits.power = refusal(true, true, false).await.map(|reason| format!(
                    "the Docker engine does not let keyquake's helper container use FUSE ({reason}); run `modprobe \
                     fuse` on its host, and allow containers with the device {FUSE_DEVICE}"
                ));
            }
            limits.switch = refusal(false, false, true).await.map(|reason| format!(
                "the Docker engine does not let keyquake's containers use a packet switch ({reason}); run `modprobe \
                 tun` on its host, and allow containers with the device {TUN}"
            ));
        }
        if LAUNCHER.is_empty() {
            limits.disks =
                Some("disks for containers require an x86-64 or AArch64 host".to_owned());
        }
        if hides_nodes(self).await? {
            let reason = "keyquake's own container cannot see the nodes' processes, which disk faults require; start \
                          it with --pid host";
            limits.power = Some(reason.to_owned());
        }
        limits.power = limits.disks.clone().or(limits.power);
        Ok(limits)
    }

    /// Runs the self-test in a new container, and returns its output.
    async fn test(&self, images: &Images, powers: Powers) -> Result<String, DockerError> {
        let (name, labels) = outside_run()?;
        let flags = [powers.mounts, powers.fuse, powers.switch].map(|flag| flag.to_string());
        let args = [PROBE, &flags[0], &flags[1], &flags[2]];
        let mut spec = powers.container(name, &images.agent.name, &args, labels);
        spec.removes_itself = true;
        let id = self.create(&spec).await?;
        let first_output = async {
            let mut output = self.attach(&id).await?;
            self.start(&id).await?;
            Ok(output.next().await.unwrap_or_default().1)
        };
        let output = first_output.await;
        if output.is_err() {
            self.remove(&id).await?;
        }
        output.map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned())
    }

    /// Removes the containers that a killed keyquake had created outside a run. Returns their names.
    pub async fn remove_abandoned_probes(&self) -> Result<Vec<String>, DockerError> {
        let mut removed = Vec::new();
        for container in self.containers(ROLE, PROBE).await? {
            let owner = container.labels.get(OWNER);
            let owner = owner.and_then(|text| serde_json::from_str::<Owner>(text).ok());
            if owner.is_some_and(|owner| owner.is_dead()) {
                self.remove(&container.id).await?;
                removed.push(container.name);
            }
        }
        Ok(removed)
    }
}

/// Uses each power inside the container, and prints the result.
pub(crate) fn self_test(powers: Powers) {
    let test = || -> io::Result<()> {
        let (at, source) = (Path::new("/tmp"), PROBE.to_owned());
        if powers.mounts {
            let (source, bytes) = (source.clone(), 4096);
            OwnMounts.call(MountCall::Memory { source, bytes }, at)?;
            let namespace = File::open("/proc/self/ns/mnt")?;
            attach(namespace.as_fd(), namespace.as_fd(), at)?;
        }
        if powers.fuse {
            OwnMounts.call(MountCall::Fuse { source }, at)?;
        }
        if powers.switch {
            check_devices()
        } else {
            Ok(())
        }
    };
    let result = test().map_or_else(|error| error.to_string(), |()| SUCCESS.to_owned());
    println!("{result}");
}
