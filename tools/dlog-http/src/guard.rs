//! Refuses requests from foreign web pages. Any page in a browser can send requests to this
//! machine. Browsers mark them with headers, which other programs don't send.

use super::header;
use super::problem::Problem;
use super::response::HttpResponse;
use crate::settings::Origins;
use dlog_core::error::ErrorCode;
use dlog_core::text;
use std::net::IpAddr;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{Method, StatusCode};

/// Suffixes of host names that nobody can register on the internet. So no foreign page can be
/// served under such a name.
const LOCAL_SUFFIXES: [&str; 3] = [".localhost", ".internal", ".svc"];
/// The suffix of services in Kubernetes.
const SERVICE_SUFFIX: &str = ".svc.cluster.local";

#[derive(Default)]
pub struct Guard {
    /// The sites whose pages may call.
    origins: Vec<String>,
    /// The names under which the gateway is known.
    hosts: Vec<String>,
}

/// The host of `host:port`, as it is compared.
fn name_of(address: &str) -> String {
    let host = address
        .rsplit_once(':')
        .filter(|(_, port)| port.bytes().all(|digit| digit.is_ascii_digit()));
    host.map_or(address, |(host, _)| host)
        .trim_matches(['[', ']'])
        .trim_end_matches('.')
        .to_ascii_lowercase()
}

/// The `host:port` that a request was sent to. HTTP/2 has it in the address.
fn target(request: &Parts) -> &str {
    request
        .uri
        .authority()
        .map(|authority| authority.as_str())
        .or(header(&request.headers, "host"))
        .unwrap_or_default()
}

/// Whether it is a name that Compose or Kubernetes gives to a service. It can't be registered on
/// the internet, but a neighbour in a browser's network can claim it (LLMNR, mDNS).
fn is_service(name: &str) -> bool {
    !name.contains('.') || name.ends_with(SERVICE_SUFFIX)
}

/// Whether a browser may have sent the request. A page's own GET over plain HTTP has no `Origin` or
/// `Sec-Fetch-*`, and in some browsers it can change `User-Agent`. But it can neither remove
/// `Accept-Language` nor add `Sec-Fetch-Mode`, which Node's `fetch` sends with it.
fn may_be_browser(request: &Parts) -> bool {
    let has = |name: &str| request.headers.contains_key(name);
    has("origin")
        || has("sec-fetch-site")
        || (has("accept-language") && !has("sec-fetch-mode"))
        || header(&request.headers, "user-agent").is_some_and(|agent| agent.starts_with("Mozilla/"))
}

/// The origin under which the sender knows the gateway. A proxy may have ended its TLS.
fn own_origin(request: &Parts) -> String {
    let told = header(&request.headers, "x-forwarded-proto").or(request.uri.scheme_str());
    // Browsers send this header to names other than localhost only over TLS.
    let is_tls = told == Some("https") || request.headers.contains_key("sec-fetch-site");
    format!("{}://{}", if is_tls { "https" } else { "http" }, target(request))
}

fn refused(text: String) -> Result<(), Problem> {
    Err(Problem::new(StatusCode::FORBIDDEN, ErrorCode::Unsupported, text))
}

impl Guard {
    /// `addresses` are those that the node advertises.
    pub fn new(origins: &Origins, addresses: &[&str]) -> Guard {
        let sites = origins.0.iter().filter_map(|origin| Some(origin.split_once("://")?.1));
        Guard {
            origins: origins.0.clone(),
            hosts: sites.chain(addresses.iter().copied()).map(name_of).collect(),
        }
    }

