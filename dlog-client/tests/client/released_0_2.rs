//! All that version 0.2.0 added for programs, used once as they use it: what is missing or changed
//! fails to compile. What later versions add has no place here.

use crate::released::has;
use bytes::Bytes;
use dlog_client::{
    Acks, Admin, Client, ClientOptions, ConsumedRecord, Consumer, ConsumerOptions, Error,
    ErrorCode, GroupConsumer, Login, NotAToken, Offset, Producer, ProducerOptions, Security, Token,
    partitioner, v1,
};
use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::str::FromStr;
use std::time::Duration;

fn types() {
    has!(Login, Security, Token: Clone + Debug + Send + Sync + 'static);
    has!(GroupConsumer: Debug + Send + Unpin + 'static);
    has!(GroupConsumer: tokio_stream::Stream<Item = Result<ConsumedRecord, Error>>);
    has!(NotAToken: Copy + Eq + std::error::Error + Send + Sync + 'static);
    has!(Token: FromStr<Err = NotAToken>);
    has!(Acks: Display + FromStr);
}

async fn admin(admin: Admin) -> Result<(), Error> {
    let admin: Admin = admin.with_max_age(Duration::ZERO);
    let _: v1::ListTopicsResponse = admin.page_of_topics(v1::ListTopicsRequest::default()).await?;
    let _: v1::ListPartitionsResponse =
        admin.page_of_partitions(Some("t"), v1::ListPartitionsRequest::default()).await?;
    let _: u32 = admin.refresh_topic("t", Duration::ZERO).await?;
    let _: v1::FinishUpgradeResponse = admin.finish_upgrade(true).await?;
    let _: v1::NodeStatsResponse =
        admin.node_stats_with("n1", v1::NodeStatsRequest::default()).await?;
    let _: v1::ProduceOnceResponse = admin.append_batch("t", 0u32, Bytes::new()).await?;
    let _: Vec<Bytes> = admin.read_batches("t", 0u32, 0u64..1, 1usize).await?;
    let _: v1::AddPartitionsResponse = admin.add_partitions("t", 2u32, true).await?;
    let _: BTreeMap<u32, Offset> = admin.trim("t", &BTreeMap::from([(0u32, Offset(1))])).await?;
    let _: Vec<v1::GroupSummary> = admin.list_groups().await?;
    let _: v1::DescribeGroupResponse = admin.describe_group("g").await?;
    let () = admin.set_positions("g", vec![v1::GroupPosition::default()]).await?;
    let _: u32 = admin.delete_group("g", vec!["t".to_owned()]).await?;
    Ok(())
}

async fn security(security: Security) -> Result<(), Error> {
    let _: v1::WhoAmIResponse = security.who_am_i().await?;
    let _: v1::DescribeAccessResponse = security.describe().await?;
    let _: v1::ChangeAccessResponse = security.change(v1::ChangeAccessRequest::default()).await?;
    let _: Vec<v1::AuditEntry> = security.audit(Some("user")).await?;
    Ok(())
}

async fn program(token: Token) -> Result<(), Error> {
    let _: [Login; 2] = [Login::new("ca", Some(token.clone()))?, Login::parse("")?];
    let login: Login = Login::read("a.login")?;
    let _: (&[String], &str, Option<&str>) = (login.servers(), login.ca(), login.user());
    let _: (Option<&Token>, Option<&str>) = (login.token(), login.certificate());
    let options = ClientOptions::new(login.servers().to_vec());
    let _: Client = Client::lazy(options.clone(), Some(login.clone()))?;
    let client: Client = Client::connect_with(options, login).await?.as_caller(token)?;
    admin(client.admin()).await?;
    security(client.security()).await?;
    let _: Producer = client.fail_stop_producer(ProducerOptions::default())?;

    let consumer: Consumer =
        client.consumer_at(ConsumerOptions::new("t"), &BTreeMap::from([(0u32, Offset(1))])).await?;
    let _: BTreeMap<u32, Offset> = consumer.positions();
    let mut member: GroupConsumer =
        client.group_consumer("g", ConsumerOptions::new("t")).await?.by_hand();
    let _: Option<Result<ConsumedRecord, Error>> = member.next().await;
    let _: Vec<String> = member.take_warnings();
    member.mark_done();
    let () = member.commit().await?;
    member.close().await
}

#[test]
fn programs_written_for_version_0_2_0_still_compile_and_mean_the_same() {
    types();
    let token = Token::draw();
    // Never run: it would need a cluster.
    drop(Box::new(program(token.clone())) as Box<dyn Future<Output = _> + Send>);

    let same =
        Token::from_header(format!("Bearer {}", token.reveal()).as_bytes()).expect("a token");
    assert!(same.has_hash(&token.hash()) && token.reveal().contains(same.id()));
    let mut headers = tonic::metadata::MetadataMap::new();
    token.attach(&mut headers);
    assert!(headers.contains_key("authorization"));
    match "word".parse::<Token>().expect_err("no token") {
        NotAToken::Other => {}
        other @ (NotAToken::Length(_) | NotAToken::Checksum) => panic!("{other}"),
    }

    let codes = [
        ErrorCode::UnknownGroup,
        ErrorCode::GroupInUse,
        ErrorCode::Unauthenticated,
        ErrorCode::PermissionDenied,
    ];
    assert_eq!(ErrorCode::ALL[27..], codes, "programs match all codes, so there are no new ones");
    assert_eq!(
        (Acks::All.name(), Acks::from_message(Acks::All.to_message())),
        ("all", Ok(Acks::All))
    );
    assert_eq!(partitioner::partition_for_key_by_crc32(b"123456789", 7), 0xcbf4_3926_u32 % 7);
}
