//! Waits for a trigger. The trigger is armed first, so that no later event is missed.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use keyquake_cluster::{Cluster, HeldStep, LogTail, StepPattern, WriteTrap, node_name};

use super::between::Between;
use super::responses::{PolledNode, QUERY_TIMEOUT, baseline_responses, query_all};
use super::timeout::Timeout;
use super::{Fired, Held, Trigger, WITHIN, Watcher, When};
use crate::in_flight::InFlight;
use crate::slow_progress::SlowProgress;

const CHECK_INTERVAL: Duration = Duration::from_millis(2);
/// The interval for polling the timeout of a trigger that polls nothing else.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(50);
/// The delay between a response and the next query.
const QUERY_INTERVAL: Duration = Duration::from_millis(5);

pub(crate) struct ArmedTrigger<'a> {
    watcher: &'a dyn Watcher,
    by: Duration,
    kind: Kind<'a>,
}

enum Kind<'a> {
    During(InFlight, &'a str),
    Sent(InFlight, &'a str),
    Between(Between<'a>),
    /// The call, and the target with its trap if the target is running.
    Applying(InFlight, &'a str, Option<(u16, Arc<WriteTrap>)>),
    Operations {
        wanted: u64,
        before: u64,
    },
    Log {
        text: String,
        tails: Vec<(String, LogTail)>,
    },
    Answer {
        question: &'static str,
        of: Vec<PolledNode>,
    },
    /// The file operation, with either its node and the handle that blocks the process in that operation, or the reason
    /// why it cannot be blocked.
    File(&'a StepPattern, Result<(u16, HeldStep), String>),
}

impl<'a> ArmedTrigger<'a> {
    /// Arms a trigger. `flight` tracks the call to which the trigger refers, and `target` is the entry's node
    /// with its sidecar, if it has one.
    pub(crate) async fn arm(
        when: &'a When,
        cluster: &Cluster,
        target: Option<(u16, Option<PathBuf>)>,
        watcher: &'a dyn Watcher,
        flight: &InFlight,
    ) -> Self {
        let nodes = match when.trigger.node() {
            Some(node) => vec![node],
            None => (0..cluster.node_count()).collect(),
        };
        let kind = match &when.trigger {
            Trigger::During(call) => Kind::During(flight.clone(), call),
            Trigger::Sent(call) => Kind::Sent(flight.clone(), call),
            Trigger::Between {
                call,
                question: query,
            } => Kind::Between(Between {
                watcher,
                flight: flight.clone(),
                call,
                question: query,
                members: baseline_responses(watcher, cluster, query, &nodes).await,
            }),
            Trigger::Applying(call) => {
                let trap = async {
                    let (node, sidecar) = target?;
                    Some((node, cluster.trap_write(node, &sidecar?).await?))
                };
                Kind::Applying(flight.clone(), call, trap.await)
            }
            Trigger::Operations(wanted) => Kind::Operations {
                wanted: *wanted,
                before: watcher.operations_done(),
            },
            Trigger::Log { text, .. } => {
                let mut tails = Vec::new();
                for &node in &nodes {
                    if let Ok(spec) = cluster.spec(node).await {
                        let tail = LogTail::from_now(&spec.log_dir, &spec.id);
                        tails.push((spec.id, tail));
                    }
                }
                let text = text.clone();
                Kind::Log { text, tails }
            }
            Trigger::Answer {
                question: query, ..
            } => Kind::Answer {
                question: query,
                of: baseline_responses(watcher, cluster, query, &nodes).await,
            },
            Trigger::File { step, node } => {
                let held = match node.or(target.map(|(node, _)| node)) {
                    Some(node) => cluster
                        .hold_at(node, step.clone())
                        .map(|held| (node, held))
                        .map_err(|error| error.to_string()),
                    None => Err(format!(
                        "{step}: the target did not resolve to a node; set `node` in `when`"
                    )),
                };
                Kind::File(step, held)
            }
        };
        Self {
            watcher,
            by: when.waits_at_most(),
            kind,
        }
    }

    /// Waits until the trigger has fired and `after` has elapsed. The error explains why the trigger did not fire.
    /// `is_delayed` is true if the trigger was armed later than planned.
    pub(crate) async fn reach(
        self,
        after: Duration,
        timeout: Timeout<'_>,
        is_delayed: bool,
    ) -> Result<Fired, String> {
        let watcher = self.watcher;
        let reached = match self.kind {
            Kind::During(flight, call) => {
                let sent = flight.reach(after).await;
                let since = sent.map_err(|reason| format!("{call}: {reason}"))?;
                let what = format!("{call} was sent and was still in flight");
                return Ok(Fired {
                    since,
                    what,
                    held: None,
                });
            }
            Kind::Sent(flight, call) => {
                let sent = flight.was_sent().await;
                Fired {
                    since: sent.map_err(|reason| format!("{call}: {reason}"))?,
                    what: format!("{call} was sent"),
                    held: None,
                }
            }
            Kind::Between(between) => return between.reach(after, self.by).await,
            Kind::Applying(flight, call, trap) => return applying(&flight, call, trap).await,
            Kind::Operations { wanted, before } if before >= wanted && !is_delayed => {
                return Err(format!(
                    "operation {wanted}: the operation count had already reached {before} when the trigger was armed"
                ));
            }
            Kind::Operations { wanted, .. } => {
                operations(watcher, wanted, self.by, timeout).await?
            }
            Kind::Log { text, tails } => log(&text, tails, timeout).await?,
            Kind::Answer {
                question: query,
                of,
            } => answer(watcher, query, of, timeout).await?,
            // The node is blocked in this file operation, so there is no delay to wait for.
            Kind::File(step, held) => return file(step, held?, timeout).await,
        };
        tokio::time::sleep_until((reached.since + after).into()).await;
        Ok(reached)
    }
}

/// Fails if the timeout has expired, describing the awaited event and what was observed instead.
fn late(what: String, has_expired: bool, seen: &str) -> Result<(), String> {
    if has_expired {
        Err(format!("{what}: {seen}"))
    } else {
        Ok(())
    }
}

async fn applying(
    flight: &InFlight,
    call: &str,
    trap: Option<(u16, Arc<WriteTrap>)>,
) -> Result<Fired, String> {
    let sent = flight.was_sent().await;
    let deadline = sent.map_err(|reason| format!("{call}: {reason}"))? + WITHIN;
    if let Some(is_visible) = flight.effect().await {
        if !is_visible {
            return Err(format!("{call}: the key version did not change"));
        }
        let order = if flight.awaits_response() {
            "before"
        } else {
            "after"
        };
        return Ok(Fired {
            since: Instant::now(),
            what: format!("the new key became visible, {order} the response to {call}"),
            held: None,
        });
    }
    let (node, trap) =
        trap.ok_or_else(|| format!("{call}: the target is not a running node with a sidecar"))?;
    let name = node_name(node);
    let missed = format!("{name} did not write its sidecar before the timeout");
    while !trap.watch.has_started() {
        late(call.to_owned(), Instant::now() >= deadline, &missed)?;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    Ok(Fired {
        since: Instant::now(),
        what: format!("{name} started to write its sidecar for {call}"),
        held: Some(Held::Sidecar { _trap: trap }),
    })
}

async fn operations(
    watcher: &dyn Watcher,
    wanted: u64,
    planned: Duration,
    mut timeout: Timeout<'_>,
) -> Result<Fired, String> {
    let mut progress = SlowProgress::start(planned);
    loop {
        let done = watcher.operations_done();
        progress.observe(done);
        if done >= wanted {
            return Ok(Fired {
                since: Instant::now(),
                what: format!("operation {wanted} completed ({done} in total)"),
                held: None,
            });
        }
        let message = format!("only {done} operations completed before the timeout");
        late(
            format!("operation {wanted}"),
            timeout.has_expired() && !progress.continues(),
            &message,
        )?;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

async fn log(
    text: &str,
    mut tails: Vec<(String, LogTail)>,
    mut timeout: Timeout<'_>,
) -> Result<Fired, String> {
    let mut lines = 0;
    loop {
        for (name, tail) in &mut tails {
            let new_lines = tail.lines();
            let new_lines =
                new_lines.map_err(|error| format!("failed to read the log of {name}: {error}"))?;
            lines += new_lines.len();
            if let Some(line) = new_lines.iter().find(|line| line.contains(text)) {
                return Ok(Fired {
                    since: Instant::now(),
                    what: format!("{name} logged {line:?}"),
                    held: None,
                });
            }
        }
        let names: Vec<_> = tails.iter().map(|(name, _)| name.as_str()).collect();
        let new_lines = format!(
            "not found in the output of {} (lines searched: {lines})",
            names.join(", ")
        );
        late(
            format!("{text:?} in a log"),
            timeout.has_expired(),
            &new_lines,
        )?;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

async fn file(
    wanted: &StepPattern,
    (node, mut held): (u16, HeldStep),
    mut timeout: Timeout<'_>,
) -> Result<Fired, String> {
    let expired = async {
        while !timeout.has_expired() {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
        }
    };
    let reached = tokio::select! {
        biased;
        step = held.reached() => step,
        () = expired => None,
    };
    let name = node_name(node);
    match reached {
        Some(step) => Ok(Fired {
            since: Instant::now(),
            what: if wanted.before_folder_sync {
                format!(
                    "{name} was blocked before {} was synced",
                    step.file.display()
                )
            } else {
                format!("{name} was blocked at {step}")
            },
            held: Some(Held::Disk {
                _step: held,
                operation: step.to_string(),
            }),
        }),
        None => Err(format!(
            "{wanted} on {name}: the file operation did not occur before the timeout"
        )),
    }
}

async fn answer(
    watcher: &dyn Watcher,
    query: &'static str,
    mut of: Vec<PolledNode>,
    mut timeout: Timeout<'_>,
) -> Result<Fired, String> {
    loop {
        let responses = query_all(watcher, query, &of, QUERY_TIMEOUT).await;
        for (polled, now) in of.iter_mut().zip(responses) {
            match (&polled.before, now) {
                (Some(before), Some(now)) if *before != now => {
                    let name = &polled.name;
                    return Ok(Fired {
                        since: Instant::now(),
                        what: format!("{query} of {name} changed from {before} to {now}"),
                        held: None,
                    });
                }
                // The node did not respond when the trigger was armed, so this response becomes the baseline.
                (None, Some(now)) => polled.before = Some(now),
                _ => {}
            }
        }
        let still = of.iter().map(|polled| {
            let description = polled.before.as_deref().unwrap_or("not responding");
            format!("{} is still {description}", polled.name)
        });
        let description = still.collect::<Vec<_>>().join(", ");
        late(
            format!("a change of {query}"),
            timeout.has_expired(),
            &description,
        )?;
        tokio::time::sleep(QUERY_INTERVAL).await;
    }
}
