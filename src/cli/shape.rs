//! The options of `run` and `plan` that constrain a generated plan.

use clap::{Args, ValueEnum};
use keyquake_cluster::{KmsKind, NetworkMode};
use keyquake_operator::Leaders;
use keyquake_plan::generate::PlanOptions;
use keyquake_plan::{ClusterPlan, Encryption, RuntimeName};
use keyquake_systems::{GROUPS_MAX, SystemName, facts};

use super::defaults::defaults;
use super::store_name::StoreNameParser;

/// The options for generating a plan.
#[derive(Args)]
pub struct ShapeArgs {
    /// The seed of all random choices (default: a random seed, which is printed)
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// How long the workloads run (default: 30s, or longer if the requested faults need it)
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub time: Option<std::time::Duration>,
    /// The number of nodes (default: 3, or the nearest size that the store supports)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=9))]
    pub nodes: Option<u16>,
    /// The number of Raft groups (elastickv and the reference store only)
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=i64::from(GROUPS_MAX)))]
    pub groups: u16,
    /// Keep the leaders of the Raft groups on different nodes (default: on the same node)
    #[arg(long)]
    pub leaders_apart: bool,
    /// The workloads to run concurrently (default: register, append and others chosen by the seed)
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub workload: Vec<String>,
    /// The faults to choose from, or `none`; `partition`, `network` and `kms` select all faults with that prefix, and
    /// `operator` selects operator steps (default: all faults that this host supports, except opt-in faults and
    /// operator steps)
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub faults: Vec<String>,
    /// Exclude these admin calls from the random operator steps: `bootstrap`, `rotate-raft`, …
    #[arg(long, value_name = "CALLS", value_delimiter = ',')]
    pub without: Vec<String>,
    /// Fixed operations per second for each workload (default: adapts to the store)
    #[arg(long, value_name = "N")]
    pub rate: Option<f64>,
    /// Concurrent clients for each workload (default: depends on the workload)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub clients: Option<u32>,
    /// The client protocol (default: depends on the workload)
    #[arg(long, value_name = "grpc|resp|dynamo|s3|sqs")]
    pub protocol: Option<String>,
    /// The nodes that clients send requests to
    #[arg(long, value_name = "any|leader|each|first-leader")]
    pub target: Option<String>,
    /// Add compare-and-set operations to the register workload
    #[arg(long)]
    pub cas: bool,
    /// The store to test: a built-in name, or the path of a store file; with --plan, this overrides the plan
    #[arg(long, value_parser = StoreNameParser, default_value_t = defaults().system.unwrap_or(SystemName::Reference))]
    pub system: SystemName,
    /// The release to run: one for all nodes (`6b`), or one per node (`n1=6a,n2=6b`)
    #[arg(long, value_name = "RELEASE", value_delimiter = ',')]
    pub release: Vec<String>,
    /// The encryption stage of the cluster when the workloads start
    #[arg(long, value_enum, default_value_t)]
    pub encryption: Encryption,
    /// Keep the key-encryption key in a local KMS server instead of a file; this needs --encryption, and makes
    /// 9 the default release of the reference store
    #[arg(long, value_name = "vault|aws")]
    pub kms: Option<KmsKind>,
    /// Enable a seeded bug in the reference store (may be repeated)
    #[arg(long, value_name = "NAME")]
    pub bug: Vec<String>,
    /// Run the nodes as processes (the default) or containers; with --plan, this overrides the plan
    #[arg(long, value_enum)]
    pub runtime: Option<RuntimeName>,
    /// The number of log entries after which a node takes a snapshot and compacts its log (default: chosen by the
    /// seed)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub snapshot_every: Option<u64>,
    /// How the nodes are networked: one network namespace each, or loopback ports
    #[arg(long, value_enum, default_value = "auto")]
    pub network: NetworkArg,
    /// The first loopback port (default: any free ports)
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
            encryption: self.encryption.for_store(self.system),
            kms: self.kms,
            first_port: self.first_port,
            snapshot_every: self.snapshot_every,
            bugs: self.bug.clone(),
            ..ClusterPlan::new(
                self.system,
                self.nodes
                    .unwrap_or_else(|| facts(self.system).usual_size()),
            )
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
            is_light: false,
            clients: self.clients,
            protocol: self.protocol.clone(),
            target: self.target.clone(),
            cas: self.cas,
            aims: Vec::new(),
            filter: None,
        }
    }

    /// Applies the repository's default runtime if `--runtime` was not given.
    pub fn set_runtime(&mut self) {
        self.runtime = self.runtime.or(defaults().runtime);
    }

    /// Returns whether the generated plan may contain faults.
    pub fn wants_faults(&self) -> bool {
        !self.faults.iter().any(|name| name.trim() == "none")
    }
}

#[derive(Clone, Copy, ValueEnum)]
pub enum NetworkArg {
    /// Use network namespaces if this host allows them, and loopback otherwise
    Auto,
    /// Use one network namespace per node, and fail if that is not possible
    Namespace,
    /// Use ports on 127.0.0.1, which rules out partitions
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
