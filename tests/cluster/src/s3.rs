//! [`S3`]: an imitation of S3 on loopback, over a folder. A test can refuse or delay single
//! requests, which no real server offers. It checks no signature.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::thread;

/// For `--tier`.
pub const URL: &str = "s3://bucket";

/// Gets the method, with `LIST` for listings, and the key or prefix. It may sleep, and may return
/// the status and the error code to answer with.
type Rule = dyn Fn(&str, &str) -> Option<(u16, &'static str)> + Send + Sync;

pub struct S3 {
    /// For `--tier-endpoint`.
    pub endpoint: String,
    shared: Arc<Shared>,
}

struct Shared {
    root: PathBuf,
    rule: Mutex<Arc<Rule>>,
}

impl S3 {
    /// Keeps the objects below `root`.
    pub fn start(root: &Path) -> S3 {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
        let shared =
            Arc::new(Shared { root: root.to_owned(), rule: Mutex::new(Arc::new(|_, _| None)) });
        let weak = Arc::downgrade(&shared);
        thread::spawn(move || {
            for socket in listener.incoming().flatten().take_while(|_| weak.strong_count() > 0) {
                let weak = weak.clone();
                thread::spawn(move || serve(&weak, &socket));
            }
        });
        S3 { endpoint, shared }
    }

    /// The variables with which nodes and commands find it.
    pub fn variables(&self) -> Vec<(String, String)> {
        let all = [
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_ENDPOINT_URL", &self.endpoint),
        ];
        all.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }

    pub fn set_rule(
        &self,
        rule: impl Fn(&str, &str) -> Option<(u16, &'static str)> + Send + Sync + 'static,
    ) {
        *self.shared.rule.lock().expect("no holder panics") = Arc::new(rule);
    }
}

fn serve(shared: &Weak<Shared>, mut socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let mut reader = BufReader::new(socket);
    loop {
        let head = Vec::from_iter(
            reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()),
        );
        let (Some(first), Some(shared)) = (head.first(), shared.upgrade()) else { return Ok(()) };
        let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
        let mut body = vec![
            0;
            header("content-length: ")
                .map_or(0, |length| length.parse().expect("a length"))
        ];
        reader.read_exact(&mut body)?;
        let (status, headers, body) = shared.answer(first, header("range: bytes="), &body);
        let head = format!(
            "HTTP/1.1 {status} X\r\netag: \"1\"\r\ncontent-length: {}\r\n{headers}\r\n",
            body.len()
        );
        socket.write_all(&[head.as_bytes(), &body].concat())?;
    }
}

impl Shared {
    /// The status, further headers, and the body.
    fn answer(&self, line: &str, range: Option<&str>, body: &[u8]) -> (u16, String, Vec<u8>) {
        let words = Vec::from_iter(
            line.split(' ').map(|word| word.replace("%2F", "/").replace("%3D", "=")),
        );
        let (path, query) = words[1].split_once('?').unwrap_or((&words[1], ""));
        let parameter =
            |name| query.split('&').find_map(|pair| pair.strip_prefix(name)).unwrap_or_default();
        let (method, key) = match query {
            "" => (words[0].as_str(), path.trim_start_matches("/bucket/")),
            _ => ("LIST", parameter("prefix=")),
        };
        let error = |status, code| {
            (status, String::new(), format!("<Error><Code>{code}</Code></Error>").into_bytes())
        };
        let rule = Arc::clone(&self.rule.lock().expect("no holder panics"));
        if let Some((status, code)) = rule(method, key) {
            return error(status, code);
        }
        let file = self.root.join(key);
        let done = match method {
            "LIST" => return (200, String::new(), self.list(key).into_bytes()),
            "PUT" => self.put(&file, body),
            "DELETE" => fs::remove_file(file).or(Ok(())),
            _ => {
                let Ok(bytes) = fs::read(file) else { return error(404, "NoSuchKey") };
                let Some((first, last)) = range.and_then(|range| range.split_once('-')) else {
                    return (200, String::new(), bytes);
                };
                let [first, last] =
                    [first, last].map(|number| number.parse::<usize>().expect("a position"));
                let Some(part) =
                    bytes.get(first..bytes.len().min(last + 1)).filter(|part| !part.is_empty())
                else {
                    return error(416, "InvalidRange");
                };
                let header = format!(
                    "content-range: bytes {first}-{}/{}\r\n",
                    first + part.len() - 1,
                    bytes.len()
                );
                return (206, header, part.to_vec());
            }
        };
        done.map_or_else(|_| error(500, "InternalError"), |()| (200, String::new(), Vec::new()))
    }

    fn put(&self, file: &Path, body: &[u8]) -> io::Result<()> {
        fs::create_dir_all(file.parent().unwrap_or(&self.root))?;
        let mut new = tempfile::NamedTempFile::new_in(&self.root)?;
        new.write_all(body)?;
        Ok(new.persist(file).map(drop)?)
    }

    /// One page with everything. dlog copes with a server that ignores `start-after`.
    fn list(&self, prefix: &str) -> String {
        let entries = fs::read_dir(self.root.join(prefix)).into_iter().flatten().flatten().filter_map(|entry| {
            let (key, metadata) = (format!("{prefix}{}", entry.file_name().display()), entry.metadata().ok()?);
            Some(match metadata.is_dir() {
                true => format!("<CommonPrefixes><Prefix>{key}/</Prefix></CommonPrefixes>"),
                false => format!(
                    "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                    metadata.len()
                ),
            })
        });
        format!("<ListBucketResult>{}</ListBucketResult>", String::from_iter(entries))
    }
}
