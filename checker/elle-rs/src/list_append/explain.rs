//! Explains the dependency edges between list-append transactions.

use super::lists::Lists;
use crate::graph::{Hop, Kinds};
use crate::history::words;
use crate::txn::store::{NONE, Store};
use crate::txn::{Evidence, Explain};

pub(super) struct Explanation<'a> {
    pub store: &'a Store,
    pub lists: &'a Lists,
}

impl Explain for Explanation<'_> {
    fn store(&self) -> &Store {
        self.store
    }

    fn evidence(&self, hop: &Hop) -> Option<Evidence> {
        let justify = match hop.kind {
            Kinds::WW => Self::appended_after,
            Kinds::WR => Self::read_from,
            Kinds::RW => Self::missed,
            _ => return None,
        };
        let steps = self.store.steps_of(hop.from).iter();
        steps
            .into_iter()
            .find_map(|step| justify(self, step.key(), hop))
    }
}

impl Explanation<'_> {
    fn appended_after(&self, key: u32, hop: &Hop) -> Option<Evidence> {
        let (store, lists) = (self.store, self.lists);
        for append in lists.appends_of(key, hop.from) {
            if append.position == NONE {
                continue;
            }
            let value = store.numbers.value(append.value);
            let name = store.key_text(key);
            match lists.writer_from(key, append.position + 1) {
                Some((position, writer)) if writer == hop.to => {
                    let next = store.numbers.value(lists.order(key)[position as usize]);
                    return Some(Evidence {
                        key,
                        value: Some(value),
                        next: Some(next),
                        rule: "list",
                        why: format!(
                            "{{a}} appended {value} to key {name}, and {{b}} appended {next} directly after it"
                        ),
                    });
                }
                Some(_) => {}
                None => {
                    let mut unread = lists
                        .appends_of(key, hop.to)
                        .iter()
                        .filter(|append| append.position == NONE);
                    if let Some(unread) = unread.next() {
                        let next = store.numbers.value(unread.value);
                        return Some(Evidence {
                            key,
                            value: Some(value),
                            next: Some(next),
                            rule: "unread",
                            why: format!(
                                "{{a}} appended {value} to key {name}, which is the last element that any read \
                                 returned, and {{b}} appended {next}, which no read returned"
                            ),
                        });
                    }
                }
            }
        }
        None
    }

    fn read_from(&self, key: u32, hop: &Hop) -> Option<Evidence> {
        let (store, lists) = (self.store, self.lists);
        let mut lasts = lists
            .reads_of(store, key, hop.to)
            .filter_map(|length| length.checked_sub(1));
        let last = lasts.find(|&last| lists.writers(key)[last as usize] == hop.from)?;
        let value = store.numbers.value(lists.order(key)[last as usize]);
        Some(Evidence {
            key,
            value: Some(value),
            next: None,
            rule: "read",
            why: format!(
                "{{b}} read {value}, which {{a}} appended to key {}",
                store.key_text(key)
            ),
        })
    }

    fn missed(&self, key: u32, hop: &Hop) -> Option<Evidence> {
        let (store, lists) = (self.store, self.lists);
        let missed = |length: u32| match lists.writer_from(key, length) {
            Some((position, writer)) if writer == hop.to => {
                Some((length, lists.order(key)[position as usize], "list"))
            }
            Some(_) => None,
            None => {
                let unread = lists
                    .appends_of(key, hop.to)
                    .iter()
                    .find(|append| append.position == NONE)?;
                Some((length, unread.value, "unread"))
            }
        };
        let (length, next, rule) = lists.reads_of(store, key, hop.from).find_map(missed)?;
        let next = store.numbers.value(next);
        let read = store.values(&lists.order(key)[..length as usize]);
        Some(Evidence {
            key,
            value: read.last().copied(),
            next: Some(next),
            rule,
            why: format!(
                "{{a}} read key {} as {}, which does not include {{b}}'s append of {next}",
                store.key_text(key),
                words::elements(&read)
            ),
        })
    }
}
