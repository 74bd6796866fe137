//! AVAIL: the store stays as fast as it was, whatever was done to it and whichever node leads.
//!
//! Compared is how long the answers take in the calms of a run: at its end and its beginning, behind and before each
//! fault or step, and under one leader and the others. A busy machine slows a store down for moments, and a store that
//! has become slower is slow in each of them: what counts is the best moment of the slow time.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::history::{Kind, Op, Phase, words};
use keyquake_invariants::Anomaly;
use keyquake_record::{Leadership, StarvedTime};
use rustc_hash::FxHashMap;

use crate::calm::Calm;
use crate::finding::{Finding, Location};

const WINDOW_NS: u64 = 500_000_000;
/// Operations that a fault held up are answered first, and new connections are slow.
const SETTLED_NS: u64 = 1_000_000_000;
/// Fewer answers in a window say nothing: it is taken together with the next.
const ANSWERS_MIN: u64 = 10;
/// The fewest windows that are compared with others, and the most at each end of a run.
const COMPARED: (usize, usize) = (4, 10);
/// A wait is slow if it is this many times that of the beginning, and also this much longer: below that, a busy
/// machine makes as much of a difference.
const TIMES: u64 = 3;
const LONGER_NS: u64 = 50_000_000;
/// A smaller increase is suspicious if the median is this many times as long, and this much longer. Other users of the
/// disk can cause that too, so the run is inconclusive.
const SUSPICIOUS: (u64, u64) = (10, 5_000_000);

/// The answers to clients in a window.
#[derive(Clone, Copy, Default)]
struct Answers {
    waited_ns: u64,
    successes: u64,
    all: u64,
    windows: u64,
}

impl Answers {
    fn add(&mut self, other: Answers) {
        self.waited_ns += other.waited_ns;
        self.successes += other.successes;
        self.all += other.all;
        self.windows += other.windows;
    }

    fn wait_ns(&self) -> u64 {
        self.waited_ns / self.successes.max(1)
    }

    fn per_second(&self) -> u64 {
        self.successes * 1_000_000_000 / (WINDOW_NS * self.windows.max(1))
    }
}

/// The answers of the cluster, or of a node, by window.
type Windows = BTreeMap<u64, Answers>;

/// Collects the answers of a run, operation by operation.
#[derive(Default)]
pub(crate) struct Pace {
    /// Times in which the machine was busy, so that answers took longer.
    busy: Vec<StarvedTime>,
    is_over: bool,
    /// By process, when its operation was invoked.
    open: FxHashMap<u32, u64>,
    all: Windows,
    nodes: BTreeMap<u16, Windows>,
}

/// A store, or one of its nodes, that has become slower.
pub(crate) struct Slowdown {
    node: Option<u16>,
    /// When the slow moments began.
    since_ns: u64,
    when: Compared,
    before: Speed,
    after: Speed,
    /// Whether the increase is too large to be explained by the host.
    pub is_certain: bool,
}

/// The times that are compared.
#[derive(Clone, Copy)]
enum Compared {
    Ends,
    /// Behind a fault or step, and before it.
    Change,
    /// While this node led, and while others did.
    Leader(u16),
}

#[derive(Clone, Copy)]
struct Speed {
    wait_ns: u64,
    per_second: u64,
}

impl Pace {
    /// Answers in these times are not compared.
    pub fn without(busy: &[StarvedTime]) -> Pace {
        Pace {
            busy: busy.to_vec(),
            ..Pace::default()
        }
    }

    /// Final reads come as fast as they can be answered, and are not compared.
    pub fn phase(&mut self, phase: Phase) {
        self.is_over |= phase != Phase::Main;
    }

    /// Takes the next operation; `calm` is the last that has begun.
    pub fn operation(&mut self, op: &Op, calm: Option<&Calm>) {
        if self.is_over {
            return;
        }
        if op.kind == Kind::Invoke {
            self.open.insert(op.process, op.time_ns);
            return;
        }
        let Some(invoked_ns) = self.open.remove(&op.process) else {
            return;
        };
        let is_calm = |calm: &Calm| {
            invoked_ns >= calm.since_ns + SETTLED_NS
                && calm.until_ns.is_none_or(|until| op.time_ns <= until)
        };
        let next = self.busy.partition_point(|time| time.until_ns < invoked_ns);
        let is_busy = |time: &StarvedTime| time.from_ns <= op.time_ns;
        if !calm.is_some_and(is_calm) || self.busy.get(next).is_some_and(is_busy) {
            return;
        }
        let window = op.time_ns / WINDOW_NS;
        let answer = Answers {
            // A node that does not answer is no slow one.
            waited_ns: if op.kind == Kind::Ok {
                op.time_ns - invoked_ns
            } else {
                0
            },
            successes: u64::from(op.kind == Kind::Ok),
            all: 1,
            windows: 0,
        };
        let of_node = op.node.map(|node| self.nodes.entry(node).or_default());
        for windows in [Some(&mut self.all), of_node].into_iter().flatten() {
            let answers = windows.entry(window).or_insert(Answers {
                windows: 1,
                ..Answers::default()
            });
            answers.add(answer);
        }
    }

