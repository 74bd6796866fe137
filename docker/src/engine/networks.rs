//! Creates, lists, connects to and removes networks.

use std::collections::HashMap;
use std::net::Ipv4Addr;

use bollard::models::{Ipam, IpamConfig, NetworkConnectRequest, NetworkCreateRequest};
use bollard::query_parameters::ListNetworksOptions;

use super::containers::{endpoint, labelled};
use super::{Engine, refused, status};
use crate::error::DockerError;

impl Engine {
    /// Creates a bridge network with a /24 subnet.
    pub(crate) async fn create_network(
        &self,
        name: &str,
        subnet: Ipv4Addr,
        gateway: Ipv4Addr,
        labels: HashMap<String, String>,
    ) -> Result<(), DockerError> {
        let config = IpamConfig {
            subnet: Some(format!("{subnet}/24")),
            gateway: Some(gateway.to_string()),
            ..Default::default()
        };
        let request = NetworkCreateRequest {
            name: name.to_owned(),
            driver: Some("bridge".into()),
            ipam: Some(Ipam {
                config: Some(vec![config]),
                ..Default::default()
            }),
            labels: Some(labels),
            ..Default::default()
        };
        let result = self.docker.create_network(request).await;
        result
            .map(drop)
            .map_err(refused(|| format!("create the network {subnet}/24")))
    }

    /// Removes a network. A missing network is not an error.
    pub(crate) async fn remove_network(&self, name: &str) -> Result<(), DockerError> {
        match self.docker.remove_network(name).await {
            Ok(()) => Ok(()),
            Err(error) if status(&error) == Some(404) => Ok(()),
            Err(error) => Err(refused(|| format!("remove the network {name}"))(error)),
        }
    }

    /// Lists the ID and name of every network with this label value.
    pub(crate) async fn networks(
        &self,
        label: &str,
        value: &str,
    ) -> Result<Vec<(String, String)>, DockerError> {
        let options = ListNetworksOptions {
            filters: Some(labelled(label, value)),
        };
        let found = self
            .docker
            .list_networks(Some(options))
            .await
            .map_err(refused(|| "list the networks".into()))?;
        Ok(found
            .into_iter()
            .filter_map(|network| Some((network.id?, network.name?)))
            .collect())
    }

    /// Returns the subnets of all the engine's networks, such as `172.17.0.0/16`.
    pub(crate) async fn subnets(&self) -> Result<Vec<String>, DockerError> {
        let found = self
            .docker
            .list_networks(None)
            .await
            .map_err(refused(|| "list the networks".into()))?;
        Ok(found
            .into_iter()
            .flat_map(|network| {
                network
                    .ipam
                    .and_then(|ipam| ipam.config)
                    .unwrap_or_default()
            })
            .filter_map(|config| config.subnet)
            .collect())
    }

    /// Returns the host's address on Docker's default bridge. Returns `None` if there is no such bridge, or if the
    /// engine creates it on demand, as Podman does.
    pub(crate) async fn default_gateway(&self) -> Option<Ipv4Addr> {
        let network = self.docker.inspect_network("bridge", None).await.ok()?;
        network.options?.get("com.docker.network.bridge.name")?;
        let mut configs = network.ipam?.config?.into_iter();
        configs.find_map(|config| config.gateway?.parse().ok())
    }

    /// Returns the IDs of the containers on a network.
    pub(crate) async fn connected_containers(
        &self,
        network: &str,
    ) -> Result<Vec<String>, DockerError> {
        match self.docker.inspect_network(network, None).await {
            Ok(response) => Ok(response
                .containers
                .unwrap_or_default()
                .into_keys()
                .collect()),
            Err(error) if status(&error) == Some(404) => Ok(Vec::new()),
            Err(error) => Err(refused(|| format!("inspect the network {network}"))(error)),
        }
    }

    /// Connects a running container to an additional network.
    pub(crate) async fn connect(
        &self,
        network: &str,
        container: &str,
        ip: Ipv4Addr,
    ) -> Result<(), DockerError> {
        let request = NetworkConnectRequest {
            container: container.to_owned(),
            endpoint_config: Some(endpoint(ip)),
        };
        let connected = self.docker.connect_network(network, request).await;
        connected.map_err(refused(|| format!("connect {container} to {network}")))
    }

    /// Disconnects a container from a network. It is not an error if the container was not connected.
    pub(crate) async fn disconnect(
        &self,
        network: &str,
        container: &str,
    ) -> Result<(), DockerError> {
        let request = bollard::models::NetworkDisconnectRequest {
            container: container.to_owned(),
            force: Some(true),
        };
        match self.docker.disconnect_network(network, request).await {
            Ok(()) => Ok(()),
            Err(error) if matches!(status(&error), Some(403 | 404)) => Ok(()),
            Err(error) => Err(refused(|| format!("disconnect {container} from {network}"))(error)),
        }
    }
}
