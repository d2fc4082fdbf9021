//! [`Proxy`]: stands between the nodes and an HTTP server, injects faults and counts the traffic.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

/// The end of the path of each object with records.
pub const OBJECTS: &str = ".dlog";
/// The end of every path.
pub const EVERYTHING: &str = "";

const UNAVAILABLE: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

/// What happens to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It is never answered, not even after [`Proxy::heal`].
    Hang,
    /// It gets a 503.
    Refuse,
    /// The server carries it out, and the connection ends without the answer.
    LoseAnswer,
    /// A byte of a PUT's body changes.
    ChangeUpload,
    /// A byte of the answer to a GET changes.
    ChangeDownload,
}

/// What has passed so far. Uploads and downloads are those of [`OBJECTS`], counted as they begin.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    pub requests: u64,
    pub uploads: u64,
    pub downloads: u64,
    pub downloaded_bytes: u64,
    /// Requests that the latest injected fault has hit.
    pub hits: u64,
}

#[derive(Debug, Default)]
struct Proxying {
    rule: Option<Rule>,
    delay: Duration,
    traffic: Traffic,
    is_closed: bool,
}

#[derive(Clone, Copy, Debug)]
struct Rule {
    fault: Fault,
    path_end: &'static str,
    times: u64,
}

/// A proxy on loopback. Each connection carries one request, so an answer ends where its
/// connection does, and needn't be parsed.
#[derive(Debug)]
pub struct Proxy {
    port: u16,
    state: Arc<Mutex<Proxying>>,
}

impl Proxy {
    /// In front of the server at this port.
    pub fn start(server: u16) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let proxy =
            Proxy { port: listener.local_addr().expect("bound").port(), state: Arc::default() };
        let state = Arc::clone(&proxy.state);
        thread::spawn(move || {
            for client in listener.incoming().flatten().take_while(|_| !lock(&state).is_closed) {
                let state = Arc::clone(&state);
                // An error ends the connection, which is all that the client can be told.
                thread::spawn(move || serve(&client, server, &state));
            }
        });
        proxy
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// The fault hits the next so many requests whose path ends so. It replaces the one before.
    pub fn inject(&self, fault: Fault, path_end: &'static str, times: u64) {
        let mut state = lock(&self.state);
        state.rule = Some(Rule { fault, path_end, times });
        state.traffic.hits = 0;
    }

    pub fn heal(&self) {
        lock(&self.state).rule = None;
    }

    /// Adds this time to each request.
    pub fn delay(&self, delay: Duration) {
        lock(&self.state).delay = delay;
    }

    pub fn traffic(&self) -> Traffic {
        lock(&self.state).traffic
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        lock(&self.state).is_closed = true;
        // Wakes the listener.
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

fn lock(state: &Mutex<Proxying>) -> MutexGuard<'_, Proxying> {
    state.lock().expect("no holder panics")
}

impl Proxying {
    /// Counts a request, and returns its fault and its delay.
    fn admit(&mut self, method: &str, path: &str) -> (Option<Fault>, Duration) {
        let rule = self
            .rule
            .filter(|rule| self.traffic.hits < rule.times && path.ends_with(rule.path_end));
        let fault = rule.map(|rule| rule.fault).filter(|fault| match fault {
            Fault::ChangeUpload => method == "PUT",
            Fault::ChangeDownload => method == "GET",
            Fault::Hang | Fault::Refuse | Fault::LoseAnswer => true,
        });
        self.traffic.requests += 1;
        self.traffic.uploads += u64::from(method == "PUT" && path.ends_with(OBJECTS));
        self.traffic.downloads += u64::from(method == "GET" && path.ends_with(OBJECTS));
        self.traffic.hits += u64::from(fault.is_some());
        (fault, self.delay)
    }
}

fn serve(mut client: &TcpStream, server: u16, state: &Mutex<Proxying>) -> io::Result<()> {
    client.set_nodelay(true)?;
    let mut request = BufReader::new(client);
    let head = read_head(&mut request)?;
    let mut words = head.split([' ', '?']);
    let (method, path) = words.next().zip(words.next()).ok_or(io::ErrorKind::InvalidData)?;
    let (fault, delay) = lock(state).admit(method, path);
    thread::sleep(delay);

    let length = head
        .lines()
        .find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
    let mut body = request.take(length.unwrap_or(0));
    match fault {
        Some(Fault::Hang) => return discard(body.into_inner()),
        Some(Fault::Refuse) => return discard(body).and_then(|()| client.write_all(UNAVAILABLE)),
        _ => {}
    }
    let mut server = TcpStream::connect(("127.0.0.1", server))?;
    server.set_nodelay(true)?;
    server.write_all(head.as_bytes())?;
    pass(&mut body, &server, fault == Some(Fault::ChangeUpload))?;
    if body.limit() > 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }

    let mut answer = BufReader::new(server);
    if fault == Some(Fault::LoseAnswer) {
        return discard(answer);
    }
    client.write_all(read_head(&mut answer)?.as_bytes())?;
    let bytes = pass(&mut answer, client, fault == Some(Fault::ChangeDownload))?;
    if method == "GET" && path.ends_with(OBJECTS) {
        lock(state).traffic.downloaded_bytes += bytes;
    }
    Ok(())
}

/// Reads the head of a request or an answer, and has it say `Connection: close`.
fn read_head(from: &mut impl BufRead) -> io::Result<String> {
    let mut head = String::new();
    for line in from.lines() {
        let line = line?;
        if line.is_empty() {
            return Ok(head + "Connection: close\r\n\r\n");
        }
        if !line.to_lowercase().starts_with("connection:") {
            head += &(line + "\r\n");
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

/// Copies a body and returns its length.
fn pass(from: &mut impl Read, mut to: &TcpStream, change_a_byte: bool) -> io::Result<u64> {
    if !change_a_byte {
        return io::copy(from, &mut to);
    }
    let mut body = Vec::new();
    let middle = from.read_to_end(&mut body)? / 2;
    if let Some(byte) = body.get_mut(middle) {
        *byte = byte.wrapping_add(1);
    }
    to.write_all(&body).map(|()| body.len() as u64)
}

fn discard(mut from: impl Read) -> io::Result<()> {
    io::copy(&mut from, &mut io::sink()).map(drop)
}
