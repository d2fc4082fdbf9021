//! Changes the number of a topic's replicas. The catalogue stores the number, and the planner
//! carries it out. A change that couldn't be completed now is refused.

use super::room::Rooms;
use super::{batch, invalid_argument, refuse_setting, request_id};
use crate::api::lookup;
use crate::cluster::report;
use crate::state::context::NodeContext;
use crate::state::view::{ClusterView, DAMAGE};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::REPLICAS_PER_PARTITION_MAX;
use dlog_core::{ReplicaId, text};
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{
    ChangeReplicasRequest, ChangeReplicasResponse, NodeReportRequest, ReplicaChange,
};
use dlog_replication::catalogue::{PartitionInfo, TopicInfo};
use dlog_replication::planner::destined;
use dlog_replication::settings::MIN_IN_SYNC;
use dlog_replication::{AlterTopic, Catalogue, CommandBody, SettingChanges};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::Instant;

/// Changes the number of replicas of a topic, and returns the plan. With `dry_run`, only returns
/// it.
///
/// # Errors
/// The rejection by the catalogue; `unsupported` until the upgrade is finished; `unsafe_refused`
/// and `no_leader` if the cluster's state doesn't allow the change; those of group 0.
pub async fn change_replicas(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: ChangeReplicasRequest,
) -> Result<ChangeReplicasResponse, ErrorDetail> {
    let id = request_id(request.request_id.as_deref())?;
    let wanted = TopicRef::try_from(request.topic.clone())?;
    lookup::check_permission(caller, Operation::Alter, &context.catalogue(), &wanted)?;
    if !request.config.is_empty() {
        lookup::check_permission(caller, Operation::AlterConfigs, &context.catalogue(), &wanted)?;
    }
    if !(1..=REPLICAS_PER_PARTITION_MAX).contains(&request.replicas) {
        let text = format!(
            "a partition has 1 to {REPLICAS_PER_PARTITION_MAX} replicas, not {}",
            request.replicas
        );
        return Err(invalid_argument(text));
    }
    let catalogue = context.confirmed_catalogue(Instant::now()).await?;
    let topic = lookup::topic(&catalogue, &wanted)?;
    let body = to_command(topic, &request)?;
    super::partitioner::check_change(context, &catalogue, topic, &request.config).await?;
    let (outcomes, altered) =
        batch::run(context, caller, &catalogue, vec![Ok((None, body.clone()))], true).await;
    batch::only(outcomes)?;
    let logs = catalogue.partitions_of(topic.topic).map(|partition| partition.log.0).collect();
    let reports =
        report::gather(context, &NodeReportRequest { logs, ..NodeReportRequest::default() }).await;
    let view = ClusterView::new(reports, &catalogue);
    let plan = plan(&altered, &view, topic)?;
    if !request.dry_run {
        batch::only(batch::run(context, caller, &catalogue, vec![Ok((id, body))], false).await.0)?;
    }
    Ok(plan)
}

fn to_command(
    topic: &TopicInfo,
    request: &ChangeReplicasRequest,
) -> Result<CommandBody, ErrorDetail> {
    let replicas = request.replicas;
    let changes = topic.settings.changes(&request.config, replicas).map_err(refuse_setting)?;
    topic.settings.altered(&changes).map_err(refuse_setting)?.check_guarantees(replicas).map_err(
        |error| {
            let flags = format!("--replicas {replicas} --config {MIN_IN_SYNC}=");
            let both = text::command("dlog topic alter", &[topic.name.as_str()], &flags);
            invalid_argument(format!(
                "a setting of the topic doesn't fit: {error}. `{both}` removes it in the same step"
            ))
        },
    )?;
    let SettingChanges { settings, defaults, inherited } = changes;
    let name = topic.name.to_string();
    let settings = Some(settings);
    let alter = AlterTopic {
        name,
        topic: topic.topic.0,
        settings,
        defaults,
        inherited,
        replicas,
        ..AlterTopic::default()
    };
    Ok(CommandBody::AlterTopic(alter))
}