    /// Whether the store has become slower, or else one of its nodes. `changes` are the times at which faults and steps
    /// were over.
    pub fn slowdown(&self, changes: &[u64], leaders: &[Leadership]) -> Option<Slowdown> {
        let all = enough(&self.all);
        let ends_of_all = ends(&all).map(|(first, last)| (Compared::Ends, first, last));
        let changes = changes.iter().map(|change_ns| {
            let (before, behind) = all.split_at(all.partition_point(|(at, _)| at < change_ns));
            let last = |windows: &[(u64, Answers)]| {
                windows[windows.len().saturating_sub(COMPARED.1)..].to_vec()
            };
            // A slow time lasts to the end of the run; the middle of a long one is left out.
            let mut after = behind[..behind.len().min(COMPARED.1)].to_vec();
            after.extend(last(&behind[after.len()..]));
            (Compared::Change, last(before), after)
        });
        let nodes: BTreeSet<u16> = leaders.iter().map(|leader| leader.node).collect();
        let by_leader = nodes.into_iter().map(|node| {
            let led = |at: u64| {
                let next = leaders.partition_point(|leader| leader.since_ns <= at);
                next.checked_sub(1).map(|last| leaders[last].node)
            };
            let (under_it, others) = all.iter().partition(|(at, _)| led(*at) == Some(node));
            (Compared::Leader(node), others, under_it)
        });
        let compared = ends_of_all.into_iter().chain(changes).chain(by_leader);
        let of_cluster = compared.filter_map(|(when, before, after)| {
            let is_enough = before.len().min(after.len()) >= COMPARED.0;
            slower((None, when), median(&before), &after).filter(|_| is_enough)
        });
        let nodes = self.nodes.iter();
        let nodes: Vec<_> = nodes
            .filter_map(|(node, windows)| Some((*node, ends(&enough(windows))?)))
            .collect();
        // Followers are slower than the leader, and which node leads may have changed.
        let firsts = nodes.iter().map(|(_, (first, _))| median(first));
        let before = firsts.max_by_key(|speed| speed.wait_ns);
        let of_nodes = nodes
            .iter()
            .filter_map(|(node, (_, last))| slower((Some(*node), Compared::Ends), before?, last));
        of_cluster
            .chain(of_nodes)
            .min_by_key(|slowdown| !slowdown.is_certain)
    }
}

/// Windows with the time at which each began.
type Timed = Vec<(u64, Answers)>;

/// The windows with enough answers to be compared.
fn enough(windows: &Windows) -> Timed {
    let (mut enough, mut since_ns, mut open) = (Timed::new(), 0, Answers::default());
    for (at, one) in windows {
        if open.all == 0 {
            since_ns = at * WINDOW_NS;
        }
        open.add(*one);
        if open.all >= ANSWERS_MIN {
            enough.push((since_ns, std::mem::take(&mut open)));
        }
    }
    enough
}

/// The windows at the beginning and at the end that are compared; `None` if there are too few.
fn ends(enough: &Timed) -> Option<(Timed, Timed)> {
    let (min, max) = COMPARED;
    let compared = (enough.len() / 3).min(max);
    (compared >= min).then(|| {
        let last = enough[enough.len() - compared..].to_vec();
        (enough[..compared].to_vec(), last)
    })
}

fn median(windows: &[(u64, Answers)]) -> Speed {
    let middle = |mut values: Vec<u64>| {
        values.sort_unstable();
        values.get(values.len() / 2).copied().unwrap_or_default()
    };
    Speed {
        wait_ns: middle(windows.iter().map(|(_, one)| one.wait_ns()).collect()),
        per_second: middle(windows.iter().map(|(_, one)| one.per_second()).collect()),
    }
}

fn slower(
    (node, when): (Option<u16>, Compared),
    before: Speed,
    last: &[(u64, Answers)],
) -> Option<Slowdown> {
    let after = median(last);
    // Under more load any store is slower.
    if after.per_second > before.per_second * 5 / 4 {
        return None;
    }
    let best_ns = last.iter().map(|(_, one)| one.wait_ns()).min()?;
    let longer_ns = best_ns.saturating_sub(before.wait_ns);
    let is_certain = longer_ns >= LONGER_NS;
    let is_suspicious = after.wait_ns >= before.wait_ns * SUSPICIOUS.0 && longer_ns >= SUSPICIOUS.1;
    let is_slow = best_ns >= before.wait_ns * TIMES && (is_certain || is_suspicious);
    is_slow.then(|| Slowdown {
        is_certain,
        node,
        when,
        since_ns: last.first().map_or(0, |(at, _)| *at),
        before,
        after,
    })
}

impl Slowdown {
    pub fn finding(&self) -> Finding {
        let what = self
            .node
            .map_or("the store".to_owned(), |node| words::node(node).to_string());
        let ms = |speed: Speed| speed.wait_ns / 1_000_000;
        let since = words::time(self.since_ns);
        let (when, other) = match self.when {
            Compared::Ends => (format!("from {since} on"), "at the beginning"),
            Compared::Change => (
                format!("from {since} on, behind a fault or step,"),
                "before it",
            ),
            Compared::Leader(node) => {
                let while_it_led = format!("from {since} on, while {} led,", words::node(node));
                (while_it_led, "under other leaders")
            }
        };
        let explanation = format!(
            "{what} has become slower: {when} clients waited {} ms for each success, and {} ms {other}; {} \
             operations succeeded per second, and {} then. No fault was active at these times",
            ms(self.after),
            ms(self.before),
            self.after.per_second,
            self.before.per_second,
        );
        Finding {
            anomaly: Anomaly::Slower.into(),
            location: self.node.map(Location::of_node).unwrap_or_default(),
            explanation,
            time_ns: Some(self.since_ns),
            ..Finding::default()
        }
    }
}
