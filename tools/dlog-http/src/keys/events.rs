//! A watch of a table as Server-Sent Events.

use super::with_table;
use crate::follow::HEARTBEAT_INTERVAL;
use crate::header;
use crate::outage::Outage;
use crate::problem::Problem;
use crate::response::{EVENTS, HttpResponse, HttpResult, Sink, json_line};
use crate::routes::Call;
use bytes::Bytes;
use dlog_client::table::{Cursor, Event, Table, Watch, WatchFrom};
use dlog_format::show::kv::event_json;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The most partitions of all watches together. Each has a stream, which reads ahead.
pub const WATCHED_PARTITIONS_MAX: u32 = 256;
/// How many pages of up to 4 MiB all watches hold together.
pub const WATCH_TURNS: usize = 6;
/// How long a client may leave an event unread while others wait for a turn. It can resume by its
/// last id.
const UNREAD_MAX: Duration = Duration::from_secs(1);
/// The id of an event without a cursor. A client that comes back with it has a part of the entries.
const UNSYNCED: &str = "unsynced";

pub async fn watch(mut call: Call, prefix: Bytes) -> HttpResult {
    let from = call.query.read("from", str::parse::<WatchFrom>)?.unwrap_or_default();
    call.query.end()?;
    let (from, resets) = match header(&call.headers, "last-event-id").unwrap_or_default() {
        "" => (from, false),
        UNSYNCED => (WatchFrom::Snapshot, true),
        last => (
            last.parse().map_err(|_| Problem::invalid("Last-Event-ID isn't the id of an event"))?,
            false,
        ),
    };
    let (_, partitions) =
        with_table(&call, |table| std::future::ready(Ok(table.partitions()))).await?;
    if partitions > WATCHED_PARTITIONS_MAX {
        return Err(Problem::invalid(format!(
            "HTTP watches up to {WATCHED_PARTITIONS_MAX} partitions; use `dlog kv watch`"
        )));
    }
    let permit = Arc::clone(&call.gateway.key_watches).try_acquire_many_owned(partitions);
    let permit = permit.map_err(|_| Problem::busy("watched partitions"))?;
    let start = &(prefix, from);
    let turns = Arc::clone(&call.gateway.watch_turns);
    let open = |table: Table| {
        let turns = Some(Arc::clone(&turns));
        async move { table.watch_in_turns(start.0.clone(), start.1.clone(), turns).await }
    };
    let (_, watch) = with_table(&call, open).await?;
    let (answer, sink) = HttpResponse::stream(EVENTS, &call.gateway.memory);
    let closing = call.gateway.closing.clone();
    let outage = Outage::new(call.caller.client.clone());
    let reset_partitions = if resets { 0..partitions } else { 0..0 };
    let resets = reset_partitions.map(|partition| text(Event::Reset(partition), None)).collect();
    tokio::spawn(async move {
        let _permit = permit;
        tokio::select! {
            () = sink.closed() => {}
            () = closing.cancelled() => {}
            () = send(watch, outage, resets, &sink, &turns) => {}
        }
    });
    Ok(answer)
}

fn text(event: Event, cursor: Option<Cursor>) -> String {
    let id = cursor.as_ref().map_or(UNSYNCED.to_owned(), Cursor::to_string);
    format!("id: {id}\ndata: {}\n", json_line(&event_json(event, cursor.as_ref())))
}

/// Returns `false` if the client is gone, or holds up the others.
async fn is_taken(text: String, sink: &Sink, turns: &Semaphore) -> bool {
    let mut sending = std::pin::pin!(sink.send(text));
    loop {
        match tokio::time::timeout(UNREAD_MAX, &mut sending).await {
            Ok(is_sent) => return is_sent,
            Err(_) if turns.available_permits() == 0 => return false,
            Err(_) => {}
        }
    }
}

async fn send(
    mut watch: Watch,
    mut outage: Outage,
    mut next: String,
    sink: &Sink,
    turns: &Semaphore,
) {
    while is_taken(next, sink, turns).await {
        next = match tokio::time::timeout(HEARTBEAT_INTERVAL, watch.next()).await {
            Ok(Ok(event)) => text(event, watch.cursor()),
            Ok(Err(error)) => {
                sink.send(format!(
                    "event: problem\ndata: {}\n",
                    json_line(&Problem::from(error).to_json())
                ))
                .await;
                return sink.finish();
            }
            Err(_) => watch.cursor().map_or(":\n".to_owned(), |cursor| format!("id: {cursor}\n\n")),
        };
        next.extend(outage.warning());
    }
}
