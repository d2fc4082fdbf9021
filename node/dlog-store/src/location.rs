//! [`Location`]: where a store is, and how to authenticate there.
//!
//! Errors don't repeat a URL, because a wrong one may contain a password or a signature.

use crate::cloud::Cloud;
use crate::cloud::variables::{Provider, Variables};
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::str::FromStr;

/// Where the credentials for a cloud come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Credentials {
    /// Keys in the cloud's usual environment variables. No metadata service is contacted.
    #[default]
    Env,
    /// The identity of the instance or pod. Keys in the environment are ignored.
    Machine,
}

impl FromStr for Credentials {
    type Err = String;

    fn from_str(text: &str) -> Result<Credentials, String> {
        match text {
            "env" => Ok(Credentials::Env),
            "machine" => Ok(Credentials::Machine),
            _ => Err("it must be env or machine".to_owned()),
        }
    }
}

/// A store's URL with all that is needed to reach it, checked without a request.
#[derive(Clone)]
pub struct Location {
    url: String,
    pub(crate) place: Place,
}

#[derive(Clone)]
pub(crate) enum Place {
    Folder(PathBuf),
    Bucket(Bucket),
}

#[derive(Clone)]
pub(crate) struct Bucket {
    pub provider: Provider,
    pub name: String,
    /// Empty, or ends with `/`.
    pub prefix: String,
    pub endpoint: Option<String>,
    pub credentials: Credentials,
    pub variables: Variables,
}

const FORMS: &str = "the store's URL must be s3://BUCKET[/PREFIX], gs://BUCKET[/PREFIX], \
                     az://CONTAINER[/PREFIX] or file:///DIR with an absolute path";

impl Location {
    /// Parses a store's URL, and takes the cloud's variables from the environment.
    ///
    /// # Errors
    /// If the URL or the endpoint is invalid, or if keys are missing or malformed.
    pub fn new(
        url: &str,
        endpoint: Option<&str>,
        credentials: Credentials,
    ) -> Result<Location, String> {
        Location::with_environment(url, endpoint, credentials, &|name| std::env::var(name).ok())
    }

    pub(crate) fn with_environment(
        url: &str,
        endpoint: Option<&str>,
        credentials: Credentials,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Location, String> {
        let place = match url.split_once("://").ok_or(FORMS)? {
            ("file", _) if endpoint.is_some() => {
                return Err("a folder has no endpoint: remove --tier-endpoint".into());
            }
            ("file", path) if path.starts_with('/') => Place::Folder(path.into()),
            (scheme, path) => {
                let provider = Provider::of_scheme(scheme).ok_or(FORMS)?;
                let (name, prefix) = bucket_and_prefix(path)?;
                let endpoint =
                    endpoint.map(str::to_owned).or_else(|| provider.endpoint(environment));
                let endpoint = endpoint.as_deref().map(checked_endpoint).transpose()?;
                let variables = Variables::read(provider, credentials, environment)?;
                variables.check_combination(&name, endpoint.as_deref())?;
                let bucket = Bucket { provider, name, prefix, endpoint, credentials, variables };
                // Only the client can tell whether the keys are well-formed.
                Cloud::open(&bucket)?;
                Place::Bucket(bucket)
            }
        };
        Ok(Location { url: url.to_owned(), place })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.place {
            Place::Bucket(Bucket { endpoint: Some(endpoint), .. }) => {
                write!(f, "{} at {endpoint}", self.url)
            }
            _ => f.write_str(&self.url),
        }
    }
}

impl fmt::Debug for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Location({self})")
    }
}

fn bucket_and_prefix(path: &str) -> Result<(String, String), String> {
    refuse_secrets("the store's URL", path)?;
    let parts: Vec<&str> = path.trim_end_matches('/').split('/').collect();
    // A prefix may have `=`, as in `env=prod`.
    if !is_name(parts[0]) || !parts[1..].iter().all(|part| is_name(&part.replace('=', "_"))) {
        return Err(
            "the store's URL needs a bucket and, optionally, a prefix: names of letters, digits, \
             `.`, `_` and `-`, separated by `/`"
                .to_owned(),
        );
    }
    Ok((parts[0].to_owned(), parts[1..].iter().map(|part| format!("{part}/")).collect()))
}

/// The check is strict because `object_store` panics on a URL that it can't parse.
fn checked_endpoint(endpoint: &str) -> Result<String, String> {
    refuse_secrets("the store's endpoint", endpoint)?;
    let endpoint = endpoint.trim_end_matches('/');
    let rest = endpoint.strip_prefix("https://").or_else(|| endpoint.strip_prefix("http://"));
    let mut parts = rest.unwrap_or_default().split('/');
    if parts.next().is_some_and(is_host_and_port) && parts.all(is_name) {
        Ok(endpoint.to_owned())
    } else {
        Err("the store's endpoint must be https://HOST[:PORT][/PATH], or the same with http://"
            .to_owned())
    }
}

fn refuse_secrets(what: &str, url: &str) -> Result<(), String> {
    if url.contains(['@', '?']) {
        Err(format!(
            "{what} must have no user, password or query: put keys into the cloud's variables"
        ))
    } else {
        Ok(())
    }
}

