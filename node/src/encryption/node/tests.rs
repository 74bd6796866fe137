//! Tests the choice of the key that a process encrypts with.

use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::encryption::kek::Kek;
use crate::encryption::state::KnownKey;

#[test]
fn uses_the_newest_registered_key_until_it_is_registered_for_the_active_one() {
    // A joining node can register for the active key before a snapshot shows its rows for the older ones.
    for order in [[7, 3], [3, 7]] {
        let dir = tempfile::tempdir().unwrap();
        let (kek, sidecar) = (dir.path().join("kek"), dir.path().join("keys.json"));
        std::fs::write(&kek, [1; 32]).unwrap();
        std::fs::set_permissions(&kek, std::fs::Permissions::from_mode(0o600)).unwrap();
        let args = [
            "--raftId=n1".to_owned(),
            "--encryption-enabled".to_owned(),
            format!("--kekFile={}", kek.display()),
            format!("--encryptionSidecarPath={}", sidecar.display()),
        ];
        let encryption =
            Encryption::new(&Flags::parse_go(args.into_iter().map(OsString::from)).unwrap())
                .unwrap();
        let kek = Kek::load(&kek).unwrap();
        let mut state = State::default();
        let mut rotate = |id| {
            state.keys.push(KnownKey {
                id,
                purpose: Purpose::Storage,
                wrapped: kek.wrap(&Dek::new([2; 32])).unwrap().into(),
            });
            state.active.storage = id;
            state.raft_applied_index += 1;
            encryption.adopt(&state).unwrap();
        };
        rotate(7);
        rotate(3);
        for id in order {
            encryption.mark_registered(id);
        }
        rotate(5);
        assert_eq!(encryption.storage_key(), Some(3), "{order:?}");
        encryption.mark_registered(5);
        assert_eq!(encryption.storage_key(), Some(5));
    }
}
