//! Formats transactions, and builds findings about them.

use rustc_hash::FxHashSet;

use super::numbers::NIL;
use super::store::{Id, NONE, SpecialRead, StepKind, Store, TimeUnit};
use crate::Finding;
use crate::history::words;

impl Store {
    pub(crate) fn value_text(&self, value: u32) -> String {
        if value == NIL {
            return "nil".to_owned();
        }
        self.numbers.value(value).to_string()
    }

    pub(crate) fn key_text(&self, key: u32) -> String {
        self.keys[key as usize].to_string()
    }

    pub(crate) fn values(&self, numbers: &[u32]) -> Vec<i64> {
        let value = |&number: &u32| self.numbers.value(number);
        numbers.iter().map(value).collect()
    }

    /// Returns the list that a step read: the elements from other transactions, followed by the transaction's own
    /// appends.
    pub(crate) fn list_read(&self, id: Id, nth: usize) -> Option<Vec<i64>> {
        let steps = self.steps_of(id);
        let step = steps.get(nth)?;
        let key = step.key();
        let (branch, length) = match step.kind() {
            StepKind::Read | StepKind::Repeated => (0, step.argument),
            StepKind::Special => match &self.special_reads[step.argument as usize] {
                SpecialRead::Branch { branch, length, .. } => (*branch, *length),
                SpecialRead::Internal { read, .. } => return Some(self.values(read)),
            },
            StepKind::Write | StepKind::Indeterminate => return None,
        };
        let mut list = self.values(&self.branch(key, branch)[..length as usize]);
        let own = steps[..nth]
            .iter()
            .filter(|step| step.kind() == StepKind::Write && step.key() == key);
        list.extend(own.map(|step| self.numbers.value(step.argument)));
        Some(list)
    }

    /// Formats the result of a read, such as "[1, 2]" or "5".
    fn read_result(&self, id: Id, nth: usize) -> Option<String> {
        if self.are_lists {
            return self.list_read(id, nth).map(|read| words::elements(&read));
        }
        let step = self.steps_of(id).get(nth)?;
        match step.kind() {
            StepKind::Read | StepKind::Repeated => Some(self.value_text(step.argument)),
            StepKind::Special => match &self.special_reads[step.argument as usize] {
                SpecialRead::Internal { read, .. } => {
                    read.first().map(|&value| self.value_text(value))
                }
                SpecialRead::Branch { .. } => None,
            },
            StepKind::Write | StepKind::Indeterminate => None,
        }
    }

    fn describe_step(&self, id: Id, nth: usize) -> String {
        let step = self.steps_of(id)[nth];
        let key = self.key_text(step.key());
        match (step.kind(), self.read_result(id, nth)) {
            (StepKind::Write, _) if self.are_lists => {
                format!("append {} to {key}", self.value_text(step.argument))
            }
            (StepKind::Write, _) => format!("write {} to {key}", self.value_text(step.argument)),
            (_, Some(read)) => format!("read {key} as {read}"),
            (_, None) => format!("read {key}"),
        }
    }

    pub(crate) fn process_name(&self, id: Id) -> String {
        let client = self.processes[self.process[id as usize] as usize];
        let name = self.clients.get(&client);
        name.cloned().unwrap_or_else(|| client.to_string())
    }

    /// Formats the client of a transaction, such as "by process 1 on n2".
    pub(super) fn by_client(&self, id: Id) -> String {
        let mut description = format!("by process {}", self.process_name(id));
        let node = self.node[id as usize];
        if node != u16::MAX {
            description += &format!(" on {}", words::node(node));
        }
        description
    }

    /// Formats a transaction, such as "transaction (append 3 to 5) by process 1 on n2".
    pub(crate) fn describe(&self, id: Id) -> String {
        let steps = 0..self.steps_of(id).len();
        let transaction = words::transaction(steps.map(|nth| self.describe_step(id, nth)));
        format!("{transaction} {}", self.by_client(id))
    }

