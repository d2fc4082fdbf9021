//! The three clients, against a server on loopback that gives prepared answers.

use crate::{Credentials, Location, ObjectStore};
use dlog_core::object_store::StoreError;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::thread::JoinHandle;

const SCHEMES: [&str; 3] = ["s3", "gs", "az"];

/// Every secret contains `hunter`.
fn environment(name: &str) -> Option<String> {
    let value = match name {
        "AWS_ACCESS_KEY_ID" => "hunter1",
        "AWS_SECRET_ACCESS_KEY" => "hunter2",
        "AZURE_STORAGE_ACCOUNT_NAME" => "account",
        "AZURE_STORAGE_SAS_TOKEN" => "sv=1&sig=hunter3",
        "GOOGLE_SERVICE_ACCOUNT_KEY" => {
            r#"{"private_key": "hunter4", "private_key_id": "", "client_email": "", "disable_oauth": true}"#
        }
        _ => return None,
    };
    Some(value.to_owned())
}

/// A store whose server answers one request with each status and body, and then closes its port.
/// The thread returns the first lines of the requests.
fn store(scheme: &str, answers: &[(u16, &str)]) -> (ObjectStore, JoinHandle<Vec<String>>) {
    let (endpoint, server) = server(answers);
    let location = Location::with_environment(
        &format!("{scheme}://b/p"),
        Some(&endpoint),
        Credentials::Env,
        &environment,
    );
    (ObjectStore::open(&location.expect("valid")).expect("opens"), server)
}

