//! A [`Remote`] on a real folder.

use super::*;
use dlog_store::{Credentials, Location};

const ID: u128 = 7;

fn remote() -> (tempfile::TempDir, Arc<Remote>) {
    let root = tempfile::tempdir().expect("a folder");
    let location =
        Location::new(&format!("file://{}", root.path().display()), None, Credentials::Env);
    let config = TierConfig { rate: 1, ..TierConfig::new(location.expect("valid")) };
    (root, Remote::start(&config, ClusterId([1; 16]), Arc::default()).expect("starts"))
}

#[tokio::test]
async fn only_the_marked_store_is_usable() {
    let (_root, remote) = remote();
    remote.usable().await.expect_err("there is no id");
    assert_eq!(remote.trouble(), None, "but the store answers");

    remote.expect(Some(ID));
    let error = remote.usable().await.expect_err("there is no mark").to_string();
    assert!(error.contains("isn't this cluster's store"), "{error}");
    assert_eq!(remote.trouble().map(|(_, error)| error), Some(error));

    remote.put(&keys::store(ID), Bytes::new()).await.expect("written");
    remote.verify().await.expect("the right store");
    remote.usable().await.expect("without a request");
    let counts = remote.metrics.tier.of(Request::Verify);
    assert_eq!((counts.sent.get(), counts.failed.get(), remote.trouble()), (3, 1, None));
}

#[test]
fn nothing_is_written_to_the_wrong_store() {
    let (root, remote) = remote();
    remote.expect(Some(ID));
    remote.blocking().put("logs/1/a", Bytes::new()).expect_err("there is no mark");
    assert_eq!(std::fs::read_dir(root.path()).expect("listed").count(), 0);
}

#[test]
fn only_a_good_upload_ends_the_trouble_of_a_bad_one() {
    let (_root, remote) = remote();
    remote.expect(Some(ID));
    remote.handle.block_on(remote.put(&keys::store(ID), Bytes::new())).expect("written");
    let (store, bytes) = (remote.blocking(), Bytes::from("frames"));
    store
        .put_verified(&format!("{}/a", keys::store(ID)), &bytes)
        .expect_err("the mark is no folder");
    remote.handle.block_on(remote.put("probe", Bytes::new())).expect("written");
    assert!(remote.trouble().is_some());
    store.put_verified("logs/1/a", &bytes).expect("the other key does not hold it up");
    assert_eq!(remote.trouble(), None);
}

#[tokio::test]
async fn a_stop_ends_waiting_and_later_requests() {
    let (_root, remote) = remote();
    remote.put("a", vec![0; 3600].into()).await.expect("this uses up the rate for an hour");
    remote.put("b", Bytes::from("probe")).await.expect("a small one doesn't wait");
    let (waiting, ()) =
        tokio::join!(biased; remote.put("c", vec![0; 3600].into()), async { remote.stop() });
    let later =
        tokio::task::spawn_blocking(move || remote.blocking().verify()).await.expect("no panic");
    for result in [waiting, later] {
        assert_eq!(result.expect_err("stopped").to_string(), "the node is stopping");
    }
}