/// What the planner will do. `altered` has the new number, and `before` is the topic without it.
fn plan(
    altered: &Catalogue,
    view: &ClusterView,
    before: &TopicInfo,
) -> Result<ChangeReplicasResponse, ErrorDetail> {
    let topic = lookup::topic(altered, &TopicRef::Id(before.topic))?;
    if topic.replicas < before.replicas {
        check_undamaged(altered, view, topic)?;
    }
    let end = destined(altered.clone(), &view.seen(BTreeSet::new()));
    if topic.replicas > before.replicas {
        Rooms::of(view.reports()).check_change(altered, &end)?;
    }
    let names =
        |set: &[ReplicaId]| set.iter().map(|replica| altered.node_name(replica.node())).collect();
    let mut partitions = Vec::new();
    for (now, then) in altered.partitions_of(topic.topic).zip(end.partitions_of(topic.topic)) {
        // Repeating a change must always work, and so must going back from one that is stuck.
        let is_new =
            topic.replicas != before.replicas && now.confirmed.len() != topic.replicas as usize;
        if is_new && then.intended.len() != topic.replicas as usize {
            return Err(hindrance(altered, view, topic, now));
        }
        let added =
            then.intended.iter().filter(|replica| !now.confirmed.contains(replica)).count() as u64;
        if then.intended.len() != now.confirmed.len() {
            let bytes = added * view.best(now.log).map_or(0, |replica| replica.bytes);
            let from = names(&now.confirmed);
            let to = names(&then.intended);
            partitions.push(ReplicaChange { partition: now.index.0, from, to, bytes });
        }
    }
    Ok(ChangeReplicasResponse {
        before: before.replicas,
        config: topic.settings.listed(),
        partitions,
    })
}

/// The replica that would be removed may be the only one from which another can be repaired.
fn check_undamaged(
    catalogue: &Catalogue,
    view: &ClusterView,
    topic: &TopicInfo,
) -> Result<(), ErrorDetail> {
    let prefix = format!("{}/", topic.name);
    let mut troubles = catalogue
        .nodes()
        .filter_map(|info| view.node(info.node))
        .flat_map(|report| &report.troubles);
    let Some(damage) = troubles
        .find(|one| DAMAGE.contains(&one.code.as_str()) && one.subject.starts_with(&prefix))
    else {
        return Ok(());
    };
    let text = format!(
        "{} reports {}, so removing a replica could lose records; see `dlog cluster health`",
        damage.subject, damage.code
    );
    Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text))
}

