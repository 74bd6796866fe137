//! Changes a node's release and encryption flags during a run. Everything else stays as [`super::launch`] set it up.

use std::path::PathBuf;
use std::time::Duration;

use keyquake_cluster::NodeSpec;
use keyquake_operator::{
    FlagChange, KekFile, Release, Roll, Setup, SidecarPath, Switch, split_build,
};

use super::encryption::files::key_files;
use super::encryption::{
    AdminClient, AdminError, AdminResult, KeyFiles, Refusal, SidecarStateReport,
};
use super::setup::{self, EncryptionFlag};
use crate::SystemName;
use crate::addresses::{self, GRPC};
use crate::binaries::Programs;
use crate::system::SystemError;

const RELEASE: &str = "--release=";

/// The timeout for a query right after the node became ready.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the release flag and the encryption flags, limited to those that the node's binary accepts. If the release
/// is not part of the encryption rollout, its supported flags are unknown, so all flags are returned.
pub(super) fn flags(
    name: SystemName,
    id: &str,
    release: &str,
    setup: &Setup,
    files: &KeyFiles,
) -> Vec<String> {
    let mut flags = Vec::new();
    if name == SystemName::Reference {
        flags.push(format!("{RELEASE}{}", split_build(release).0));
    }
    let mut setup = *setup;
    if !takes(name, release, EncryptionFlag::Enabled) {
        (setup.enabled, setup.kek) = (false, KekFile::Absent);
    }
    setup.rotate_on_startup &= takes(name, release, EncryptionFlag::RotateOnStartup);
    flags.extend(setup::flags(id, &setup, files));
    flags
}

fn takes(name: SystemName, release: &str, flag: EncryptionFlag) -> bool {
    setup::stage_of(release).is_none_or(|stage| flag.is_taken(name, stage))
}

fn is_changeable(flag: &str) -> bool {
    flag.starts_with(RELEASE) || setup::is_flag(flag)
}

/// Returns the binary of a release.
pub(super) fn program(
    name: SystemName,
    binaries: &Programs,
    release: &str,
) -> Result<PathBuf, SystemError> {
    if name == SystemName::Reference
        && binaries.other.is_none()
        && binaries.named(release).is_none()
    {
        return Ok(crate::own_binary::own_binary().to_owned());
    }
    binaries.of(name.as_str(), release)
}

pub(super) fn changed(
    name: SystemName,
    binaries: &Programs,
    node: &NodeSpec,
    change: &Roll,
) -> Result<NodeSpec, SystemError> {
    let files = key_files(node);
    let mut setup = setup::given(node, &files).map_err(SystemError::Flags)?;
    // Early releases accept the sidecar path but no other encryption flag. If such a node has a sidecar path, enable
    // encryption and the KEK, so that it gets those flags once it is upgraded to a release that accepts them.
    let had_all = takes(name, &node.release, EncryptionFlag::Enabled);
    if !had_all && setup.sidecar != SidecarPath::Off {
        (setup.enabled, setup.kek) = (true, KekFile::Own);
    }
    let mut node = node.clone();
    if let Some(release) = &change.release {
        node.launch.program = program(name, binaries, release)?;
        node.release.clone_from(release);
    }
    check_taken(name, &node, &change.flags)?;
    let setup = setup.changed(&change.flags);
    let args = &mut node.launch.args;
    args.retain(|flag| !is_changeable(flag));
    args.extend(flags(name, &node.id, &node.release, &setup, &files));
    Ok(node)
}

/// Rejects a change that sets a flag which the binary doesn't accept.
fn check_taken(name: SystemName, node: &NodeSpec, change: &FlagChange) -> Result<(), SystemError> {
    let kek = change.kek.is_some_and(|kek| kek != KekFile::Absent);
    let requested = [
        (change.flag == Some(Switch::On), EncryptionFlag::Enabled),
        (kek, EncryptionFlag::KekFile),
        (
            change.rotate_on_startup == Some(Switch::On),
            EncryptionFlag::RotateOnStartup,
        ),
    ];
    let is_unknown = |(requested, flag): &(bool, EncryptionFlag)| {
        *requested && !takes(name, &node.release, *flag)
    };
    match requested.iter().find(|requested| is_unknown(requested)) {
        None => Ok(()),
        Some((_, flag)) => Err(SystemError::FlagUnknown {
            node: node.id.clone(),
            flag: flag.name(),
            release: node.release.clone(),
        }),
    }
}

/// Queries the node to verify that the change has taken effect.
pub(super) async fn check(
    name: SystemName,
    node: &NodeSpec,
    change: &Roll,
) -> Result<String, String> {
    let client = AdminClient::new(addresses::of(node, GRPC).to_string(), QUERY_TIMEOUT);
    let query_error =
        |error: AdminError| format!("failed to query the node's build and flags: {error}");
    let setup = setup::given(node, &key_files(node))?;
    let capability = client.capability().await.map_err(query_error)?;
    let report = NodeReport {
        path: has_path(client.sidecar_state().await).map_err(query_error)?,
        capable: capability.encryption_capable,
        build: capability.build_sha,
    };
    check_report(name, &report, &setup, change)
}

struct NodeReport {
    build: String,
    path: bool,
    capable: bool,
}

/// Determines from the response to `GetSidecarState` whether a node was given a sidecar path. This is the only flag
/// that can be observed in every release, whether or not the node has keys.
fn has_path(state: AdminResult<SidecarStateReport>) -> AdminResult<bool> {
    match state {
        Ok(_) => Ok(true),
        Err(AdminError::Refused { refusal, text }) => match refusal {
            Refusal::SidecarPathNotConfigured => Ok(false),
            Refusal::SidecarMissing | Refusal::SidecarUnreadable => Ok(true),
            _ => Err(AdminError::Refused { refusal, text }),
        },
        Err(error) => Err(error),
    }
}

/// Checks that the status that a node reports matches the requested release and flags. The release can only be checked
/// for the reference store, which includes it in its build name. A node with all encryption flags must report that it
/// is encryption-capable. A node that wrongly reports this despite a missing flag is detected later, by the steps that
/// enable encryption.
fn check_report(
    name: SystemName,
    report: &NodeReport,
    setup: &Setup,
    change: &Roll,
) -> Result<String, String> {
    let NodeReport {
        build,
        path,
        capable,
    } = report;
    let has = if *path { "has a" } else { "has no" };
    let can = if *capable {
        "encryption-capable"
    } else {
        "not encryption-capable"
    };
    let label = if build.is_empty() { "unknown" } else { build };
    let shown = format!("build {label}, {has} sidecar path, {can}");
    let release = change.release.as_deref().map(|name| split_build(name).0);
    let other_release = name == SystemName::Reference
        && release.is_some_and(|release| build.rsplit('-').next() != Some(release));
    let other_path = *path != (setup.sidecar != SidecarPath::Off);
    let full = Setup {
        rotate_on_startup: setup.rotate_on_startup,
        ..Setup::full(setup.release)
    };
    // Releases that cannot enable encryption yet need not report the encryption capability. In later releases, a node
    // with `--encryption-enabled`, a KEK and a sidecar path must report it.
    let missing_capability = *setup == full && setup.release >= Release::R6D && !capable;
    if other_release || other_path || missing_capability {
        Err(format!(
            "the node's status does not match the requested release and flags: {shown}"
        ))
    } else {
        Ok(shown)
    }
}

#[cfg(test)]
mod tests;
