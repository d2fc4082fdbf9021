//! The web console, whose files are part of the binary. It uses the same HTTP calls as any other
//! client.

use super::response::HttpResponse;
use bytes::Bytes;
use sha2::{Digest, Sha256};
use tonic::codegen::http::{HeaderMap, Method, StatusCode, header};

macro_rules! files {
    ($($name:literal)+) => {
        /// The name and content of each file.
        const FILES: &[(&str, &[u8])] = &[$(($name, include_bytes!(concat!("../console/", $name)))),+];
    };
}

files! {
    "index.html" "app.css" "icon.svg" "api.js" "app.js" "dom.js" "format.js" "groups.js" "json.js" "keys.js"
    "login.js" "nodes.js" "overview.js" "parts.js" "plot.js" "record.js" "records.js" "search.js" "seek.js"
    "columns.js" "decoded.js" "schemas.js" "settings.js" "start.js" "topics.js" "queues.js" "deletion.js" "users.js"
    "jobs.js" "queue-settings.js"
}

/// The content security policy. It lets the browser run only these files, so text from users can't
/// run as a script.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors \
                      'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// Returns a file of the console, or `None` if it has none at this path.
pub fn answer(method: &Method, path: &str, headers: &HeaderMap) -> Option<HttpResponse> {
    let wanted = if path == "/" { "index.html" } else { path.strip_prefix('/')? };
    let (name, built_in) = FILES.iter().find(|(name, _)| *name == wanted && method.is_safe())?;
    let kind = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    let contents = edited(name).unwrap_or(Bytes::from_static(built_in));
    let digest: String = hex::encode(&Sha256::digest(&contents)[..8]);
    // The tag is weak since the file may be sent compressed or not.
    let tag = format!("W/\"{digest}\"");
    let answer = if headers.get(header::IF_NONE_MATCH).is_some_and(|known| *known == tag) {
        HttpResponse::empty().with_status(StatusCode::NOT_MODIFIED)
    } else {
        HttpResponse::new(kind, contents)
    };
    // Browsers must check for a new version each time, so that an upgrade shows at once.
    let answer = answer.with("etag", tag).with("cache-control", "no-cache");
    Some(answer.with("content-security-policy", POLICY).with("referrer-policy", "no-referrer"))
}

/// A debug build takes the files from the folder `DLOG_CONSOLE_FILES`, so a change needs no build.
fn edited(name: &str) -> Option<Bytes> {
    let folder = std::env::var_os("DLOG_CONSOLE_FILES")?;
    if !cfg!(debug_assertions) {
        return None;
    }
    std::fs::read(std::path::Path::new(&folder).join(name)).ok().map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::limits::KIB;

    #[test]
    fn it_stays_small_and_makes_no_html_of_data() {
        let bytes: usize = FILES.iter().map(|(.., contents)| contents.len()).sum();
        assert!(bytes <= 150 * KIB, "{bytes} bytes");
        for (path, contents) in FILES {
            let text = str::from_utf8(contents).expect("text");
            for way in [
                "innerHTML",
                "outerHTML",
                "insertAdjacentHTML",
                "document.write",
                "eval(",
                "style=",
                "http://www.",
                "https://",
            ] {
                // SVG's XML namespace looks like an address but is never loaded.
                let text = text.replace("http://www.w3.org/2000/svg", "");
                assert!(!text.contains(way), "{path} has {way}");
            }
        }
        let folder = std::fs::read_dir("console").expect("there is one");
        assert_eq!(folder.count(), FILES.len(), "every file is served");
    }

    #[test]
    fn what_a_browser_has_is_not_sent_again() {
        let first = answer(&Method::GET, "/", &HeaderMap::new()).expect("a page");
        let tag = first.headers[header::ETAG].clone();
        let again =
            answer(&Method::GET, "/", &HeaderMap::from_iter([(header::IF_NONE_MATCH, tag)]))
                .expect("a page");
        assert_eq!((first.status, again.status), (StatusCode::OK, StatusCode::NOT_MODIFIED));
        assert!(answer(&Method::POST, "/", &HeaderMap::new()).is_none());
        assert!(answer(&Method::GET, "/v1/health", &HeaderMap::new()).is_none());
    }
}
