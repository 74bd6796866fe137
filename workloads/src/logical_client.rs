//! One logical client: a process of the history, with a connection to each node it talks to.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use elle_rs::history::{Key, Kind};
use futures_util::FutureExt;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::client::{Client, Completion, Connect, Protocol};
use crate::client_error::ClientErrorKind::{ClientBug, Timeout};
use crate::object::ObjectAction;
use crate::operation::Operation;
use crate::recorder::{ObjectRecord, RecordError, Recorder};
use crate::validated::Validated;
use crate::workload::KnownValues;

/// A client rests this long after an operation that did not end `ok`. Else clients of a node that
/// is dead or has no leader, which fail at once, would take the arrivals away from the others.
const REST: Duration = Duration::from_millis(50);

/// A value may expire this much later than it should: nodes look at clocks of their own, which have
/// milliseconds, and may be busy.
const EXPIRY_SLACK: Duration = Duration::from_millis(250);

/// The common part of all clients of one workload.
pub(crate) struct ClientContext {
    pub(crate) connect: Arc<dyn Connect>,
    pub(crate) recorder: Recorder,
    pub(crate) protocol: Protocol,
    pub(crate) op_timeout: Duration,
    /// Whether elements may outlive their time.
    pub(crate) late_expiry: bool,
    /// Position of the workload in the plan.
    pub(crate) workload: u16,
    pub(crate) nodes: u16,
}

impl ClientContext {
    /// The store itself removes an element that expires, unless a client was first. The history has
    /// that as a removal without an answer; and once it must be over, as a look that finds nothing. A store
    /// that lets elements outlive their time promises only that none goes too early.
    ///
    /// Called before the request is sent, since its answer may come later than the element expires. The result takes the
    /// outcome of the request, and its time.
    fn expect_expiry(
        self: &Arc<Self>,
        action: &ObjectAction,
    ) -> Option<oneshot::Sender<(Kind, Instant)>> {
        let sent = Instant::now();
        let ObjectAction::Add {
            to,
            element,
            lifetime_ms: Some(lifetime_ms),
            ..
        } = *action
        else {
            return None;
        };
        let removal = ObjectAction::Remove {
            from: to,
            element,
            removed: None,
        };
        let nothing = ObjectAction::Contains {
            of: to,
            element,
            way: 0,
            present: Some(false),
        };
        let lifetime = Duration::from_millis(lifetime_ms);
        let (outcome, mut answered) = oneshot::channel();
        let context = self.clone();
        tokio::spawn(async move {
            let record = |process, kind, action| {
                context.recorder.record_object(ObjectRecord {
                    workload: context.workload,
                    process,
                    kind,
                    action,
                    node: None,
                    command: None,
                    error: None,
                })
            };
            // The removal has to be written before any client finds the element gone, and a busy
            // machine wakes this task late.
            tokio::time::sleep_until(sent + lifetime / 2).await;
            let mut answer = answered.try_recv().ok();
            if matches!(answer, Some((Kind::Fail, _))) {
                return Ok(());
            }
            record(context.recorder.fresh_process(), Kind::Invoke, removal)?;
            if answer.is_none() {
                answer = answered.await.ok();
            }
            if let Some((Kind::Ok, answered_at)) = answer
                && !context.late_expiry
            {
                tokio::time::sleep_until(answered_at + lifetime + EXPIRY_SLACK).await;
                let process = context.recorder.fresh_process();
                record(process, Kind::Invoke, nothing.clone())?;
                record(process, Kind::Ok, nothing)?;
            }
            // Recording fails once the history is closed: the run is over.
            Ok::<_, RecordError>(())
        });
        Some(outcome)
    }
}

/// A client that does one operation after the other.
pub(crate) struct LogicalClient {
    context: Arc<ClientContext>,
    /// Position among the workload's clients.
    pub(crate) position: u32,
    process: u32,
    connections: Vec<Option<Validated<Box<dyn Client>>>>,
    /// How long the client waits for an answer.
    pub(crate) op_timeout: Duration,
    /// How many operations the client sent since this was last taken.
    pub(crate) sent: u64,
    pub(crate) seen: KnownValues,
    /// The first bug of a client implementation since this was last taken.
    pub(crate) bug: Option<String>,
}

