//! A program that handles many records at once, with `messages()`.

use super::life::Life;
use super::{groups, nodes};
use dlog_client::{Client, ClientOptions, Error, Message, SharedOptions};
use dlog_cluster_tests::wait;
use futures_util::TryStreamExt;

/// A group that the user owns.
const GROUP: &str = "app.workers";

/// Takes some records of a topic, holds them while a leader moves, and finishes them last.
pub fn finish_a_topic(life: &mut Life) {
    let topic = life.some_topic();
    life.note(format!("workers finish {} out of order", topic.name));
    let options = ClientOptions::new(life.cluster().servers().split(',')).with_timeout(wait::LONG);
    let mut shared = SharedOptions::new([topic.name]);
    (shared.follow, shared.timeout) = (false, wait::LONG);
    let wanted = Vec::from_iter(topic.rows().iter().map(|row| (row.partition, row.offset)));
    let work = async {
        let mut messages = Client::lazy(options, life.user_login())?
            .shared_consumer(GROUP, shared)
            .await?
            .messages();
        let mut held = Vec::new();
        while held.len() < wanted.len().min(5) {
            held.push(messages.try_next().await?.expect("the model has more records"));
        }
        nodes::move_leader(life);
        let mut finished = Vec::new();
        let mut finish = |message: Message| {
            finished.push((message.partition(), message.offset().0));
            message.done();
        };
        held.into_iter().rev().for_each(&mut finish);
        while let Some(message) = messages.try_next().await? {
            finish(message);
        }
        messages.close().await?;
        Ok::<_, Error>(finished)
    };
    let mut finished = tokio::runtime::Runtime::new()
        .expect("a runtime")
        .block_on(work)
        .expect("the workers go on");
    finished.sort_unstable();
    assert_eq!(finished, wanted);
    let committed = groups::committed(life.cluster(), GROUP);
    for (partition, offset) in wanted {
        let next = committed.get(&(topic.name.to_owned(), partition));
        assert!(
            next > Some(&offset),
            "{partition}/{offset} is finished, but the commit is at {next:?}"
        );
    }
    life.step(format!("group delete {GROUP} --yes"));
    // No restart, recovery or upgrade may make the other groups look abandoned.
    life.admin("group delete --idle-for 1d --yes").ok().expect_says(&["deleted 0 groups"]);
}
