//! Parses the names of faults and releases in the options of a generated plan.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use anyhow::ensure;
use keyquake_cluster::{Groups, NetworkKind, node_name};
use keyquake_nemesis::{FAULTS, FILE_DAMAGE, FaultKind};
use keyquake_operator::{CATALOGUE, Call};

use super::operator;
use super::options::{HostCapabilities, PlanOptions};
use crate::names::unknown;
use crate::untried::{NONE, OPERATOR};
use crate::version::newest;

/// The faults and steps that a plan may use.
pub struct Allowed {
    /// The values of `--faults`.
    pub names: Vec<String>,
    /// The kinds that each of those values selects.
    pub by_name: Vec<Vec<&'static FaultKind>>,
    /// All selected kinds, or the defaults that the host supports.
    pub faults: Vec<&'static FaultKind>,
    pub has_steps: bool,
    /// The admin calls to omit.
    pub without: Vec<Call>,
    /// Whether keyquake can mount the disks that power losses and file triggers need.
    pub has_disks: bool,
}

impl Allowed {
    pub fn of(
        options: &PlanOptions,
        HostCapabilities { network, power }: HostCapabilities<'_>,
    ) -> anyhow::Result<Allowed> {
        let cluster = &options.cluster;
        let links = network.is_none_or(|network| network.capabilities().links);
        // This reads several files, and most plans do not need the result.
        let groups = LazyCell::new(|| match network {
            Some(NetworkKind::Namespace | NetworkKind::Loopback { .. }) => {
                Groups::possible().is_ok()
            }
            Some(NetworkKind::Container { .. }) | None => true,
        });
        let has_kms = cluster.kms.is_some();
        let fault_args = list("--faults", &options.faults)?;
        let (operator, named) = operator::split(&fault_args)?;
        let without = operator::without(&list("--without", &options.without)?, operator)?;
        let by_name = match named.as_slice() {
            [] => Vec::new(),
            named => kinds(named, cluster.nodes)?,
        };
        let enabled: Vec<&'static FaultKind> = match named.as_slice() {
            [] if !operator => FAULTS
                .into_iter()
                .filter(|kind| !kind.only_by_name || (kind.needs_kms && has_kms))
                .filter(|kind| links || !kind.needs_links)
                .filter(|kind| !kind.needs_groups || *groups)
                .filter(|kind| power || !kind.needs_power)
                .collect(),
            _ => by_name.concat(),
        };
        ensure!(
            !(operator && enabled.contains(&&FILE_DAMAGE)),
            "`{FILE_DAMAGE}` can't be combined with `{OPERATOR}`; remove one of them from --faults"
        );
        if let Some(kind) = enabled.iter().find(|kind| kind.needs_kms && !has_kms) {
            anyhow::bail!(
                "`{kind}` needs a KMS; add --kms vault or --kms aws, or remove the fault from --faults"
            );
        }

        Ok(Allowed {
            names: fault_args,
            by_name,
            faults: enabled,
            has_steps: operator,
            without,
            has_disks: power,
        })
    }
}

/// Returns the fault kinds that each name selects: several for a family such as `partition`, and none for `none`.
fn kinds(args: &[String], nodes: u16) -> anyhow::Result<Vec<Vec<&'static FaultKind>>> {
    if args.iter().any(|arg| arg == NONE) {
        ensure!(
            args.len() == 1,
            "--faults none can't be combined with other faults"
        );
        return Ok(Vec::new());
    }
    let mut names = Vec::new();
    for arg in args {
        let all = CATALOGUE.family(arg).map_err(|error| {
            let known = CATALOGUE.names();
            unknown(
                error,
                arg,
                &[&known[..], &operator::SPECIAL_FAULT_NAMES].concat(),
            )
        })?;
        let needed = all.iter().map(|kind| kind.nodes_min).min();
        ensure!(
            needed.is_none_or(|needed| nodes >= needed),
            "`{arg}` needs at least {} nodes, but the cluster has {nodes}; increase --nodes, or remove `{arg}`",
            needed.unwrap_or_default()
        );
        if let Some(name) = all.iter().find(|name| name.step) {
            anyhow::bail!(
                "`{name}` is an operator step and cannot be generated on its own; use `{OPERATOR}` to generate all \
                 steps, or write the step in a plan (docs/operator-steps.md)"
            );
        }
        names.push(all);
    }
    Ok(names)
}

/// Parses `RELEASE` and `n1=RELEASE,n2=OTHER` into the default release and the per-node releases.
pub fn releases(args: &[String]) -> anyhow::Result<(Option<String>, BTreeMap<String, String>)> {
    let mut all = None;
    let mut some = BTreeMap::new();
    for arg in args {
        match arg.split_once('=') {
            Some((node, release)) => {
                let (node, release) = (node.trim(), release.trim());
                let before = some.insert(node.to_owned(), release.to_owned());
                ensure!(before.is_none(), "--release names {node} twice");
            }
            None => ensure!(
                all.replace(arg.clone()).is_none(),
                "--release specifies more than one default release; use NODE=RELEASE for individual nodes"
            ),
        }
    }
    Ok((all, some))
}

/// Returns the newest release, if a release was specified for every member. Nodes that join later use this release.
pub fn newest_of_all(releases: &BTreeMap<String, String>, nodes: u16) -> Option<String> {
    let mut members = (0..nodes).map(node_name);
    let are_named = members.all(|node| releases.contains_key(&node));
    let mut names = releases.values().map(String::as_str);
    // If the release names cannot be ordered, pick one anyway. Code that depends on the order rejects such names later.
    let newest = newest(names.clone()).unwrap_or_else(|_| names.next_back());
    newest.filter(|_| are_named).map(str::to_owned)
}

/// Returns the trimmed names in a comma-separated option. An empty option is an error, because in a script it usually
/// means an unset variable.
pub fn list(option: &str, args: &[String]) -> anyhow::Result<Vec<String>> {
    let names: Vec<_> = args
        .iter()
        .map(|arg| arg.trim())
        .filter(|name| !name.is_empty())
        .collect();
    ensure!(
        args.is_empty() || !names.is_empty(),
        "{option} is empty; give it a value, or omit it"
    );
    Ok(names.into_iter().map(str::to_owned).collect())
}