impl LogicalClient {
    pub(crate) fn new(context: Arc<ClientContext>, position: u32) -> Self {
        Self {
            position,
            process: context.recorder.fresh_process(),
            connections: (0..context.nodes).map(|_| None).collect(),
            op_timeout: context.op_timeout,
            sent: 0,
            seen: KnownValues::default(),
            bug: None,
            context,
        }
    }

    /// Does one operation and records it. Returns whether it came back `ok`.
    ///
    /// The invocation stands in the history before the request is sent, the completion after the
    /// answer is in hand. After `info` the old process is over: its request may still take effect,
    /// so a fresh process on a fresh connection goes on.
    pub(crate) async fn perform(
        &mut self,
        operation: impl Into<Operation>,
        node: u16,
    ) -> Result<bool, RecordError> {
        self.sent += 1;
        let recorder = &self.context.recorder;
        let connection = self.connections[usize::from(node)].get_or_insert_with(|| {
            Validated(self.context.connect.connect(self.context.protocol, node))
        });
        let operation = operation.into();
        let command = match &operation {
            Operation::Action(_) => None,
            Operation::Object(action) => connection.command_name(action),
        };
        let workload = self.context.workload;
        let invocation =
            recorder.invoke_as(workload, self.process, operation, Some(node), command)?;
        let operation = invocation.operation();
        let expiry = match operation {
            Operation::Action(_) => None,
            Operation::Object(action) => self.context.expect_expiry(action),
        };
        let attempt = async {
            match operation {
                Operation::Action(action) => connection.invoke(action).await.map(Operation::Action),
                Operation::Object(action) => {
                    let outcome = connection.invoke_object(action).await;
                    outcome.map(Operation::Object)
                }
            }
        };
        let attempt = AssertUnwindSafe(attempt).catch_unwind();
        let outcome = match tokio::time::timeout(self.op_timeout, attempt).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(panic)) => {
                Completion::Info(ClientBug.with(format!("panicked: {}", panic_message(&*panic))))
            }
            Err(_) => Completion::Info(Timeout.with(format!(
                "no answer within {}",
                humantime::format_duration(self.op_timeout)
            ))),
        };
        if let Some(expiry) = expiry {
            // The receiver is gone once the history is closed.
            let _ = expiry.send((outcome.kind(), Instant::now()));
        }
        let ok = self.learn_from(&outcome, node);
        let is_info = matches!(outcome, Completion::Info(_));
        self.context.recorder.complete(invocation, outcome)?;
        if is_info {
            self.process = self.context.recorder.fresh_process();
        }
        if !ok {
            self.seen.forget_objects();
            tokio::time::sleep(REST).await;
        }
        Ok(ok)
    }

    /// Does one operation at `node`, and reads the changed key at once through `next`: that shows a
    /// node that is behind, which many clients at the same time may hide.
    pub(crate) async fn relay(
        &mut self,
        operation: Operation,
        node: u16,
        next: u16,
        read: impl FnOnce(Key, u64) -> Operation,
    ) -> Result<bool, RecordError> {
        let changed = operation.changed();
        let ok = self.perform(operation, node).await?;
        match changed.filter(|_| ok) {
            Some((key, value)) => self.perform(read(key, value), next).await,
            None => Ok(ok),
        }
    }

    /// Draws the consequences of a completion. Returns whether it was `ok`.
    fn learn_from(&mut self, outcome: &Completion<Operation>, node: u16) -> bool {
        match outcome {
            Completion::Ok(Operation::Action(action)) => {
                self.seen.note(action);
                true
            }
            Completion::Ok(Operation::Object(action))
            | Completion::Corrupt {
                action: Operation::Object(action),
                ..
            } => {
                self.seen.note_object(action);
                true
            }
            Completion::Corrupt { .. } => true,
            Completion::Fail(_) => false,
            Completion::Info(error) => {
                self.connections[usize::from(node)] = None;
                if error.kind == ClientBug {
                    self.bug.get_or_insert_with(|| error.to_string());
                }
                false
            }
        }
    }
}

/// The message of a panic.
fn panic_message(panic: &(dyn Any + Send)) -> String {
    panic
        .downcast_ref::<&str>()
        .map(|text| (*text).to_owned())
        .or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "without a message".to_owned())
}
