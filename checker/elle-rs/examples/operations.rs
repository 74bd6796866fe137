//! Generates seeded histories of concurrent clients and checks them, to measure time and memory usage:
//!
//! ```text
//! operations --operations 1000000 --clients 64 --keys 8 --pending 0.2 --seed 1 > FILE
//! operations check register FILE
//! ```
//!
//! `--model` is one of `register` (reads and writes), `cas-register` (also compare-and-set), `set` (adds and full
//! reads), `counter`, `mutex`, `fifo-queue` and `priority-queue`. `--reads` is the fraction of operations that read
//! or dequeue. Each value is written once. Pending operations complete as `info`, and half of them take effect. The
//! output is Jepsen EDN.

use std::collections::{BTreeSet, VecDeque};
use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::Instant;

use elle_rs::history::stream::Reader;
use elle_rs::linear::{Method, ModelName, Options, Outcome};

#[path = "common/mod.rs"]
mod common;
use common::{SplitMix64, peak_mb};

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = arguments.iter().map(String::as_str).collect();
    if let ["check", model, file] = args[..] {
        return check(model.parse().expect("a model"), Path::new(file));
    }
    let mut params = Parameters::default();
    for pair in args.chunks(2) {
        let &[name, value] = pair else {
            panic!("missing value for {}", pair[0]);
        };
        match name {
            "--operations" => params.operations = value.parse().expect("a number"),
            "--clients" => params.clients = value.parse().expect("a number"),
            "--keys" => params.keys = value.parse().expect("a number"),
            "--pending" => params.pending = value.parse().expect("a fraction"),
            "--reads" => params.reads = value.parse().expect("a fraction"),
            "--seed" => params.seed = value.parse().expect("a number"),
            "--model" => params.model = value.parse().expect("a model"),
            _ => panic!("unknown option {name}"),
        }
    }
    write(
        &params,
        &mut BufWriter::with_capacity(1 << 20, std::io::stdout().lock()),
    )
    .expect("failed to write");
}

fn check(model: ModelName, file: &Path) {
    let started = Instant::now();
    let reader = Reader::open(file, None).expect("a history");
    let report =
        elle_rs::linear::check(reader, &Options::new(model)).expect("a history of this model");
    let count = |is: fn(&Outcome) -> bool| {
        let parts = report.parts.iter();
        parts.filter(|part| is(&part.outcome)).count()
    };
    let searched = report
        .parts
        .iter()
        .filter(|part| part.method == Method::Search);
    println!(
        "{} operations, {} parts ({} searched): {} valid, {} violated, {} undecided; {:.3} s, peak {} MB",
        report.read,
        report.parts.len(),
        searched.count(),
        count(|outcome| matches!(outcome, Outcome::Valid { .. })),
        count(|outcome| matches!(outcome, Outcome::Violated { .. })),
        count(|outcome| matches!(outcome, Outcome::Undecided { .. })),
        started.elapsed().as_secs_f64(),
        peak_mb(),
    );
}

/// The parameters of the generated history.
struct Parameters {
    model: ModelName,
    operations: u64,
    clients: u64,
    keys: u64,
    /// The fraction of operations that are indeterminate.
    pending: f64,
    /// The fraction of operations that are reads, for models with a configurable mix of operations.
    reads: f64,
    seed: u64,
}

impl Default for Parameters {
    fn default() -> Self {
        Parameters {
            model: ModelName::Register,
            operations: 1_000_000,
            clients: 64,
            keys: 8,
            pending: 0.2,
            reads: 0.5,
            seed: 1,
        }
    }
}

/// An operation and its result.
enum Act {
    Read(Option<u64>),
    Write(u64),
    Cas(u64, u64, bool),
    Add(u64),
    Elements(Vec<u64>),
    Count(u64),
    Acquire,
    Release,
    Enqueue(u64),
    Dequeue(Option<u64>),
}

/// A simple sequential implementation of every object type.
#[derive(Default)]
struct Object {
    value: Option<u64>,
    count: u64,
    held: bool,
    elements: Vec<u64>,
    queue: VecDeque<u64>,
    numbers: BTreeSet<u64>,
}

struct Open {
    process: u64,
    key: u64,
    act: Act,
    done: bool,
    possible: bool,
}

fn chance(rng: &mut SplitMix64, share: f64) -> bool {
    ((rng.next() >> 11) as f64) < share * (1u64 << 53) as f64
}

