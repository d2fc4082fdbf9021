//! Looks up host names for all of dlog's connections, so that a slow or dead name server stops
//! none.
//!
//! The system's resolver blocks, and can't be cancelled. So each name has at most one lookup at a
//! time, on a thread of its own that outlives any caller's timeout. Meanwhile, and if it fails,
//! callers get the last known addresses.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How long a caller waits for a lookup if an earlier address is known. A name server that is well
/// answers by then, so a host that has moved is found at once.
const GRACE: Duration = Duration::from_millis(100);
/// A lookup that takes this long is a trouble.
const SLOW: Duration = Duration::from_millis(500);
/// A name that nobody has asked for during this time is no trouble.
const WANTED_FOR: Duration = Duration::from_secs(300);
/// The most names that are kept. Peers and brokers tell names, so they need a bound.
const NAMES_MAX: usize = 1024;
/// How long a connection to one of a host's addresses may take before the next is tried beside it.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

static NAMES: LazyLock<Names> =
    LazyLock::new(|| Names::new(|host| Ok((host, 0).to_socket_addrs()?.collect())));

/// Connects to `HOST:PORT`, without Nagle's delay.
///
/// # Errors
/// Those of [`resolve`], or that of the last address that was tried.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    let stream = match resolve(address).await?[..] {
        [only] => TcpStream::connect(only).await?,
        ref several => connect_to_any(several).await?,
    };
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// The addresses of `HOST:PORT`. If the future is dropped, the lookup goes on for the next call.
///
/// # Errors
/// If the text is no such address, or the lookup fails and none has succeeded before.
pub async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(literal) = address.parse() {
        return Ok(vec![literal]);
    }
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = parts.ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidInput, "the address is no HOST:PORT")
    })?;
    let mut addresses = NAMES.look_up(host).await?;
    addresses.iter_mut().for_each(|address| address.set_port(port));
    Ok(addresses)
}

/// As [`resolve`], for a host alone.
///
/// # Errors
/// As [`resolve`].
pub async fn resolve_host(host: String) -> io::Result<Vec<IpAddr>> {
    Ok(NAMES.look_up(&host).await?.iter().map(SocketAddr::ip).collect())
}

/// The names in use whose lookups are slow or fail, each with what is wrong. They are looked up
/// again, so that a later call knows whether that has ended.
pub fn troubles() -> Vec<(String, String)> {
    NAMES.troubles()
}

/// What is wrong with the lookups of the host in `HOST:PORT`, if anything is.
pub fn trouble_of(address: &str) -> Option<String> {
    NAMES.all().get(address.rsplit_once(':')?.0)?.state.borrow().trouble()
}

async fn connect_to_any(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut left = addresses.iter();
    let mut tries = JoinSet::new();
    let mut last = io::Error::other("the name has no address");
    loop {
        tries.extend(left.next().map(|address| TcpStream::connect(*address)));
        match timeout(NEXT_ADDRESS_AFTER, tries.join_next()).await {
            Ok(Some(tried)) => match tried? {
                Ok(stream) => return Ok(stream),
                Err(error) => last = error,
            },
            Ok(None) => return Err(last),
            Err(_) => {}
        }
    }
}

type Resolver = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

struct Names {
    resolver: Arc<Resolver>,
    all: Mutex<BTreeMap<String, Name>>,
}

struct Name {
    wanted: Instant,
    state: watch::Sender<LookupCache>,
}

#[derive(Default)]
struct LookupCache {
    running_since: Option<Instant>,
    /// The result of the last lookup that succeeded.
    addresses: Vec<SocketAddr>,
    /// How long the last lookup took, and its error.
    took: Duration,
    error: Option<String>,
}

impl LookupCache {
    fn trouble(&self) -> Option<String> {
        let took = self.running_since.map_or(self.took, |since| since.elapsed().max(self.took));
        let slow =
            (took >= SLOW).then(|| format!("its lookup takes {:.1} s or more", took.as_secs_f64()));
        self.error.as_ref().map(|error| format!("its lookup fails: {error}")).or(slow)
    }
}