fn is_name(text: &str) -> bool {
    !matches!(text, "" | "." | "..")
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

fn is_host_and_port(text: &str) -> bool {
    let host = match text.rsplit_once(':') {
        Some((host, port)) if !port.starts_with('+') && port.parse::<u16>().is_ok() => host,
        _ => text,
    };
    if let Some(address) = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return address.parse::<Ipv6Addr>().is_ok();
    }
    // In a URL, a host that ends with a number is an address, and `xn--` begins an international
    // name.
    let name = host.trim_end_matches('.').to_ascii_lowercase();
    let last = name.rsplit('.').next().unwrap_or_default();
    if last.starts_with("0x") || last.chars().all(|c| c.is_ascii_digit()) {
        host.parse::<Ipv4Addr>().is_ok()
    } else {
        is_name(host) && !name.contains("xn--")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOOPBACK: Option<&str> = Some("http://127.0.0.1:1");

    /// Every variable has the value `c2VjcmV0`, but those that would name an endpoint or a file.
    fn parse(url: &str, endpoint: Option<&str>) -> Result<Location, String> {
        let is_set = |name: &str| {
            ["AWS_ACCESS", "AWS_SECRET", "AZURE_STORAGE_ACCOUNT"]
                .iter()
                .any(|set| name.starts_with(set))
        };
        Location::with_environment(url, endpoint, Credentials::Env, &|name| {
            is_set(name).then(|| "c2VjcmV0".into())
        })
    }

    #[test]
    fn a_url_has_a_bucket_and_a_prefix() {
        for (url, expected) in [
            ("s3://b", ""),
            ("s3://b/", ""),
            ("s3://b/x/y.z/", "x/y.z/"),
            ("az://b/env=prod", "env=prod/"),
        ] {
            let location = parse(url, LOOPBACK).expect(url);
            assert_eq!(format!("{location:?}"), format!("Location({url} at http://127.0.0.1:1)"));
            let Place::Bucket(bucket) = location.place else { panic!("{url} is a bucket") };
            assert_eq!((bucket.name.as_str(), bucket.prefix.as_str()), ("b", expected));
        }
    }

    #[test]
    fn a_folder_need_not_exist_yet() {
        let location = parse("file:///no such/folder", None).expect("valid");
        assert!(
            matches!(location.place, Place::Folder(path) if path.as_os_str() == "/no such/folder")
        );
    }

    #[test]
    fn a_wrong_url_is_refused_and_not_repeated() {
        for (url, endpoint, says) in [
            ("/hunter2", None, "file:///DIR"),
            ("file://hunter2", None, "absolute"),
            ("file://user:hunter2@host/dir", None, "absolute"),
            ("file:///dir", LOOPBACK, "no endpoint"),
            ("ftp://hunter2", None, "s3://BUCKET"),
            ("s3://", LOOPBACK, "needs a bucket"),
            ("s3://b//hunter2", LOOPBACK, "needs a bucket"),
            ("s3://b/../hunter2", LOOPBACK, "needs a bucket"),
            ("s3://user:hunter2@b", LOOPBACK, "no user, password"),
            ("az://b?sig=hunter2", LOOPBACK, "or query"),
            ("s3://b", Some("http://user:hunter2@127.0.0.1:1"), "no user, password"),
            ("s3://b", Some("hunter2"), "https://HOST"),
            ("gs://b", LOOPBACK, "GOOGLE_APPLICATION_CREDENTIALS"),
        ] {
            let error = parse(url, endpoint).expect_err(url);
            assert!(error.contains(says) && !error.contains("hunter2"), "{url}: {error}");
        }
    }

    #[test]
    fn settings_that_would_be_dropped_are_refused() {
        let refusal = |endpoint, pairs: &[(&str, &str)]| {
            let keys = [("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")];
            let value = |name: &str| {
                keys.iter().chain(pairs).find(|pair| pair.0 == name).map(|pair| pair.1.to_owned())
            };
            Location::with_environment("s3://b/p", endpoint, Credentials::Env, &value)
                .err()
                .unwrap_or_default()
        };
        let (key, hosted) =
            (("AWS_SSE_KMS_KEY_ID", "k"), ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true"));
        assert!(refusal(LOOPBACK, &[key]).contains("AWS_SERVER_SIDE_ENCRYPTION=aws:kms"));
        assert!(refusal(LOOPBACK, &[hosted]).contains("must begin with the bucket"));
        assert_eq!(refusal(LOOPBACK, &[key, ("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms")]), "");
        assert_eq!(
            refusal(Some("http://b.localhost:1"), &[hosted, ("AWS_CHECKSUM_ALGORITHM", "sha256")]),
            ""
        );
    }

    #[test]
    fn an_endpoint_is_a_plain_url() {
        for good in [
            "https://localhost",
            "http://localhost.:9000/",
            "http://127.0.0.1:1/account",
            "http://[::1]:1",
        ] {
            assert_eq!(checked_endpoint(good).as_deref(), Ok(good.trim_end_matches('/')));
        }
        for bad in [
            "",
            "a b",
            "a:",
            "a:65536",
            "a:+1",
            "127.0.0.256",
            "a.0x1",
            "[::1",
            "::1",
            "xn--a",
            "a/b c",
        ] {
            assert!(checked_endpoint(&format!("http://{bad}")).is_err(), "{bad}");
        }
    }
}
