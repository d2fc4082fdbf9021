//! The consumer groups of a Kafka cluster, and their committed offsets.

use super::connection::Link;
use super::{Error, Kafka, Metadata, ShareGroup, address, check, share_groups, text};
use dlog_client::v1::GroupPosition;
use futures_util::future::join_all;
use kafka_protocol::ResponseError::{GroupIdNotFound, NotCoordinator};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    DescribeGroupsRequest, FindCoordinatorRequest, ListGroupsRequest, OffsetFetchRequest,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};

/// The most groups in one request.
const GROUPS_MAX: usize = 250;
/// The first version of OffsetFetch that takes many groups, from Kafka 3.0.
const MANY_GROUPS_SINCE: i16 = 8;
/// The first one that waits for transactions.
const STABLE_SINCE: i16 = 7;

pub struct Group {
    pub has_members: bool,
    /// Whether its members use `group.protocol=streams`.
    pub is_streams: bool,
    pub progress: Result<Progress, Error>,
}

pub enum Progress {
    Committed(Vec<GroupPosition>),
    Shared(ShareGroup),
}

/// A group's error code, and its offsets with theirs.
#[derive(Default)]
struct Fetched {
    codes: Vec<i16>,
    positions: Vec<GroupPosition>,
}

impl Fetched {
    fn add(
        &mut self,
        topic: &str,
        (partition, offset): (i32, i64),
        metadata: Option<&StrBytes>,
        code: i16,
    ) {
        let metadata = metadata.map(ToString::to_string).unwrap_or_default();
        let position = |offset| GroupPosition {
            topic: topic.to_owned(),
            partition: partition as u32,
            offset,
            metadata,
        };
        self.positions.extend(u64::try_from(offset).ok().map(position));
        self.codes.push(code);
    }

    fn result(self) -> Result<Vec<GroupPosition>, Error> {
        // Groups of other kinds have no committed offsets.
        let code = self.codes.iter().find(|code| ![0, GroupIdNotFound.code()].contains(code));
        check("OffsetFetch", code.copied().unwrap_or(0)).map(|()| self.positions)
    }
}

impl Kafka {
    /// The wanted groups by name, and the errors of the brokers whose groups are missing.
    ///
    /// The `named` ones are asked for even if no list has them, since lists leave out those that
    /// the login may not see. If the offsets must be `stable`, a group with some in an open
    /// transaction is an error.
    pub async fn groups(
        &self,
        metadata: &Metadata,
        is_wanted: impl Fn(&str) -> bool,
        named: &[&str],
        stable: bool,
    ) -> (BTreeMap<String, Group>, Vec<Error>) {
        let mut groups = BTreeMap::<String, Group>::new();
        let mut failures = Vec::new();
        for listed in join_all(
            metadata.brokers.iter().map(|broker| self.groups_at(broker, &is_wanted, stable)),
        )
        .await
        {
            // A group may come twice while its coordinator moves.
            for (name, group) in listed.map_err(|error| failures.push(error)).unwrap_or_default() {
                if groups.get(&name).is_none_or(|known| known.progress.is_err()) {
                    groups.insert(name, group);
                }
            }
        }
        for name in named {
            if !groups.contains_key(*name) {
                let positions =
                    self.at_coordinator(&self.link(&metadata.answered_by), name, stable).await;
                let progress = positions.map(Progress::Committed);
                groups.insert(
                    (*name).to_owned(),
                    Group { has_members: false, is_streams: false, progress },
                );
            }
        }
        (groups, failures)
    }

