//! Readers by HTTP. Pages and events go on from the cursor that they got at the last comparison.

use super::life::Life;
use super::model::{Row, Topic, assert_rows};
pub use dlog_cluster_tests::http::JSON;
use dlog_cluster_tests::http::{EVENTS, Http, Reply};
use dlog_cluster_tests::wait;
use serde_json::Value;
use std::collections::BTreeMap;

/// By the reader's and the topic's name.
pub type Cursors = BTreeMap<(&'static str, &'static str), Cursor>;

pub struct Cursor {
    text: String,
    /// The id of the topic that it was given for.
    topic: u64,
    /// Where that topic's partitions ended then.
    ends: Vec<u64>,
}

/// Sends a request to some node, and retries after a temporary error. `read` reads as much of the
/// answer as is wanted.
fn call(
    life: &mut Life,
    request: &str,
    headers: &str,
    body: &str,
    read: fn(&mut Http) -> Reply,
) -> (Http, Reply) {
    let node = life.some_node();
    wait::until_ok(request, wait::LONG, || {
        let mut http = Http::with_login(&life.cluster().nodes[node], life.user_login().as_ref());
        http.send(request, headers, body);
        let reply = read(&mut http);
        // An event stream asks for a retry with 200, because browsers give up after a 503.
        let is_passing =
            reply.status == 503 || (reply.status == 200 && reply.header("retry-after").is_some());
        if is_passing {
            Err(String::from_utf8_lossy(&reply.body).into_owned())
        } else {
            Ok((http, reply))
        }
    })
}

pub fn ask(life: &mut Life, request: &str, headers: &str, body: &str) -> Reply {
    call(life, request, headers, body, Http::reply).1
}

fn rows_in(records: &Value) -> impl Iterator<Item = Row> {
    records.as_array().expect("a list of records").iter().map(Row::from_json)
}

/// What a reader with this cursor must get: records, or the status with which it is refused.
fn wanted(topic: &Topic, cursor: Option<&Cursor>) -> Result<Vec<Row>, u16> {
    let Some(cursor) = cursor else { return Ok(topic.rows()) };
    if cursor.topic != topic.id {
        return Err(410);
    }
    if topic.partitions.iter().zip(&cursor.ends).any(|(partition, next)| partition.has_lost(*next))
    {
        return Err(416);
    }
    // A partition that was added since is read from its start.
    let next = cursor.ends.iter().copied().chain(std::iter::repeat(0));
    Ok(topic
        .partitions
        .iter()
        .zip(next)
        .flat_map(|(partition, next)| partition.from(next))
        .collect())
}

fn is_below_start(topic: &Topic, cursor: &Cursor) -> bool {
    topic.partitions.iter().zip(&cursor.ends).any(|(partition, next)| *next < partition.log_start)
}

/// Records and the next cursor, or a status.
type Outcome = Result<(Vec<Row>, String), u16>;
/// Reads from a cursor on, at least so many records.
type Read = fn(&mut Life, &str, Option<&str>, usize) -> Outcome;

/// Goes on from each topic's cursor. After a refusal it begins again without one.
fn resume(life: &mut Life, reader: &'static str, read: Read) {
    for topic in life.available() {
        let mut cursor = life.cursors.remove(&(reader, topic.name));
        loop {
            let (text, wanted) = (
                cursor.as_ref().map(|cursor| cursor.text.as_str()),
                wanted(&topic, cursor.as_ref()),
            );
            let what = format!("{reader} of {} from {text:?}", topic.name);
            match (read(life, topic.name, text, wanted.as_ref().map_or(0, Vec::len)), wanted) {
                (Ok((rows, text)), Ok(wanted)) => {
                    assert_rows(&what, rows, wanted);
                    let ends = topic.partitions.iter().map(|partition| partition.end()).collect();
                    life.cursors
                        .insert((reader, topic.name), Cursor { text, topic: topic.id, ends });
                    break;
                }
                // A node doesn't always know that the deleted offsets had no records.
                (Err(416), Ok(_))
                    if cursor.as_ref().is_some_and(|cursor| is_below_start(&topic, cursor)) => {}
                (got, wanted) => assert_eq!(got.err(), wanted.err(), "the refusal of {what}"),
            }
            cursor = None;
        }
    }
}

pub fn pages(life: &mut Life) {
    resume(life, "pages", |life, topic, cursor, _| read_pages(life, topic, "", cursor));
}

/// `query` has more parameters, each after a `&`.
pub fn read_pages(life: &mut Life, topic: &str, query: &str, cursor: Option<&str>) -> Outcome {
    let (mut rows, mut next) = (Vec::new(), cursor.unwrap_or("earliest").to_owned());
    loop {
        let reply = ask(
            life,
            &format!("GET /v1/topics/{topic}/records?count=60&from={next}{query}"),
            "",
            "",
        );
        let page = if reply.status == 200 { reply.json(200) } else { return Err(reply.status) };
        rows.extend(rows_in(&page["records"]));
        next = page["next"].as_str().expect("a cursor").to_owned();
        if page["left"].is_null() && page["searched"]["complete"] != false {
            return Ok((rows, next));
        }
    }
}

pub fn events(life: &mut Life) {
    resume(life, "events", |life, topic, cursor, count| {
        read_events(life, topic, "", cursor, count)
    });
}

pub fn read_events(
    life: &mut Life,
    topic: &str,
    query: &str,
    cursor: Option<&str>,
    count: usize,
) -> Outcome {
    let headers = cursor.map_or(EVENTS.to_owned(), |id| format!("{EVENTS}Last-Event-ID: {id}\r\n"));
    let request = format!("GET /v1/topics/{topic}/records?from=earliest{query}");
    let (mut stream, head) = call(life, &request, &headers, "", Http::head);
    if head.status != 200 {
        return Err(head.status);
    }
    let (mut rows, mut empty) = (Vec::new(), 0);
    loop {
        let (id, data) = stream.event();
        if let Some(status) = data["status"].as_u64() {
            return Err(status as u16);
        }
        let before = rows.len();
        rows.extend(rows_in(&data));
        // An idle stream sends its id at once, and then every few seconds.
        empty += usize::from(rows.len() == before);
        if rows.len() >= count || empty > 10 {
            return Ok((rows, id));
        }
    }
}

/// Pages backwards, from the end to the log start.
pub fn newest(life: &mut Life) {
    for topic in life.available() {
        let (mut rows, mut to) = (Vec::new(), String::new());
        loop {
            let page =
                ask(life, &format!("GET /v1/topics/{}/records?newest=150{to}", topic.name), "", "")
                    .json(200);
            rows.extend(rows_in(&page["records"]));
            if page["left"].is_null() {
                break;
            }
            to = format!("&to={}", page["next"].as_str().expect("a cursor"));
        }
        rows.reverse();
        assert_rows(&format!("the newest of {}", topic.name), rows, topic.rows());
    }
}

pub fn export(life: &mut Life) {
    for topic in life.available() {
        assert_rows(
            &format!("the export of {}", topic.name),
            read_export(life, topic.name, ""),
            topic.rows(),
        );
    }
}

pub fn read_export(life: &mut Life, topic: &str, query: &str) -> Vec<Row> {
    let reply = ask(
        life,
        &format!("GET /v1/topics/{topic}/records?{query}"),
        "Accept: application/x-ndjson\r\n",
        "",
    );
    assert_eq!(reply.status, 200, "{}", String::from_utf8_lossy(&reply.body));
    let lines = serde_json::Deserializer::from_slice(&reply.body).into_iter();
    lines.map(|line| Row::from_json(&line.expect("JSON"))).collect()
}
