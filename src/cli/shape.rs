//! The options of `run` and `plan` that constrain a generated plan.

use clap::{Args, ValueEnum};
use keyquake_cluster::NetworkMode;
use keyquake_operator::Leaders;
use keyquake_plan::draw::PlanOptions;
use keyquake_plan::{ClusterPlan, Encryption, RuntimeName};
use keyquake_systems::{GROUPS_MAX, SystemName};

use super::defaults::defaults;
use super::store_name::StoreNameParser;

/// The options that draw a plan.
#[derive(Args)]
pub struct ShapeArgs {
    /// The seed of all random choices (default: drawn, and printed)
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// How long the workloads run (default: 30s, or longer if the named faults need it)
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub time: Option<std::time::Duration>,
    /// Number of nodes
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub nodes: u16,
    /// Number of Raft groups, on elastickv and the reference store
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=i64::from(GROUPS_MAX)))]
    pub groups: u16,
    /// Keep the leaders of the groups on different nodes (default: on one)
    #[arg(long)]
    pub leaders_apart: bool,
    /// The workloads to run side by side (default: register, append and others that the seed chooses)
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub workload: Vec<String>,
    /// The faults to draw from: names, `partition` or `network` for all that begin so, `operator` for an operator's
    /// steps, or `none` (default: all faults that this machine allows, but for those that have to be named; no steps)
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub faults: Vec<String>,
    /// Leave these calls out of an operator's random steps: `bootstrap`, `rotate-raft`, …
    #[arg(long, value_name = "CALLS", value_delimiter = ',')]
    pub without: Vec<String>,
    /// Operations per second of each workload (default: the workload's own)
    #[arg(long, value_name = "N")]
    pub rate: Option<f64>,
    /// Concurrent clients of each workload (default: the workload's own)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub clients: Option<u32>,
    /// The protocol of the clients (default: the workload's own)
    #[arg(long, value_name = "grpc|resp|dynamo|s3|sqs")]
    pub protocol: Option<String>,
    /// The nodes that a client talks to
    #[arg(long, value_name = "any|leader|each|first-leader")]
    pub target: Option<String>,
    /// Let the register workload use compare-and-set too
    #[arg(long)]
    pub cas: bool,
    /// The store to test: a name, or the path of the file that describes it; with --plan, this overrides the plan
    #[arg(long, value_parser = StoreNameParser, default_value_t = defaults().system.unwrap_or(SystemName::Reference))]
    pub system: SystemName,
    /// The release to run: one for all (`6b`) or one per node (`n1=6a,n2=6b`)
    #[arg(long, value_name = "RELEASE", value_delimiter = ',')]
    pub release: Vec<String>,
    /// How far the cluster is encrypted when the workloads begin
    #[arg(long, value_enum, default_value_t)]
    pub encryption: Encryption,
    /// Switch on a seeded bug of the reference store (may be repeated)
    #[arg(long, value_name = "NAME")]
    pub bug: Vec<String>,
    /// Run the nodes as processes (the default) or containers; with --plan, this overrides the plan
    #[arg(long, value_enum)]
    pub runtime: Option<RuntimeName>,
    /// Entries after which a node takes a snapshot and cuts its log (default: the seed's choice)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub snapshot_every: Option<u64>,
    /// The network of the nodes: a network namespace each, or loopback ports
    #[arg(long, value_enum, default_value = "auto")]
    pub network: NetworkArg,
    /// The first port on loopback (default: free ports are found)
    #[arg(long, value_name = "PORT")]
    pub first_port: Option<u16>,
}

impl ShapeArgs {
    /// Converts the arguments into the input of plan generation.
    pub fn options(&self) -> PlanOptions {
        let cluster = ClusterPlan {
            groups: self.groups,
            leaders: if self.leaders_apart {
                Leaders::Apart
            } else {
                Leaders::Together
            },
            runtime: self.runtime.unwrap_or_default(),
            network: self.network.into(),
            encryption: self.encryption,
            first_port: self.first_port,
            snapshot_every: self.snapshot_every,
            bugs: self.bug.clone(),
            ..ClusterPlan::new(self.system, self.nodes)
        };
        PlanOptions {
            seed: self.seed,
            time: self.time,
            cluster,
            release: self.release.clone(),
            workload: self.workload.clone(),
            faults: self.faults.clone(),
            without: self.without.clone(),
            rate: self.rate,
            clients: self.clients,
            protocol: self.protocol.clone(),
            target: self.target.clone(),
            cas: self.cas,
        }
    }

    /// What runs the nodes of a drawn plan.
    pub fn set_runtime(&mut self) {
        self.runtime = self.runtime.or(defaults().runtime);
    }

    /// Whether any fault may be drawn.
    pub fn wants_faults(&self) -> bool {
        !self.faults.iter().any(|word| word.trim() == "none")
    }
}

#[derive(Clone, Copy, ValueEnum)]
pub enum NetworkArg {
    /// Namespaces if this machine allows them, else loopback
    Auto,
    /// A network namespace for each node, or an error
    Namespace,
    /// A port of 127.0.0.1 for each node: no partitions
    Loopback,
}

impl From<NetworkArg> for NetworkMode {
    fn from(network: NetworkArg) -> Self {
        match network {
            NetworkArg::Auto => NetworkMode::Auto,
            NetworkArg::Namespace => NetworkMode::Namespace,
            NetworkArg::Loopback => NetworkMode::Loopback,
        }
    }
}
