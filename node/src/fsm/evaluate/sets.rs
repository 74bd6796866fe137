//! Sets, whose members have no values.

use super::StepResult;
use super::collection::Collection;
use super::replies::{array, bulk, count};
use crate::fsm::View;
use crate::wire::{self, Kind};

pub(super) fn sadd(view: &mut View<'_>, add: &wire::SAdd) -> StepResult {
    let mut set = Collection::open(view, &add.key, Kind::Set)?;
    let mut new = 0;
    for member in &add.members {
        new += u64::from(set.insert(view, member, Vec::new())?);
    }
    Ok(count(new))
}

pub(super) fn smembers(view: &View<'_>, key: &[u8]) -> StepResult {
    let set = Collection::open(view, key, Kind::Set)?;
    let members = set.all(view)?.into_iter();
    Ok(array(members.map(|(member, _)| bulk(member)).collect()))
}
