//! The flags that a node can change during its life: its release, and those of encryption.
//! Everything else about a node stays what [`super::launch`] made it.

use std::path::PathBuf;
use std::time::Duration;

use keyquake_cluster::NodeSpec;
use keyquake_operator::{FlagChange, KekFile, Release, Roll, Setup, SidecarPath, Switch};

use super::encryption::files::key_files;
use super::encryption::{
    AdminClient, AdminError, AdminResult, KeyFiles, Refusal, SidecarStateReport,
};
use super::setup::{self, EncryptionFlag};
use crate::SystemName;
use crate::addresses::{self, GRPC};
use crate::programs::Programs;
use crate::system::SystemError;

const RELEASE: &str = "--release=";

/// How long a node may take to answer right after it became ready.
const ASK_TIMEOUT: Duration = Duration::from_secs(5);

/// The flags of encryption and release that a node's program takes. A release that names no stage
/// is an unknown program: it gets all.
pub(super) fn flags(
    name: SystemName,
    id: &str,
    release: &str,
    setup: &Setup,
    files: &KeyFiles,
) -> Vec<String> {
    let mut flags = Vec::new();
    if name == SystemName::Reference {
        flags.push(format!("{RELEASE}{release}"));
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
    programs: &Programs,
    release: &str,
) -> Result<PathBuf, SystemError> {
    if name == SystemName::Reference && programs.other.is_none() {
        return std::env::current_exe().map_err(|source| SystemError::Io {
            what: "find the suite's own executable, which holds the reference store".to_owned(),
            source,
        });
    }
    programs.of(name.as_str(), release)
}

pub(super) fn changed(
    name: SystemName,
    programs: &Programs,
    node: &NodeSpec,
    change: &Roll,
) -> Result<NodeSpec, SystemError> {
    let files = key_files(node);
    let mut setup = setup::given(node, &files).map_err(SystemError::Flags)?;
    // Every release takes the path. A node that has it alone, because its release takes no other flag,
    // gets the others with the first release that takes them.
    let had_all = takes(name, &node.release, EncryptionFlag::Enabled);
    if !had_all && setup.sidecar != SidecarPath::Off {
        (setup.enabled, setup.kek) = (true, KekFile::Own);
    }
    let mut node = node.clone();
    if let Some(release) = &change.release {
        node.launch.program = program(name, programs, release)?;
        node.release.clone_from(release);
    }
    check_taken(name, &node, &change.flags)?;
    let setup = setup.changed(&change.flags);
    let args = &mut node.launch.args;
    args.retain(|flag| !is_changeable(flag));
    args.extend(flags(name, &node.id, &node.release, &setup, &files));
    Ok(node)
}

/// Refuses a flag of the change that the program doesn't take.
fn check_taken(name: SystemName, node: &NodeSpec, change: &FlagChange) -> Result<(), SystemError> {
    let kek = change.kek.is_some_and(|kek| kek != KekFile::Absent);
    let asked = [
        (change.flag == Some(Switch::On), EncryptionFlag::Enabled),
        (kek, EncryptionFlag::KekFile),
        (
            change.rotate_on_startup == Some(Switch::On),
            EncryptionFlag::RotateOnStartup,
        ),
    ];
    let is_unknown =
        |(asked, flag): &(bool, EncryptionFlag)| *asked && !takes(name, &node.release, *flag);
    match asked.iter().find(|asked| is_unknown(asked)) {
        None => Ok(()),
        Some((_, flag)) => Err(SystemError::FlagUnknown {
            node: node.id.clone(),
            flag: flag.name(),
            release: node.release.clone(),
        }),
    }
}

/// Asks the node whether the change is in force.
pub(super) async fn check(
    name: SystemName,
    node: &NodeSpec,
    change: &Roll,
) -> Result<String, String> {
    let client = AdminClient::new(addresses::of(node, GRPC).to_string(), ASK_TIMEOUT);
    let no_answer = |error: AdminError| format!("it does not say what it is: {error}");
    let setup = setup::given(node, &key_files(node))?;
    let capability = client.capability().await.map_err(no_answer)?;
    let report = NodeReport {
        path: has_path(client.sidecar_state().await).map_err(no_answer)?,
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

/// Whether a node was given a sidecar path, by its answer about its keys: the one flag that
/// every release tells about, with keys and without.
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

/// Whether a node's report fits the change. The reference store names its release in its build.
/// Only a missing capability counts: a node that claims one without all flags is found by the
/// cutovers.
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
    let has = if *path { "a" } else { "no" };
    let can = if *capable { "capable" } else { "not capable" };
    let shown = format!("build {build}, {has} sidecar path, {can}");
    let release = change.release.as_deref();
    let other_release = name == SystemName::Reference
        && release.is_some_and(|release| build.rsplit('-').next() != Some(release));
    let other_path = *path != (setup.sidecar != SidecarPath::Off);
    let full = Setup {
        rotate_on_startup: setup.rotate_on_startup,
        ..Setup::full(setup.release)
    };
    // Releases before the cutovers need not be capable; from then on a node with all three flags is.
    let lacks = *setup == full && setup.release >= Release::R6D && !capable;
    if other_release || other_path || lacks {
        Err(format!("it says it is {shown}"))
    } else {
        Ok(shown)
    }
}

#[cfg(test)]
mod tests;
