//! A watch of a table as Server-Sent Events.

use super::with_table;
use crate::format::show::kv::event_json;
use crate::http::follow::HEARTBEAT_INTERVAL;
use crate::http::header;
use crate::http::problem::Problem;
use crate::http::response::{EVENTS, HttpResponse, HttpResult, Sink, json_line};
use crate::http::routes::Call;
use bytes::Bytes;
use dlog_client::table::{Cursor, Event, Watch, WatchFrom};
use std::sync::Arc;

/// The most partitions of all watches together. Each has a stream, which reads ahead.
pub const WATCHED_PARTITIONS_MAX: u32 = 256;
/// The id of an event without a cursor. A client that comes back with it has a part of the entries.
const UNSYNCED: &str = "unsynced";

pub async fn watch(mut call: Call, prefix: Bytes) -> HttpResult {
    let from = call.query.read("from", str::parse::<WatchFrom>)?.unwrap_or_default();
    call.query.end()?;
    let (from, resets) = match header(&call.headers, "last-event-id").unwrap_or_default() {
        "" => (from, false),
        UNSYNCED => (WatchFrom::Snapshot, true),
        last => (last.parse().map_err(|_| Problem::invalid("Last-Event-ID isn't the id of an event"))?, false),
    };
    let (_, partitions) = with_table(&call, |table| std::future::ready(Ok(table.partitions()))).await?;
    if partitions > WATCHED_PARTITIONS_MAX {
        return Err(Problem::invalid(format!(
            "HTTP watches up to {WATCHED_PARTITIONS_MAX} partitions; use `dlog kv watch`"
        )));
    }
    let permit = Arc::clone(&call.gateway.key_watches).try_acquire_many_owned(partitions);
    let (permit, start) = (permit.map_err(|_| Problem::busy("watched partitions"))?, &(prefix, from));
    let (_, watch) =
        with_table(&call, |table| async move { table.watch(start.0.clone(), start.1.clone()).await }).await?;
    let ((answer, sink), closing) = (HttpResponse::stream(EVENTS, &call.gateway.memory), call.gateway.closing.clone());
    let resets = (0..partitions).filter(|_| resets).map(|partition| text(Event::Reset(partition), None)).collect();
    tokio::spawn(async move {
        let _permit = permit;
        tokio::select! {
            () = sink.closed() => {}
            () = closing.cancelled() => {}
            () = send(watch, resets, &sink) => {}
        }
    });
    Ok(answer)
}

fn text(event: Event, cursor: Option<Cursor>) -> String {
    let id = cursor.as_ref().map_or(UNSYNCED.to_owned(), Cursor::to_string);
    format!("id: {id}\ndata: {}\n", json_line(&event_json(event, cursor.as_ref())))
}

async fn send(mut watch: Watch, mut next: String, sink: &Sink) {
    while sink.send(next).await {
        next = match tokio::time::timeout(HEARTBEAT_INTERVAL, watch.next()).await {
            Ok(Ok(event)) => text(event, watch.cursor()),
            Ok(Err(error)) => {
                sink.send(format!("event: problem\ndata: {}\n", json_line(&Problem::from(error).to_json()))).await;
                return sink.finish();
            }
            Err(_) => watch.cursor().map_or(":\n".to_owned(), |cursor| format!("id: {cursor}\n\n")),
        };
    }
}
