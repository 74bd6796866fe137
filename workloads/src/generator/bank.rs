//! The `bank` workload: scripts transfer money between accounts, and the total must stay constant.

use std::ops::Range;

use elle_rs::history::Key;
use rand_chacha::ChaCha8Rng;

use super::below;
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
        let first = key - key % super::KEYS_PER_WORKLOAD;
        balances(first..first + u64::from(options.keys))
    },
    model: Some("bank"),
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