fn write(params: &Parameters, out: &mut impl Write) -> std::io::Result<()> {
    let mut rng = SplitMix64(params.seed);
    let has_keys = matches!(params.model, ModelName::Register | ModelName::CasRegister);
    let keys = if has_keys { params.keys } else { 1 };
    let mut objects: Vec<Object> = (0..keys).map(|_| Object::default()).collect();
    let mut clients: Vec<Option<Open>> = (0..params.clients).map(|_| None).collect();
    let mut processes: Vec<u64> = (0..params.clients).collect();
    let (mut started, mut open, mut index) = (0, 0, 0);
    while started < params.operations || open > 0 {
        let at = rng.below(params.clients) as usize;
        let Some(now) = &mut clients[at] else {
            if started < params.operations {
                let key = rng.below(keys);
                let act = draw(params, &mut rng, &objects[key as usize], started);
                let now = Open {
                    process: processes[at],
                    key,
                    act,
                    done: false,
                    possible: true,
                };
                line(out, &mut index, "invoke", has_keys, &now, false)?;
                clients[at] = Some(now);
                (started, open) = (started + 1, open + 1);
            }
            continue;
        };
        if now.done {
            let kind = if now.possible { "ok" } else { "fail" };
            line(out, &mut index, kind, has_keys, now, now.possible)?;
        } else if chance(&mut rng, params.pending) {
            if chance(&mut rng, 0.5) {
                perform(params.model, &mut objects[now.key as usize], &mut now.act);
            }
            line(out, &mut index, "info", has_keys, now, false)?;
            // As in Jepsen, a client continues under a new process number after an `info`.
            processes[at] += params.clients;
        } else {
            now.possible = perform(params.model, &mut objects[now.key as usize], &mut now.act);
            now.done = true;
            continue;
        }
        clients[at] = None;
        open -= 1;
    }
    out.flush()
}

fn draw(params: &Parameters, rng: &mut SplitMix64, object: &Object, number: u64) -> Act {
    let is_read = chance(rng, params.reads);
    match params.model {
        ModelName::Set if is_read => Act::Elements(Vec::new()),
        ModelName::Set => Act::Add(number),
        ModelName::Counter if is_read => Act::Count(0),
        ModelName::Counter => Act::Add(1),
        ModelName::Mutex if object.held => Act::Release,
        ModelName::Mutex => Act::Acquire,
        ModelName::FifoQueue if is_read => Act::Dequeue(None),
        ModelName::FifoQueue => Act::Enqueue(number),
        ModelName::PriorityQueue | ModelName::UnorderedQueue if is_read => Act::Dequeue(None),
        // Multiplying a counter by an odd number keeps the values unique but scrambles their order.
        ModelName::PriorityQueue | ModelName::UnorderedQueue => {
            Act::Enqueue(number.wrapping_mul(0x9e37_79b1) & 0xffff_ffff)
        }
        _ if is_read => Act::Read(None),
        ModelName::CasRegister if chance(rng, 0.5) => {
            Act::Cas(object.value.unwrap_or(0), number + 1, true)
        }
        _ => Act::Write(number + 1),
    }
}

/// Applies an operation to the object. Returns `false` if it is impossible in the current state.
fn perform(model: ModelName, object: &mut Object, act: &mut Act) -> bool {
    match act {
        Act::Read(value) => *value = object.value,
        Act::Write(value) => object.value = Some(*value),
        Act::Cas(expected, value, swapped) => {
            *swapped = object.value == Some(*expected);
            if *swapped {
                object.value = Some(*value);
            }
            return *swapped;
        }
        Act::Add(value) if model == ModelName::Counter => object.count += *value,
        Act::Add(value) => object.elements.push(*value),
        Act::Elements(elements) => elements.clone_from(&object.elements),
        Act::Count(count) => *count = object.count,
        Act::Acquire => return !std::mem::replace(&mut object.held, true),
        Act::Release => return std::mem::replace(&mut object.held, false),
        Act::Enqueue(value) if model == ModelName::FifoQueue => object.queue.push_back(*value),
        Act::Enqueue(value) => {
            object.numbers.insert(*value);
        }
        Act::Dequeue(value) if model == ModelName::FifoQueue => *value = object.queue.pop_front(),
        Act::Dequeue(value) => *value = object.numbers.pop_last(),
    }
    true
}

fn line(
    out: &mut impl Write,
    index: &mut u64,
    kind: &str,
    has_keys: bool,
    now: &Open,
    known: bool,
) -> std::io::Result<()> {
    let f = match now.act {
        Act::Read(_) | Act::Elements(_) | Act::Count(_) => "read",
        Act::Write(_) => "write",
        Act::Cas(..) => "cas",
        Act::Add(_) => "add",
        Act::Acquire => "acquire",
        Act::Release => "release",
        Act::Enqueue(_) => "enqueue",
        Act::Dequeue(_) => "dequeue",
    };
    let time = *index * 40_000;
    let process = now.process;
    write!(
        out,
        "{{:index {index}, :time {time}, :type :{kind}, :process {process}, :f :{f}, :value "
    )?;
    *index += 1;
    if has_keys {
        write!(out, "[{} ", now.key)?;
    }
    match &now.act {
        Act::Read(Some(value)) | Act::Dequeue(Some(value)) | Act::Count(value) if known => {
            write!(out, "{value}")?;
        }
        Act::Write(value) | Act::Add(value) | Act::Enqueue(value) => write!(out, "{value}")?,
        Act::Cas(expected, value, _) => write!(out, "[{expected} {value}]")?,
        Act::Elements(elements) if known => {
            let items = elements.iter().map(u64::to_string);
            write!(out, "[{}]", items.collect::<Vec<_>>().join(" "))?;
        }
        _ => write!(out, "nil")?,
    }
    writeln!(out, "{}}}", if has_keys { "]" } else { "" })
}
