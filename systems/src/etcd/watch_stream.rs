//! Opens one watch and records everything that it receives in the revision log.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use etcd_wire::event::EventType;
use etcd_wire::watch_client::WatchClient;
use etcd_wire::watch_request::RequestUnion;
use etcd_wire::{Event, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use futures_util::{Stream, stream};
use keyquake_record::{KeyChange, NumberedChange, WatchMessage};
use keyquake_workloads::RevisionLog;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use super::connection::MESSAGE_MAX;
use super::revisions::{numbered, unsigned};
use crate::channel;

/// The prefix of the watched keys.
pub(super) const PREFIX: &str = "kq-v-";
/// The end of the watched key range. `.` is the character after `-`.
const RANGE_END: &str = "kq-v.";
/// The HTTP/2 stream window. With the default of 2 MiB, the node would not notice a slow reader.
const WINDOW_BYTES: u32 = 16 << 10;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

static NEXT_ID: AtomicU64 = AtomicU64::new(0);

/// How a client uses a watch.
#[derive(Clone, Copy, Default)]
pub(super) struct WatchStyle {
    /// How long the client waits after the watch is created before it starts reading.
    pub stall: Duration,
    /// How long the client waits after each later response.
    pub read_delay: Duration,
    pub requests_progress: bool,
    pub is_resident: bool,
}

/// Records the request for a watch from revision `start`, and returns the watch's ID.
pub(super) fn record_opening(log: &RevisionLog, prefix: &str, start: i64, resident: bool) -> u64 {
    let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    let (prefix, start) = (prefix.to_owned(), unsigned(start));
    log.watched(
        id,
        WatchMessage::Opened {
            prefix,
            start,
            resident,
        },
    );
    id
}

/// Watches from revision `next` until the stream ends, and keeps `next` updated with the revision to resume from.
/// Returns `None` if the connection failed.
pub(super) async fn follow(
    address: SocketAddr,
    log: &RevisionLog,
    next: &mut i64,
    style: WatchStyle,
) -> Option<()> {
    let id = record_opening(log, PREFIX, *next, style.is_resident);
    let (requests, outgoing) = request_stream();
    let create = RequestUnion::CreateRequest(WatchCreateRequest {
        key: PREFIX.into(),
        range_end: RANGE_END.into(),
        start_revision: *next,
    });
    requests.try_send(create).ok()?;
    let channel = channel::open_with_window(address, Some(WINDOW_BYTES)).await;
    let mut client = WatchClient::new(channel.ok()?).max_decoding_message_size(MESSAGE_MAX);
    let mut responses = client.watch(outgoing).await.ok()?.into_inner();
    let (mut is_created, mut read_from) = (false, Instant::now());
    let mut ticks = interval(PROGRESS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let read = async {
            sleep_until(read_from).await;
            responses.message().await
        };
        let response = tokio::select! {
            response = read => response.ok()??,
            // A progress notification covers only the watches that exist on the stream, so it is meaningless until this
            // watch has been created.
            _ = ticks.tick(), if is_created && style.requests_progress => {
                // Skip this progress request if the node has not consumed the previous one.
                let _ = requests.try_send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
                continue;
            }
        };
        if let Some(message) = message(&response, next) {
            log.watched(id, message);
        }
        if response.canceled || response.compact_revision > 0 {
            return Some(());
        }
        if response.created {
            (is_created, read_from) = (true, Instant::now() + style.stall);
        } else if !style.read_delay.is_zero() {
            read_from = Instant::now() + style.read_delay;
        }
    }
}

/// Returns a stream of requests and its sender. The stream stays open until the sender is dropped.
fn request_stream() -> (
    mpsc::Sender<RequestUnion>,
    impl Stream<Item = WatchRequest> + Send + 'static,
) {
    let (sender, receiver) = mpsc::channel::<RequestUnion>(1);
    let requests = stream::unfold(receiver, |mut receiver| async move {
        let request_union = Some(receiver.recv().await?);
        Some((WatchRequest { request_union }, receiver))
    });
    (sender, requests)
}

/// Converts a watch response into an entry for the revision log, and advances `next` past the revisions that it covers.
pub(super) fn message(response: &WatchResponse, next: &mut i64) -> Option<WatchMessage> {
    if response.compact_revision > 0 {
        *next = response.compact_revision;
        return Some(WatchMessage::Compacted(unsigned(*next)));
    }
    if let Some(last) = response.events.last() {
        if let Some(pair) = &last.kv {
            *next = pair.mod_revision.saturating_add(1).max(*next);
        }
        let events = response.events.iter().filter_map(change);
        return Some(WatchMessage::Events(events.collect()));
    }
    if response.created || response.canceled {
        return None;
    }
    let revision = response.header?.revision;
    *next = revision.saturating_add(1).max(*next);
    Some(WatchMessage::Progress(unsigned(revision)))
}

fn change(event: &Event) -> Option<NumberedChange> {
    let pair = event.kv.as_ref()?;
    let mut found = numbered(pair);
    if event.r#type == i32::from(EventType::Delete) {
        found.change = KeyChange::deletion(&pair.key);
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use etcd_wire::ResponseHeader;

    use super::*;

    #[test]
    fn only_an_empty_response_to_an_existing_watch_is_progress() {
        let after = |created, compact_revision, mut next: i64| {
            let response = WatchResponse {
                header: Some(ResponseHeader { revision: 9 }),
                created,
                compact_revision,
                ..WatchResponse::default()
            };
            (message(&response, &mut next), next)
        };
        assert_eq!(after(true, 0, 3), (None, 3));
        assert_eq!(after(false, 0, 3), (Some(WatchMessage::Progress(9)), 10));
        assert_eq!(after(false, 0, 20), (Some(WatchMessage::Progress(9)), 20));
        assert_eq!(after(false, 5, 3), (Some(WatchMessage::Compacted(5)), 5));
    }
}