    async fn groups_at(
        &self,
        broker: &str,
        is_wanted: impl Fn(&str) -> bool,
        stable: bool,
    ) -> Result<Vec<(String, Group)>, Error> {
        let link = self.link(broker);
        let mut listed = link.ask(0..=4, &ListGroupsRequest::default()).await?;
        check("ListGroups", listed.error_code)?;
        listed.groups.retain(|one| is_wanted(&one.group_id));
        let mut groups = Vec::new();
        for some in listed.groups.chunks(GROUPS_MAX) {
            let names = Vec::from_iter(some.iter().map(|one| one.group_id.as_str()));
            let mut fetched = fetch(&link, &names, stable).await?;
            let busy = with_members(&link, some).await?;
            for one in some {
                let name = one.group_id.to_string();
                let progress = match fetched.remove(&name) {
                    _ if one.protocol_type.as_str() == "share" => {
                        share_groups::describe(&link, &name).await.map(Progress::Shared)
                    }
                    Some(fetched) if !fetched.codes.contains(&NotCoordinator.code()) => {
                        fetched.result().map(Progress::Committed)
                    }
                    _ => self.at_coordinator(&link, &name, stable).await.map(Progress::Committed),
                };
                let is_streams = one.protocol_type.as_str() == "streams";
                groups.push((
                    name.clone(),
                    Group { has_members: busy.contains(&name), is_streams, progress },
                ));
            }
        }
        Ok(groups)
    }

    async fn at_coordinator(
        &self,
        any: &Link,
        name: &str,
        stable: bool,
    ) -> Result<Vec<GroupPosition>, Error> {
        let found = any.ask(0..=3, &FindCoordinatorRequest::default().with_key(text(name))).await?;
        check("FindCoordinator", found.error_code)?;
        let fetched = fetch(&self.link(&address(&found.host, found.port)), &[name], stable)
            .await?
            .remove(name);
        fetched
            .ok_or_else(|| Error::Transient("the source's answer lacks the group".into()))?
            .result()
    }
}

async fn fetch(
    link: &Link,
    names: &[&str],
    stable: bool,
) -> Result<BTreeMap<String, Fetched>, Error> {
    let mut all = BTreeMap::new();
    let newest = link.newest::<OffsetFetchRequest>().await?;
    if newest >= Some(MANY_GROUPS_SINCE) {
        let group = |name: &&str| {
            OffsetFetchRequestGroup::default().with_group_id(text(name)).with_topics(None)
        };
        let request = OffsetFetchRequest::default()
            .with_groups(names.iter().map(group).collect())
            .with_require_stable(stable);
        for group in link.ask(MANY_GROUPS_SINCE..=MANY_GROUPS_SINCE, &request).await?.groups {
            let mut fetched = Fetched { codes: vec![group.error_code], ..Fetched::default() };
            for (topic, it) in group
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
            {
                fetched.add(
                    &topic.name,
                    (it.partition_index, it.committed_offset),
                    it.metadata.as_ref(),
                    it.error_code,
                );
            }
            all.insert(group.group_id.to_string(), fetched);
        }
        return Ok(all);
    }
    let request = OffsetFetchRequest::default().with_topics(None);
    let request = request.with_require_stable(stable && newest >= Some(STABLE_SINCE));
    let requests =
        Vec::from_iter(names.iter().map(|name| request.clone().with_group_id(text(name))));
    for (name, answer) in names.iter().zip(link.ask_all(2..=7, &requests).await?) {
        let mut fetched = Fetched { codes: vec![answer.error_code], ..Fetched::default() };
        for (topic, it) in answer
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
        {
            fetched.add(
                &topic.name,
                (it.partition_index, it.committed_offset),
                it.metadata.as_ref(),
                it.error_code,
            );
        }
        all.insert((*name).to_owned(), fetched);
    }
    Ok(all)
}

async fn with_members(link: &Link, groups: &[ListedGroup]) -> Result<BTreeSet<String>, Error> {
    // Kafka lists the states from 2.6 on.
    if groups.iter().all(|one| !one.group_state.is_empty()) {
        let busy =
            groups.iter().filter(|one| !["Empty", "Dead"].contains(&one.group_state.as_str()));
        return Ok(busy.map(|one| one.group_id.to_string()).collect());
    }
    let request = DescribeGroupsRequest::default()
        .with_groups(groups.iter().map(|one| one.group_id.clone()).collect());
    let described = link.ask(0..=5, &request).await?.groups;
    Ok(described
        .iter()
        .filter(|group| !group.members.is_empty())
        .map(|group| group.group_id.to_string())
        .collect())
}
