//! The consumer groups of a Kafka cluster, and their committed offsets.

use super::{Error, Kafka, Metadata, address, check, text};
use dlog_client::v1::GroupPosition;
use futures_util::future::join_all;
use kafka_protocol::ResponseError::{GroupIdNotFound, NotCoordinator};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{DescribeGroupsRequest, FindCoordinatorRequest, ListGroupsRequest, OffsetFetchRequest};

pub struct Group {
    pub name: String,
    pub has_members: bool,
    pub positions: Vec<GroupPosition>,
}

impl Kafka {
    /// The wanted groups, and an error for each group or broker that is missing among them. A group
    /// may come twice while its coordinator moves.
    pub async fn groups(&self, metadata: &Metadata, is_wanted: impl Fn(&str) -> bool) -> Vec<Result<Group, Error>> {
        let of_broker = async |broker: &String| {
            let (listed, mut groups) = (self.link(broker).ask(0..=4, &ListGroupsRequest::default()).await?, Vec::new());
            check("ListGroups", listed.error_code)?;
            for one in listed.groups.into_iter().filter(|one| is_wanted(&one.group_id)) {
                groups.push(self.group(broker, one).await?);
            }
            Ok(groups)
        };
        let all = join_all(metadata.brokers.iter().map(of_broker)).await;
        all.into_iter().flat_map(|groups| groups.unwrap_or_else(|error| vec![Err(error)])).collect()
    }

    /// The outer error is the broker's, so that its other groups don't wait for it in turn.
    async fn group(&self, broker: &str, listed: ListedGroup) -> Result<Result<Group, Error>, Error> {
        let (name, mut coordinator) = (listed.group_id.to_string(), self.link(broker));
        let request = OffsetFetchRequest::default().with_group_id(text(&name)).with_topics(None);
        let mut answer = coordinator.ask(2..=7, &request).await?;
        if answer.error_code == NotCoordinator.code() {
            let found = coordinator.ask(0..=3, &FindCoordinatorRequest::default().with_key(text(&name))).await?;
            if found.error_code == 0 {
                coordinator = self.link(&address(&found.host, found.port));
                answer = coordinator.ask(2..=7, &request).await?;
            }
        }
        let has_members = match listed.group_state.as_str() {
            // Kafka lists the states from 2.6 on.
            "" => {
                let request = DescribeGroupsRequest::default().with_groups(vec![listed.group_id]);
                coordinator.ask(0..=5, &request).await?.groups.iter().any(|group| !group.members.is_empty())
            }
            state => !["Empty", "Dead"].contains(&state),
        };
        let all = answer.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.name, it)));
        // Groups of other kinds, such as share groups, have no committed offsets.
        let mut codes = all.clone().map(|(_, it)| it.error_code).chain([answer.error_code]);
        let code = codes.find(|code| ![0, GroupIdNotFound.code()].contains(code)).unwrap_or(0);
        let positions = Vec::from_iter(all.filter_map(|(topic, it)| {
            let (offset, metadata) =
                (it.committed_offset.try_into().ok()?, it.metadata.as_deref().unwrap_or_default().to_owned());
            Some(GroupPosition { topic: topic.to_string(), partition: it.partition_index as u32, offset, metadata })
        }));
        Ok(check(&format!("OffsetFetch of group {name}"), code).map(|()| Group { name, has_members, positions }))
    }
}
