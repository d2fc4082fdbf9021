//! The store's requests, on a real folder.

use super::*;
use crate::{Credentials, Location, ObjectStore};
use std::time::SystemTime;

fn store_at(root: &Path) -> ObjectStore {
    let location = Location::new(&format!("file://{}", root.display()), None, Credentials::Env)
        .expect("valid");
    ObjectStore::open(&location).expect("opens")
}

async fn store_with(keys: &[&str]) -> (tempfile::TempDir, ObjectStore) {
    let root = tempfile::tempdir().expect("a folder");
    let store = store_at(root.path());
    for key in keys {
        store.put(key, Bytes::from("0123456789")).await.expect("written");
    }
    (root, store)
}

async fn names(store: &ObjectStore, folder: &str, after: &str) -> Vec<String> {
    let mut names: Vec<String> =
        store.list(folder, after).await.expect("listed").into_iter().map(|o| o.name).collect();
    names.sort();
    names
}

#[tokio::test]
async fn a_range_gives_the_bytes_that_are_there() {
    let (_root, store) = store_with(&["c/a"]).await;
    for (range, expected) in
        [(None, "0123456789"), (Some(2..4), "23"), (Some(8..20), "89"), (Some(15..20), "")]
    {
        assert_eq!(store.get("c/a", range).await.expect("read"), expected);
    }
    store.put("c/a", Bytes::new()).await.expect("replaced");
    assert_eq!(store.get("c/a", None).await.expect("read"), "");
    assert!(matches!(store.get("c/b", None).await, Err(StoreError::NotFound(_))));
}

#[tokio::test]
async fn a_listing_has_direct_children_only() {
    let (_root, store) = store_with(&["c/a", "c/b", "c/c", "c/logs/7/d"]).await;
    assert_eq!(names(&store, "c", "").await, ["a", "b", "c"]);
    assert_eq!(names(&store, "c", "b").await, ["c"]);
    assert!(names(&store, "missing", "").await.is_empty());
    assert_eq!(store.folders("").await.expect("listed"), ["c"]);
    assert_eq!(store.folders("c").await.expect("listed"), ["logs"]);
    let listed = store.list("c/logs/7", "").await.expect("listed");
    assert!(matches!(&listed[..], [Listed { bytes: 10, modified, .. }] if modified.0 > 0));
}

#[tokio::test]
async fn a_folder_goes_with_its_last_object() {
    let (_root, store) = store_with(&["c/logs/7/a", "c/logs/7/b"]).await;
    store.delete("c/logs/7/a").await.expect("deleted");
    assert_eq!(names(&store, "c/logs/7", "").await, ["b"]);
    store.delete("c/logs/7/b").await.expect("deleted");
    store.delete("c/logs/7/b").await.expect("a missing object is no error");
    assert!(store.folders("c").await.expect("listed").is_empty());
}

#[tokio::test]
async fn a_missing_root_is_a_failure_and_stays_missing() {
    let parent = tempfile::tempdir().expect("a folder");
    let root = parent.path().join("mount");
    let store = store_at(&root);
    for error in [
        store.put("c/a", Bytes::new()).await.err(),
        store.get("c/a", None).await.err(),
        store.list("c", "").await.err(),
        store.folders("").await.err(),
        store.delete("c/a").await.err(),
    ] {
        assert!(
            matches!(&error, Some(StoreError::Failed(text)) if text.contains("or mount it")),
            "{error:?}"
        );
    }
    assert!(!root.exists());
}

#[tokio::test]
async fn a_write_removes_what_a_crash_left_long_ago() {
    let (root, store) = store_with(&["c/a"]).await;
    let [old, new] = ["old", "new"].map(|name| root.path().join("c").join(UNFINISHED).join(name));
    File::create(&old)
        .and_then(|file| file.set_modified(SystemTime::now() - 2 * ABANDONED_AFTER))
        .expect("a file");
    File::create(&new).expect("a file");
    store.put("c/logs/7/b", Bytes::new()).await.expect("written");
    assert_eq!((old.exists(), new.exists()), (false, true));
}

#[test]
fn a_clock_that_is_ahead_of_the_file_server_removes_no_write_of_another_node() {
    let folder = tempfile::tempdir().expect("a folder");
    let [own, _other] = ["own", "other"].map(|name| {
        let file = File::create(folder.path().join(name)).expect("a file");
        file.set_modified(SystemTime::now() - 2 * ABANDONED_AFTER).expect("our own file");
        file
    });
    remove_abandoned(folder.path(), &own);
    assert!(folder.path().join("other").exists());
}

#[tokio::test]
async fn a_failed_write_leaves_nothing() {
    let (root, store) = store_with(&["c/a"]).await;
    store.put("c/a/b", Bytes::new()).await.expect_err("c/a is no folder");
    assert_eq!(fs::read_dir(root.path().join("c").join(UNFINISHED)).expect("listed").count(), 0);
}