impl Names {
    fn new(
        resolver: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Names {
        Names { resolver: Arc::new(resolver), all: Mutex::default() }
    }

    async fn look_up(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        let mut state = self.want(host);
        let patience = match &*state.borrow() {
            known if known.addresses.is_empty() => Duration::MAX,
            known if known.took >= GRACE => Duration::ZERO,
            _ => GRACE,
        };
        let _ = timeout(patience, state.wait_for(|state| state.running_since.is_none())).await;
        let state = state.borrow();
        if state.addresses.is_empty() {
            Err(io::Error::other(state.error.as_deref().unwrap_or("the name has no address")))
        } else {
            Ok(state.addresses.clone())
        }
    }

    fn want(&self, host: &str) -> watch::Receiver<LookupCache> {
        let mut all = self.all();
        if all.len() >= NAMES_MAX && !all.contains_key(host) {
            let oldest =
                all.iter().min_by_key(|(_, name)| name.wanted).map(|(host, _)| host.clone());
            all.remove(&oldest.unwrap_or_default());
        }
        let new = || Name { wanted: Instant::now(), state: watch::Sender::default() };
        let name = all.entry(host.to_owned()).or_insert_with(new);
        name.wanted = Instant::now();
        self.begin(host, &name.state);
        name.state.subscribe()
    }

    /// Begins a lookup, unless one runs. The caller holds the lock.
    fn begin(&self, host: &str, state: &watch::Sender<LookupCache>) {
        if state.borrow().running_since.is_some() {
            return;
        }
        let began = Instant::now();
        state.send_modify(|state| state.running_since = Some(began));
        let end = move |state: &mut LookupCache, found: io::Result<Vec<SocketAddr>>| {
            (state.running_since, state.took) = (None, began.elapsed());
            state.error = found
                .map(|addresses| state.addresses = addresses)
                .err()
                .map(|error| error.to_string());
        };
        let resolver = Arc::clone(&self.resolver);
        let host = host.to_owned();
        let shared = state.clone();
        let look_up = move || {
            let found = resolver(&host);
            shared.send_modify(|state| end(state, found));
        };
        if let Err(error) =
            std::thread::Builder::new().name("dlog-lookup".to_owned()).spawn(look_up)
        {
            state.send_modify(|state| end(state, Err(error)));
        }
    }

    fn troubles(&self) -> Vec<(String, String)> {
        let trouble = |(host, name): (&String, &Name)| {
            let trouble = name.state.borrow().trouble()?;
            self.begin(host, &name.state);
            Some((host.clone(), trouble))
        };
        self.all()
            .iter()
            .filter(|(_, name)| name.wanted.elapsed() < WANTED_FOR)
            .filter_map(trouble)
            .collect()
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<String, Name>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    type Answer = io::Result<Vec<SocketAddr>>;

    fn at(last: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, last], 0))]
    }

    /// Names whose lookups wait for the test's answers. A second lookup at once would fail.
    fn names() -> (Names, mpsc::Sender<Answer>) {
        let (answer, answers) = mpsc::channel();
        let answers = Mutex::new(answers);
        let resolver = move |_: &str| {
            answers.try_lock().expect("one at a time").recv().map_err(io::Error::other)?
        };
        (Names::new(resolver), answer)
    }

    async fn finish(names: &Names, answers: &mpsc::Sender<Answer>, answer: Answer) {
        let mut state = names.want("n2");
        answers.send(answer).expect("the resolver exists");
        state.wait_for(|state| state.running_since.is_none()).await.expect("the name is kept");
    }

    #[tokio::test]
    async fn a_lookup_outlives_its_callers_and_its_result_serves_during_the_next() {
        let (names, answers) = names();
        for _ in 0..3 {
            assert!(timeout(Duration::from_millis(1), names.look_up("n2")).await.is_err());
        }
        finish(&names, &answers, Ok(at(1))).await;
        assert_eq!(names.look_up("n2").await.expect("the known address"), at(1));
        finish(&names, &answers, Ok(at(2))).await;
        assert_eq!(names.look_up("n2").await.expect("the new address"), at(2));
    }

    #[tokio::test]
    async fn a_failure_is_reported_and_keeps_the_last_address() {
        let (names, answers) = names();
        answers.send(Err(io::Error::other("no such name"))).expect("the resolver exists");
        assert_eq!(
            names.look_up("n2").await.expect_err("nothing is known").to_string(),
            "no such name"
        );
        finish(&names, &answers, Ok(at(1))).await;
        finish(&names, &answers, Err(io::Error::other("no server"))).await;
        assert_eq!(names.troubles(), [("n2".to_owned(), "its lookup fails: no server".to_owned())]);
        assert_eq!(names.look_up("n2").await.expect("the last address"), at(1));
    }

    #[tokio::test]
    async fn any_of_a_hosts_addresses_will_do() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let open = listener.local_addr().expect("bound");
        let closed = SocketAddr::from(([127, 0, 0, 2], open.port()));
        assert_eq!(
            connect_to_any(&[closed, open]).await.and_then(|stream| stream.peer_addr()).ok(),
            Some(open)
        );
        let refused = connect_to_any(&[closed, closed]).await.expect_err("nobody listens");
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    }
}
