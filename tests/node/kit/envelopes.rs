//! Checks which entries of a stopped node's log are encrypted, with which keys, and by which writers.

use super::{Lab, disk, keys};

/// Asserts that exactly the entries above the cutover are encrypted, each by a registered writer and with the Raft
/// key that was active when it was proposed.
///
/// Returns the number of entries above the cutover, which is 0 if snapshots have compacted all of them.
pub fn assert_entries(lab: &Lab, node: usize, cutover: u64) -> usize {
    let sidecar = lab.keys_of(node);
    let deks = lab.deks(node);
    let writers = disk::writers(&lab.data_dir(node));
    let (mut above, mut active, mut retired) = (0, None, Vec::new());
    for (index, payload) in disk::payloads(&lab.data_dir(node)) {
        let opened = disk::open_entry(&payload, &deks);
        if index <= cutover {
            assert_eq!(
                opened, None,
                "entry {index} is encrypted, but not above cutover {cutover}"
            );
            continue;
        }
        let Some(content) = opened else {
            panic!("cannot decrypt entry {index} above cutover {cutover}: {payload:x?}");
        };
        let used = keys::envelope_key(&payload).expect("a key id");
        assert_eq!(sidecar.keys[&used].purpose, "raft");
        let expected = *active.get_or_insert(used);
        assert_eq!(
            used, expected,
            "entry {index} is encrypted with an inactive key"
        );
        let (writer, epoch, count) = keys::nonce_parts(&payload);
        let row = writers.get(&(used, writer));
        let known = row.is_some_and(|row| row.first_seen <= epoch && epoch <= row.last_seen);
        assert!(
            known && count > 0,
            "{index}: epoch {epoch} of {writer:#x}, {row:?}"
        );
        if let Some(next) = disk::raft_rotation(&content)
            && !retired.contains(&next)
            && next != used
        {
            retired.push(used);
            active = Some(next);
        }
        above += 1;
    }
    above
}
