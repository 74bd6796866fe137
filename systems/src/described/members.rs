//! Changes membership with the requests that the store file defines ([`Members`]).

use async_trait::async_trait;
use keyquake_cluster::NodeSpec;
use keyquake_operator::{InFlight, MemberChange, MemberRequests};

use super::file::{Members, Task};
use super::maintenance::{FileMaintenance, unknown, wipe};
use super::text::fill;

impl FileMaintenance {
    fn changes(&self) -> Result<&'static Members, String> {
        let members = self.file.members.as_ref();
        members.ok_or_else(|| "the store file has no [members] section".to_owned())
    }

    /// Returns the request that the store file defines for a membership change.
    fn request_for(&self, change: MemberChange) -> Option<&'static Task> {
        let mut requests = self.file.members.as_ref()?.requests();
        requests.find_map(|(known, task)| (known == change).then_some(task))
    }
}

#[async_trait]
impl MemberRequests for FileMaintenance {
    fn has(&self, change: MemberChange) -> bool {
        self.request_for(change).is_some()
    }

    async fn request(
        &self,
        change: MemberChange,
        node: &NodeSpec,
        leader: &NodeSpec,
    ) -> Result<(), String> {
        let task = self
            .request_for(change)
            .ok_or_else(|| format!("the store file does not define `{change}`"))?;
        let mut names = self.names_about(node, leader)?;
        // The lookup only yields placeholders, such as the member ID, for an existing member.
        let found = self.look_up(&self.changes()?.find, node, &names).await?;
        names.extend(found.unwrap_or_default());
        let flight = InFlight::default();
        self.run_task(task, node, names, &flight).await.map(drop)
    }

    async fn is_member(&self, node: &NodeSpec, target: &NodeSpec) -> Result<bool, String> {
        let names = self.names_about(node, target)?;
        let found = self.look_up(&self.changes()?.find, node, &names).await;
        found.map(|found| found.is_ok())
    }

    fn joining(&self, node: &NodeSpec, members: &[u16]) -> Result<NodeSpec, String> {
        let mut node = self.launched(node, members)?;
        let names = self.names(&node)?;
        let args: Vec<_> = self
            .changes()?
            .joins
            .iter()
            .map(|arg| fill(arg, &names))
            .collect::<Result<_, _>>()
            .map_err(unknown)?;
        node.launch.args.extend(args);
        Ok(node)
    }

    fn wipe(&self, node: &NodeSpec) -> Result<(), String> {
        wipe(node)
    }
}