fn server(answers: &[(u16, &str)]) -> (String, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
    let answers: Vec<(u16, String)> =
        answers.iter().map(|(status, body)| (*status, (*body).to_owned())).collect();
    let answer = move |(status, body): (u16, String)| {
        let (mut socket, _) = listener.accept().expect("a connection");
        let lines = BufReader::new(&socket).lines().map_while(Result::ok);
        let mut head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        write!(
            socket,
            "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-type: multipart/mixed; boundary=b\r\n\
             content-length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("sent");
        head.remove(0)
    };
    (endpoint, std::thread::spawn(move || answers.into_iter().map(answer).collect()))
}

#[tokio::test]
async fn the_failure_of_a_token_service_is_not_blamed_on_the_store() {
    let (endpoint, server) = server(&[(400, "hunter9"), (400, "hunter9")]);
    let environment = |name: &str| match name {
        "AZURE_STORAGE_ACCOUNT_NAME" => Some("account".to_owned()),
        "IDENTITY_ENDPOINT" => Some(endpoint.clone()),
        _ => None,
    };
    let location =
        Location::with_environment("az://b/p", Some(&endpoint), Credentials::Machine, &environment);
    let store = ObjectStore::open(&location.expect("valid")).expect("opens");
    let refused = store.get("k", None).await.expect_err("no token").to_string();
    server.join().expect("no panic");
    let unreachable = store.list("f", "").await.expect_err("no token").to_string();
    for (text, why) in [(refused, "it answered 400"), (unreachable, "refused")] {
        assert!(
            text.contains("no token for the store could be obtained from Azure's metadata service"),
            "{text}"
        );
        assert!(
            text.contains(why) && !text.contains("hunter") && !text.contains("region"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn only_a_missing_object_is_not_found() {
    for (scheme, no_bucket) in
        SCHEMES.into_iter().zip(["NoSuchBucket", "NoSuchBucket", "ContainerNotFound"])
    {
        let body = format!("<Error><Code>{no_bucket}</Code></Error>");
        let (store, server) = store(scheme, &[(404, ""), (404, &body), (404, ""), (416, "")]);
        assert!(matches!(store.get("k", None).await, Err(StoreError::NotFound(_))), "{scheme}");
        let error = store.get("k", None).await;
        assert!(
            matches!(&error, Err(StoreError::Failed(text)) if text.contains("create the bucket")),
            "{error:?}"
        );
        assert!(matches!(store.list("f", "").await, Err(StoreError::Failed(_))), "{scheme}");
        assert_eq!(store.get("k", Some(10..20)).await.expect("behind the end"), "");
        let request = server.join().expect("no panic").remove(0).replace("%2F", "/");
        assert!(request.starts_with("GET /b/p/k"), "{request}");
    }
}

#[tokio::test]
async fn the_status_of_a_deletion_is_read_in_every_cloud() {
    for scheme in SCHEMES {
        let held = if scheme == "az" { 409 } else { 403 };
        for status in [404, 403, held, 503] {
            let batch = format!(
                "--b\r\nContent-Type: application/http\r\nContent-ID: 0\r\n\r\n\
                 HTTP/1.1 {status} hunter\r\nContent-Length: 0\r\n\r\n--b--\r\n"
            );
            let answer = if scheme == "az" { (202, batch.as_str()) } else { (status, "") };
            // The library repeats a request once if the store is busy.
            let (store, server) = store(scheme, &vec![answer; if answer.0 == 503 { 2 } else { 1 }]);
            let result = store.delete("k").await;
            let is_right = match status {
                404 => result.is_ok(),
                503 => matches!(result, Err(StoreError::Busy(_))),
                _ => matches!(result, Err(StoreError::Refused(_))),
            };
            assert!(is_right && !format!("{result:?}").contains("hunter"), "{scheme}: {result:?}");
            let request = server.join().expect("no panic").remove(0);
            assert_eq!(request.starts_with("DELETE"), scheme != "az", "{request}");
        }
    }
}

#[tokio::test]
async fn a_refused_object_and_a_busy_store_are_told_apart() {
    for (scheme, status, code, busy) in
        [("s3", 403, "InvalidObjectState", 503), ("az", 409, "BlobArchived", 408)]
    {
        let body = format!("<Error><Code>{code}</Code></Error>");
        let (store, _server) = store(scheme, &[(status, &body), (busy, ""), (busy, "")]);
        let error = store.get("k", None).await;
        assert!(
            matches!(&error, Err(StoreError::Refused(text)) if text.contains("archive class")),
            "{error:?}"
        );
        assert!(matches!(store.list("f", "").await, Err(StoreError::Busy(_))), "{scheme}");
    }
}

#[tokio::test]
async fn errors_have_no_secret_that_a_server_echoes() {
    let echo = "<Error><Code>SignatureDoesNotMatch</Code><Id>hunter1</Id><Signature>hunter9</Signature></Error>";
    for scheme in SCHEMES {
        let (store, server) = store(scheme, &[(403, echo), (400, "hunter9")]);
        let mut errors = vec![store.get("k", None).await.err(), store.list("f", "").await.err()];
        server.join().expect("no panic");
        errors.push(store.get("k", None).await.err());
        for (error, says) in
            errors.into_iter().zip(["403 SignatureDoesNotMatch; check", "400; check", "refused"])
        {
            let text = error.expect("a failure").to_string();
            assert!(text.contains(says) && !text.contains("hunter"), "{text}");
        }
    }
}

#[tokio::test]
async fn a_listing_follows_its_pages_and_keeps_to_its_offset() {
    let object = |name: &str| {
        format!(
            "<Contents><Key>p/f/{name}</Key><Size>3</Size><LastModified>1970-01-01T00:00:01Z</LastModified></Contents>"
        )
    };
    let page = |content: String| format!("<ListBucketResult>{content}</ListBucketResult>");
    let first =
        page(object("a") + &object("b") + "<NextContinuationToken>next</NextContinuationToken>");
    let (store, server) = store("s3", &[(200, &first), (200, &page(object("c")))]);
    let listed = store.list("f", "a").await.expect("listed");
    let listed: Vec<_> = listed
        .iter()
        .map(|object| (object.name.as_str(), object.bytes, object.modified.0))
        .collect();
    assert_eq!(listed, [("b", 3, 1000), ("c", 3, 1000)]);
    let requests = server.join().expect("no panic");
    assert!(
        requests[0].contains("start-after=p%2Ff%2Fa") && requests[1].contains("token=next"),
        "{requests:?}"
    );
}

#[test]
fn a_malformed_key_is_refused_and_not_shown() {
    for (url, bad, value) in [
        ("az://b", "AZURE_STORAGE_ACCOUNT_KEY", "hunter!"),
        ("gs://b", "GOOGLE_SERVICE_ACCOUNT_KEY", r#""{\"private_key\": \"hunter\"}""#),
    ] {
        let environment =
            |name: &str| if name == bad { Some(value.to_owned()) } else { environment(name) };
        let location = Location::with_environment(
            url,
            Some("http://127.0.0.1:1"),
            Credentials::Env,
            &environment,
        );
        let error = location.expect_err(bad);
        assert!(error.contains(bad) && !error.contains("hunter"), "{error}");
    }
}