    /// Like [`Self::describe`], but only counts the steps on other keys than these.
    pub(crate) fn describe_on(&self, id: Id, keys: &[u32]) -> String {
        let steps = self.steps_of(id);
        let mut shown: Vec<String> = (0..steps.len())
            .filter(|&nth| keys.contains(&steps[nth].key()))
            .map(|nth| self.describe_step(id, nth))
            .collect();
        if shown.len() < steps.len() {
            shown.push(words::counted(steps.len() - shown.len(), "unrelated step"));
        }
        format!(
            "{} {}",
            words::transaction(shown.into_iter()),
            self.by_client(id)
        )
    }

    /// Explains two transactions that read the same version of a key, and then both wrote to it.
    pub(crate) fn describe_lost_update(&self, key: u32, ids: [Id; 2]) -> String {
        let [a, b] = ids.map(|id| {
            let mut steps = self.steps_of(id).iter();
            let write = steps.rfind(|step| step.kind() == StepKind::Write && step.key() == key);
            self.value_text(write.map_or(NIL, |step| step.argument))
        });
        let writes = if self.are_lists { "appends" } else { "writes" };
        let [first, second] = ids.map(|id| self.describe_on(id, &[key]));
        format!(
            "the {writes} of {a} and {b} both followed a read of the same version, so one of them missed the other: \
             {first} and {second}"
        )
    }

    /// Formats a read, such as "the read of key 5 as [1, 2] by process 3 on n2 (started at 1.2 s)".
    pub(crate) fn describe_first_read(&self, id: Id, key: u32) -> String {
        if id == NONE {
            return format!("a read of key {}", self.key_text(key));
        }
        let read = (0..self.steps_of(id).len())
            .filter(|&nth| self.steps_of(id)[nth].key() == key)
            .find_map(|nth| self.read_result(id, nth));
        format!(
            "the read of key {} as {} {} ({} at {})",
            self.key_text(key),
            read.unwrap_or_else(|| "an unknown value".to_owned()),
            self.by_client(id),
            if self.completions_only {
                "completed"
            } else {
                "started"
            },
            self.start_time(id),
        )
    }

    pub(crate) fn start_time(&self, id: Id) -> String {
        self.time_text(self.times[id as usize][0], self.invoke[id as usize])
    }

    pub(crate) fn completion_time(&self, id: Id) -> String {
        let position = match self.complete[id as usize] {
            NONE => self.invoke[id as usize],
            position => position,
        };
        self.time_text(self.times[id as usize][1], position)
    }

    fn time_text(&self, timestamp: u64, position: u32) -> String {
        match self.time_unit {
            TimeUnit::Nanoseconds => words::time(timestamp).to_string(),
            TimeUnit::Steps => format!("time {timestamp}"),
            TimeUnit::Lines => format!("line {timestamp}"),
            TimeUnit::Entries => format!("event {position}"),
        }
    }

    /// Formats the interval of a transaction, such as "1.2 s to 1.3 s".
    pub(crate) fn describe_time(&self, id: Id) -> String {
        if self.completions_only {
            return format!("completed at {}", self.completion_time(id));
        }
        if self.complete[id as usize] == NONE {
            return format!("started at {}, no response", self.start_time(id));
        }
        format!("{} to {}", self.start_time(id), self.completion_time(id))
    }

    pub(crate) fn finding(
        &self,
        anomaly: &str,
        key: Option<u32>,
        ids: &[Id],
        explanation: String,
    ) -> Finding {
        let ids = ids.iter().filter(|&&id| id != NONE);
        let mut ops: Vec<u64> = ids.map(|&id| u64::from(self.invoke[id as usize])).collect();
        ops.sort_unstable();
        ops.dedup();
        Finding {
            anomaly: anomaly.to_owned(),
            key: key.map(|key| self.keys[key as usize] as u64),
            ops,
            explanation: self.names.restored(explanation),
        }
    }
}

/// Collects findings. Keeps only the first finding per anomaly and key.
#[derive(Default)]
pub(crate) struct Findings {
    pub all: Vec<Finding>,
    reported: FxHashSet<(&'static str, u32)>,
}

impl Findings {
    pub fn add(
        &mut self,
        store: &Store,
        anomaly: &'static str,
        key: u32,
        ids: &[Id],
        explanation: impl FnOnce() -> String,
    ) {
        if self.reported.insert((anomaly, key)) {
            let explanation = format!("key {}: {}", store.key_text(key), explanation());
            self.all
                .push(store.finding(anomaly, Some(key), ids, explanation));
        }
    }
}
