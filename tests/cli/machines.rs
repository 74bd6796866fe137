//! The cluster and the checker agree on how a lost exit status is recorded.

use keyquake_cluster::Ending;
use keyquake_judge::LOST_STATUS;

#[test]
fn a_lost_exit_status_is_recorded_as_the_judge_expects_it() {
    assert_eq!(Ending::Unknown.to_string(), LOST_STATUS);
}
