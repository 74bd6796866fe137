//! Models the effect of tampering on a node's files.

use crate::step::Tamper;
use crate::world::{Epoch, Files, World};

/// Applies a start step's modifications to a node's files, and saves the previous files so that they can be restored.
pub(crate) fn tamper(world: &mut World, node: u16, tampers: &[Tamper]) {
    let raft_phase = world.raft_phase();
    let Some(disk) = world.disk_mut(node) else {
        return;
    };
    if !tampers.is_empty() && tampers.first() != Some(&Tamper::Undone) {
        disk.before = Some(disk.files.clone());
    }
    for what in tampers {
        let files = &mut disk.files;
        match what {
            Tamper::SidecarRemoved => files.sidecar = None,
            Tamper::SidecarOlder => {
                if let Some(saved) = &disk.saved {
                    files.sidecar = saved.sidecar.clone();
                }
            }
            Tamper::SidecarCorrupt => {
                if let Some(sidecar) = &mut files.sidecar {
                    sidecar.corrupt = true;
                }
            }
            Tamper::SidecarEpochLast | Tamper::SidecarEpochNear => {
                if let Some(sidecar) = &mut files.sidecar {
                    sidecar.epoch = match what {
                        Tamper::SidecarEpochLast => Epoch::Last,
                        _ => Epoch::Near,
                    };
                }
            }
            Tamper::SidecarCutover => {
                if let Some(sidecar) = &mut files.sidecar {
                    sidecar.cutover_off = raft_phase;
                }
            }
            Tamper::DataOlder => {
                if let Some(saved) = &disk.saved {
                    *files = saved.clone();
                }
            }
            // The model can't predict what a node does with another node's disk, or with an empty disk under a
            // previously used ID.
            Tamper::DataCloned | Tamper::DataWiped => {
                *files = Files {
                    unknown: true,
                    ..Files::default()
                };
            }
            Tamper::Undone => {
                // There is nothing to restore if the node has run since the tampering, because it has newer files.
                *files = disk.before.clone().unwrap_or(Files {
                    unknown: true,
                    ..Files::default()
                });
            }
        }
    }
}