/// Why a partition can't get its topic's number of replicas now.
fn hindrance(
    catalogue: &Catalogue,
    view: &ClusterView,
    topic: &TopicInfo,
    partition: &PartitionInfo,
) -> ErrorDetail {
    let name = format!("{}/{}", topic.name, partition.index);
    if view.leader(partition.log).is_none() {
        let text = format!(
            "{name} has no leader, and only a leader can change its replicas; start its nodes first"
        );
        return ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Service, text)
            .with_retry_after_ms(200);
    }
    let silent =
        catalogue.nodes().filter(|info| info.takes_replicas() && view.node(info.node).is_none());
    let silent = Vec::from_iter(silent.map(|info| info.name.as_str())).join(", ");
    let silent = if silent.is_empty() { "another node" } else { &silent };
    let text = format!(
        "too few nodes answer to give {name} {} replicas; start {silent} first",
        topic.replicas
    );
    ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, catalogue};
    use dlog_core::NodeId;
    use dlog_protocol::v1::{NodeReportResponse, NodeTrouble, ReplicaReport};
    use dlog_replication::command::NodeSet;
    use dlog_replication::{CreateTopic, TopicSettings};

    /// Three nodes, and a topic `t` whose only partition is on `nodes`.
    fn with_topic(nodes: &[u32], settings: &[&str]) -> Catalogue {
        let mut catalogue = catalogue();
        let create = CreateTopic {
            name: "t".into(),
            replicas: nodes.len() as u32,
            settings: Some(TopicSettings::parse(settings).expect("valid")),
            assignment: vec![NodeSet { nodes: nodes.to_vec() }],
            ..CreateTopic::default()
        };
        apply(&mut catalogue, CommandBody::CreateTopic(create));
        catalogue
    }

    /// Node 1 leads `t` with 100 bytes if it is alive, and reports damage to these subjects.
    fn view(catalogue: &Catalogue, alive: &[u32], damaged: &[&str]) -> ClusterView {
        let partition = catalogue.partitions().last().expect("that of t");
        let (log, replica) = (partition.log.0, partition.preferred.0);
        let in_sync = partition.confirmed.iter().map(|replica| replica.0).collect();
        let leader = ReplicaReport {
            log,
            replica,
            leader: Some(replica),
            in_sync,
            bytes: 100,
            ..Default::default()
        };
        let damage = |subject: &&str| NodeTrouble {
            code: DAMAGE[0].into(),
            subject: (*subject).into(),
            ..Default::default()
        };
        let troubles = damaged.iter().map(damage).collect();
        let report = NodeReportResponse { replicas: vec![leader], troubles, ..Default::default() };
        let reports =
            (1..=3).map(|node| (NodeId(node), alive.contains(&node).then(|| report.clone())));
        ClusterView::new(reports.collect(), catalogue)
    }

    fn ask(
        catalogue: &Catalogue,
        view: &ClusterView,
        replicas: u32,
        config: &[(&str, &str)],
    ) -> Result<Vec<ReplicaChange>, ErrorDetail> {
        let config =
            config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let request =
            ChangeReplicasRequest { replicas, config, ..ChangeReplicasRequest::default() };
        let (topic, mut altered) =
            (catalogue.topic_by_name("t").expect("created"), catalogue.clone());
        batch::try_out(&mut altered, to_command(topic, &request)?)?;
        Ok(plan(&altered, view, topic)?.partitions)
    }

    #[test]
    fn more_replicas_need_a_leader_and_nodes_that_answer() {
        let catalogue = with_topic(&[1], &[]);
        let with =
            |alive: &[u32], replicas| ask(&catalogue, &view(&catalogue, alive, &[]), replicas, &[]);
        let planned = with(&[1, 2, 3], 3).expect("possible").remove(0);
        assert_eq!(
            (planned.from.join(","), planned.to.join(","), planned.bytes),
            ("n1".into(), "n1,n2,n3".into(), 200)
        );
        let error = with(&[1, 2], 3).expect_err("n3 is down");
        assert!(
            error.code == ErrorCode::UnsafeRefused && error.message.contains("start n3"),
            "{error}"
        );
        assert_eq!(with(&[2, 3], 2).expect_err("n1 is down").code, ErrorCode::NoLeader);
        assert_eq!(with(&[2, 3], 1), Ok(Vec::new()), "it has that many");
    }

    #[test]
    fn no_replica_goes_while_one_is_damaged() {
        let catalogue = with_topic(&[1, 2, 3], &[]);
        let with = |damaged| ask(&catalogue, &view(&catalogue, &[1, 2, 3], &[damaged]), 1, &[]);
        assert_eq!(with("t/0 on n1").expect_err("refused").code, ErrorCode::UnsafeRefused);
        assert_eq!(with("other/0 on n1").expect("another topic")[0].to, ["n1"]);
    }

    #[test]
    fn the_planner_sees_which_partition_is_damaged() {
        let catalogue = with_topic(&[1, 2, 3], &[]);
        let log = catalogue.partitions().last().expect("that of t").log;
        let seen = |subject| view(&catalogue, &[1, 2, 3], &[subject]).seen(BTreeSet::new()).damaged;
        assert_eq!(seen("t/0 on n1"), BTreeSet::from([log]));
        assert_eq!(seen("t/0"), BTreeSet::from([log]));
        assert!(seen("other/0 on n1").is_empty());
    }

    #[test]
    fn the_minimum_in_sync_must_fit_the_new_number() {
        let catalogue = with_topic(&[1], &["min.insync.replicas=1"]);
        let view = view(&catalogue, &[1, 2, 3], &[]);
        let error = ask(&catalogue, &view, 2, &[]).expect_err("two need both");
        assert!(
            error
                .message
                .contains("`dlog topic alter t --replicas 2 --config min.insync.replicas=`"),
            "{error}"
        );
        ask(&catalogue, &view, 2, &[(MIN_IN_SYNC, "")]).expect("removed in the same step");
        ask(&catalogue, &view, 3, &[]).expect("a majority is more than it asks for");
        ask(&catalogue, &view, 3, &[(MIN_IN_SYNC, "3")]).expect_err("more than a majority");
    }
}