    fn allowed_origin<'a>(&self, request: &'a Parts) -> Option<&'a str> {
        header(&request.headers, "origin")
            .filter(|origin| self.origins.iter().any(|allowed| allowed == origin))
    }

    /// Whether a page of another origin has sent the request.
    pub fn is_foreign(request: &Parts) -> bool {
        match (header(&request.headers, "sec-fetch-site"), header(&request.headers, "origin")) {
            (Some(site), _) => !matches!(site, "same-origin" | "none"),
            (None, Some(origin)) => {
                origin.split_once("://").is_none_or(|(_, host)| host != target(request))
            }
            (None, None) => false,
        }
    }

    /// # Errors
    /// 403 if the request is from a foreign page that `--http-origins` doesn't name.
    pub fn check_site(&self, request: &Parts) -> Result<(), Problem> {
        if !Guard::is_foreign(request) || self.allowed_origin(request).is_some() {
            return Ok(());
        }
        let origin = header(&request.headers, "origin").unwrap_or("another site");
        refused(format!(
            "the request is from a web page of {origin}; `dlog serve --http-origins` allows that"
        ))
    }

    /// Protects against DNS rebinding: a foreign host name can resolve to this machine. Its page
    /// then looks like the console, and only the name differs.
    ///
    /// # Errors
    /// 403 if the request was sent to a name that isn't known to be this node's.
    pub fn check_host(&self, request: &Parts) -> Result<(), Problem> {
        let name = name_of(target(request));
        let is_local = name == "localhost" || LOCAL_SUFFIXES.iter().any(|end| name.ends_with(end));
        let is_known = is_local || name.parse::<IpAddr>().is_ok() || self.hosts.contains(&name);
        // HTTP/1.0 needs no host, and no browser uses it.
        if target(request).is_empty() || is_known || (is_service(&name) && !may_be_browser(request))
        {
            return Ok(());
        }
        let flag = text::flag("--http-origins", &own_origin(request));
        refused(format!(
            "{name} isn't known as this node's name: use its address, or start it with {flag}"
        ))
    }

    /// The answer to a browser that asks whether an allowed page may send a request.
    pub fn preflight(&self, request: &Parts) -> Option<HttpResponse> {
        if request.method != Method::OPTIONS {
            return None;
        }
        self.allowed_origin(request)?;
        let answer = HttpResponse::empty().with("access-control-allow-methods", "GET, POST, PUT, PATCH, DELETE").with(
            "access-control-allow-headers",
            "authorization, content-encoding, content-type, if-match, if-none-match, last-event-id",
        );
        Some(answer.with("access-control-max-age", 600))
    }

    /// Lets an allowed page read the answer, unless it has sent cookies.
    pub fn share(&self, request: &Parts, answer: HttpResponse) -> HttpResponse {
        let Some(origin) = self.allowed_origin(request) else { return answer };
        answer
            .with("access-control-allow-origin", origin)
            .with("access-control-expose-headers", "*")
            .with("vary", "origin")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::codegen::http::Request;

    fn allowed_at(address: &str, headers: &[(&str, &str)]) -> bool {
        let request = headers
            .iter()
            .fold(Request::get(address), |request, (name, value)| request.header(*name, *value));
        let request = request.body(()).expect("a request").into_parts().0;
        let guard =
            Guard::new(&"https://app.example.com".parse().expect("one"), &["db1.example.com:7411"]);
        guard.check_site(&request).and(guard.check_host(&request)).is_ok()
    }

    fn allowed(headers: &[(&str, &str)]) -> bool {
        allowed_at("/v1/health", headers)
    }

    #[test]
    fn named_origins_pass_and_http2_has_its_host_in_the_address() {
        let from = |origin| {
            allowed(&[("host", "localhost"), ("sec-fetch-site", "cross-site"), ("origin", origin)])
        };
        assert!(from("https://app.example.com") && allowed(&[("host", "app.example.com")]));
        assert!(!from("http://app.example.com") && !from("https://app.example.com.evil.example"));
        assert!(
            allowed_at("http://localhost/v1/health", &[])
                && !allowed_at("http://evil.example/v1/health", &[])
        );
    }

    #[test]
    fn only_programs_may_use_the_names_of_services() {
        for host in ["dlog", "dlog_n1:7411", "dlog.prod.svc.cluster.local.:7411"] {
            assert!(allowed(&[("host", host), ("user-agent", "curl/8.5.0")]), "{host}");
            assert!(
                allowed(&[("host", host), ("accept-language", "*"), ("sec-fetch-mode", "cors")]),
                "{host}"
            );
            let origin = format!("http://{host}");
            for mark in [
                ("origin", origin.as_str()),
                ("sec-fetch-site", "same-origin"),
                ("accept-language", ""),
                ("user-agent", "Mozilla/5.0"),
            ] {
                assert!(!allowed(&[("host", host), mark]), "{host} {mark:?}");
            }
        }
        assert!(!allowed(&[("host", "dlog.svc.cluster.local.evil.example")]));
    }

    #[test]
    fn programs_pass_and_foreign_pages_do_not() {
        for good in [
            &[][..],
            &[("host", "127.0.0.1:7411")],
            &[("host", "[::1]:7411")],
            &[("host", "localhost:7411"), ("sec-fetch-site", "same-origin")],
            &[("host", "n1.dlog.svc"), ("origin", "http://n1.dlog.svc")],
            &[("host", "DB1.example.com:80")],
        ] {
            assert!(allowed(good), "{good:?}");
        }
        for bad in [
            &[("host", "localhost:7411"), ("sec-fetch-site", "cross-site")][..],
            &[("host", "localhost:7411"), ("sec-fetch-site", "same-site")],
            &[("host", "localhost:7411"), ("origin", "http://localhost:8080")],
            &[("host", "localhost:7411"), ("origin", "null")],
            &[("host", "evil.example:7411"), ("origin", "http://evil.example:7411")],
            &[("host", "evil.example:7411")],
        ] {
            assert!(!allowed(bad), "{bad:?}");
        }
    }
}
