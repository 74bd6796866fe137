//! The `bank` workload: scripts transfer money between accounts, and the total must stay constant.

use std::ops::Range;

use elle_rs::history::Key;
use keyquake_invariants::ObjectModel;
use rand_chacha::ChaCha8Rng;

use super::{KEY_SLOTS, below};
use crate::client::Protocol;
use crate::object::ObjectAction;
use crate::operation::Operation;
use crate::workload::{Generator, KnownValues, Workload};

pub static BANK: Workload = Workload {
    name: "bank",
    protocol: Protocol::Resp,
    rate: 60.0,
    clients: 6,
    keys: 5,
    own_options: &[],
    missing_operation: |_, store| (!store.multi_key).then_some(("script", "")),
    generator: |options, _, first_key, rng| {
        let accounts = first_key..first_key + u64::from(options.keys);
        Box::new(Bank { rng, accounts })
    },
    read: |options, key, _| {
        let (offset, count) = (key % super::KEYS_PER_WORKLOAD, u64::from(options.keys));
        let mut first = key - offset;
        // The final reads use a key beyond the accounts to test whether a node serves. It selects a second bank that
        // is never written, and that has the same total and Raft groups.
        if offset >= count {
            first += count.next_multiple_of(KEY_SLOTS);
        }
        balances(first..first + count)
    },
    model: Some(ObjectModel::Bank),
};

fn balances(accounts: Range<Key>) -> Operation {
    let accounts = accounts.map(|account| (account, None)).collect();
    ObjectAction::Balances { accounts }.into()
}

struct Bank {
    rng: ChaCha8Rng,
    accounts: Range<Key>,
}

impl Generator for Bank {
    fn next(&mut self, _: &KnownValues) -> Option<Operation> {
        let count = self.accounts.end - self.accounts.start;
        let from = below(&mut self.rng, count);
        let further = 1 + below(&mut self.rng, count.max(2) - 1);
        let amount = 1 + below(&mut self.rng, 5) as i64;
        if below(&mut self.rng, 2) == 0 || count == 1 {
            return Some(balances(self.accounts.clone()));
        }
        let transfer = ObjectAction::Transfer {
            from: self.accounts.start + from,
            to: self.accounts.start + (from + further) % count,
            amount,
        };
        Some(transfer.into())
    }

    fn keys(&self) -> Range<Key> {
        self.accounts.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::WorkloadOptions;

    #[test]
    fn key_beyond_the_accounts_reads_an_unused_bank() {
        let read = |key| (BANK.read)(&WorkloadOptions::of(&BANK), key, 0);
        assert_eq!((read(4), read(5)), (balances(0..5), balances(8..13)));
    }
}
