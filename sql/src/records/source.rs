//! [`Source`]: all requests to the cluster.

use super::decoder::{Decoder, Decoding};
use super::warnings::Warnings;
use crate::error::{Kind, Result};
use datafusion::common::runtime::SpawnedTask;
use dlog_client::encryption::{Decryption, is_sealed};
use dlog_client::v1::{Operation, PartitionCut, PartitionOffsets, Resource};
use dlog_client::{
    Client, ConsumedRecord, Consumer, ConsumerOptions, Cut, End, ErrorCode, HeldBack, Isolation,
    Offset, OffsetsQuery, OnGap, Start,
};
use dlog_core::{TopicId, text};
use dlog_format::cli::similar;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// The most records and bytes that are converted at once.
const CHUNK_RECORDS: usize = 4_096;
const CHUNK_BYTES: usize = 1 << 20;

/// One user's access to the cluster.
#[derive(Clone)]
pub struct Source {
    client: Client,
    decryption: Option<Decryption>,
    decoding: Option<Decoding>,
    /// That of the present statement.
    decoder: Option<Arc<Decoder>>,
    timeout: Duration,
    /// Connections outlive a statement, and must not wait for its threads. So they run here.
    runtime: Handle,
}

/// A topic that the user may read.
#[derive(Clone, Debug)]
pub struct Topic {
    pub name: String,
    pub id: TopicId,
    pub partitions: u32,
    pub warnings: Warnings,
    source: Source,
    /// The cut as of which it is read. It has the topic.
    cut: Option<Arc<Cut>>,
}

/// The records of a range of one partition.
pub struct Reader {
    topic: Topic,
    consumer: Consumer,
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").finish_non_exhaustive()
    }
}

impl Source {
    pub fn new(
        client: Client,
        decryption: Option<Decryption>,
        decoding: Option<Decoding>,
        timeout: Duration,
    ) -> Source {
        Source { client, decryption, decoding, decoder: None, timeout, runtime: Handle::current() }
    }

    /// The source of one statement or export.
    pub fn begin(self, warnings: &Warnings) -> Source {
        let begin = |decoding: &Decoding| {
            decoding.begin(self.client.clone(), self.runtime.clone(), warnings).into()
        };
        Source { decoder: self.decoding.as_ref().map(begin), ..self }
    }

    async fn call<T, F>(&self, request: impl FnOnce(Client) -> F) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, dlog_client::Error>> + Send + 'static,
    {
        let task = {
            let _entered = self.runtime.enter();
            SpawnedTask::spawn(request(self.client.clone()))
        };
        Ok(task.await??)
    }

    /// The topics that the user sees, sorted.
    pub async fn topic_names(&self) -> Result<Vec<String>> {
        let topics = self
            .call(async |client| client.admin().list_topics(Default::default()).await)
            .await?
            .topics;
        let mut names = Vec::from_iter(topics.into_iter().map(|topic| topic.name));
        names.sort_unstable();
        Ok(names)
    }

    /// The topics that the user may read, sorted.
    pub async fn readable_topics(&self) -> Result<Vec<String>> {
        let me = self.call(async |client| client.security().who_am_i().await).await?;
        let mut names = self.topic_names().await?;
        let reads = [Operation::Read, Operation::All];
        let grants = me
            .grants
            .iter()
            .filter(|it| it.resource() == Resource::Topic && reads.contains(&it.operation()));
        let covers = |pattern: &str, name: &str| {
            pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start))
        };
        names.retain(|name| {
            !me.closed || me.role == "admin" || grants.clone().any(|it| covers(&it.pattern, name))
        });
        Ok(names)
    }

    /// The user's name, which is empty without a login.
    pub async fn user(&self) -> Result<String> {
        Ok(self.call(async |client| client.security().who_am_i().await).await?.user)
    }

    /// A cut of these topics; `None` until the upgrade to 0.10 is finished.
    pub async fn cut(&self, names: Vec<String>) -> Result<Option<Arc<Cut>>> {
        self.call(|client| async move {
            match client.admin().cut(&Vec::from_iter(names.iter().map(String::as_str))).await {
                Err(error) if error.code() == ErrorCode::Unsupported => Ok(None),
                cut => cut.map(|cut| Some(Arc::new(cut))),
            }
        })
        .await
    }

    pub async fn topic(&self, name: &str, warnings: &Warnings) -> Result<Topic> {
        match self.look_up(name, warnings).await {
            // A node can't tell a reader from a writer here, and would suggest the grant to write.
            Err(error) if error.kind == Kind::Permission => {
                let user = self.user().await?;
                let grant = text::command("dlog user grant", &[&user], &text::flag("--read", name));
                let why = format!(
                    "permission_denied: {user} may not read topic {name}. An admin can allow it: \
                     {grant}"
                );
                Err(Kind::Permission.error(why))
            }
            result => result,
        }
    }

    async fn look_up(&self, name: &str, warnings: &Warnings) -> Result<Topic> {
        let name = name.to_owned();
        let warnings = warnings.clone();
        let source = self.clone();
        self.call(|client| async move {
            let admin = client.admin();
            let partitions =
                similar::explain(&admin, &name, admin.refresh_topic(&name, Duration::ZERO).await)
                    .await?;
            Ok(Topic {
                id: admin.topic_id(&name).await?,
                name,
                partitions,
                warnings,
                source,
                cut: None,
            })
        })
        .await
    }
}

impl Topic {
    pub fn decoder(&self) -> Option<&Decoder> {
        self.source.decoder.as_deref()
    }

    /// Lets it be read as of a cut. Returns the offsets of its partitions there.
    pub fn end_at(&mut self, cut: Arc<Cut>) -> Result<Vec<PartitionOffsets>> {
        let own = cut.topic(&self.name)?;
        self.check_id(TopicId(own.id))?;
        let offsets = |partition: &PartitionCut| {
            let mut offsets = partition.offsets.clone().unwrap_or_default();
            offsets.high_watermark = partition.end;
            offsets
        };
        let all = own.partitions.iter().map(offsets).collect();
        self.cut = Some(cut);
        Ok(all)
    }

    fn cut_of(&self, partition: u32) -> Option<&PartitionCut> {
        self.cut.as_ref()?.topic(&self.name).ok()?.partitions.get(partition as usize)
    }

    /// Whether a read may pass its end, to find what compaction has replaced records with. `now`
    /// has a partition's present offsets. It fails if that is necessary, and could tear a
    /// transaction.
    pub fn may_pass_end(&self, now: &PartitionOffsets) -> Result<bool> {
        match self.cut_of(now.partition) {
            Some(cut) if now.has_transactions && now.compacted_to > cut.stable_end() => {
                Err(Kind::Cluster.error(format!(
                    "compaction has replaced records of {}/{} while they were read; begin again",
                    self.name, now.partition
                )))
            }
            Some(_) => Ok(!now.has_transactions),
            None => Ok(true),
        }
    }

    /// The present offsets of these partitions, or of all if there are none. For a topic that is
    /// read as of a cut, they don't stop at open transactions.
    pub async fn offsets(
        &self,
        partitions: &[u32],
        query: OffsetsQuery,
    ) -> Result<Vec<PartitionOffsets>> {
        let name = self.name.clone();
        let partitions = partitions.to_vec();
        let isolation =
            if self.cut.is_some() { Isolation::Uncommitted } else { Isolation::Committed };
        let ask = |client: Client| async move {
            client.with_isolation(isolation).admin().offsets(&name, &partitions, query).await
        };
        self.source.call(ask).await
    }

    /// The same, after open transactions have had a moment to end.
    pub async fn stable_offsets(&self, partitions: &[u32]) -> Result<Vec<PartitionOffsets>> {
        let all = self.offsets(partitions, OffsetsQuery::default()).await?;
        let mut held = HeldBack::default();
        all.iter().for_each(|marks| held.note(marks, None));
        if held.is_empty() {
            return Ok(all);
        }
        let name = self.name.clone();
        let wait = |client: Client| async move {
            held.wait(&client.admin(), &name, HeldBack::WAIT).await.map(|()| held)
        };
        let held = self.source.call(wait).await?;
        if !held.is_empty() {
            self.warnings.add(held.warning(&self.name));
        }
        self.offsets(partitions, OffsetsQuery::default()).await
    }

    /// Fails without the permission to read. Offsets need less, so an empty topic wouldn't show it.
    pub async fn check_permission(&self, marks: &PartitionOffsets) -> Result<()> {
        let name = self.name.clone();
        let partition = marks.partition;
        let end = marks.high_watermark;
        let read = |client: Client| async move {
            client.admin().read_batches(&name, partition, end..end, 0).await
        };
        self.source.call(read).await.map(drop)
    }

    pub async fn is_compacted(&self) -> Result<bool> {
        if let Some(cut) = &self.cut {
            return Ok(cut.topic(&self.name)?.compacted);
        }
        let name = self.name.clone();
        let describe = |client: Client| async move { client.admin().describe_topic(&name).await };
        let config = self.source.call(describe).await?.config;
        Ok(config.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")))
    }

    /// The number of partitions now.
    pub async fn count_partitions(&self) -> Result<u32> {
        let now = self.source.topic(&self.name, &self.warnings).await?;
        self.check_id(now.id).map(|()| now.partitions)
    }

    fn check_id(&self, id: TopicId) -> Result<()> {
        let text = || format!("topic {} was deleted and created again during the read", self.name);
        if id == self.id { Ok(()) } else { Err(Kind::UnknownTopic.error(text())) }
    }

    pub async fn read(&self, partition: u32, offsets: Range<u64>, on_gap: OnGap) -> Result<Reader> {
        let options = ConsumerOptions {
            partitions: vec![partition],
            from: Start::Offset(Offset(offsets.start)),
            to: Some(End::Offset(Offset(offsets.end))),
            on_gap,
            timeout: self.source.timeout,
            ..ConsumerOptions::new(&self.name)
        };
        let is_in_cut = self.cut_of(partition).is_some_and(|cut| offsets.end <= cut.end);
        let cut = if is_in_cut { self.cut.clone() } else { None };
        let open = |client: Client| async move {
            cut.into_iter().fold(client, Client::at_cut).consumer(options).await
        };
        let mut consumer = self.source.call(open).await?;
        self.check_id(consumer.topic_id())?;
        if let Some(decryption) = &self.source.decryption {
            consumer = consumer.decrypting(decryption.clone())?;
        }
        Ok(Reader { topic: self.clone(), consumer })
    }
}

impl Reader {
    /// The offset below which all records were returned.
    pub fn position(&self) -> u64 {
        self.consumer.positions().into_values().next().expect("it reads one partition").0
    }

    /// The next records, whose bytes count against `budget`. `None` at the end of either.
    pub async fn next_chunk(&mut self, budget: &mut u64) -> Result<Option<Vec<ConsumedRecord>>> {
        let mut records = Vec::new();
        let mut bytes = 0;
        while records.len() < CHUNK_RECORDS
            && bytes < (*budget).min(CHUNK_BYTES as u64)
            && let Some(found) = self.consumer.next().await.transpose()?
        {
            bytes += size(&found);
            records.push(found);
        }
        *budget = budget.saturating_sub(bytes);
        let Topic { name, warnings, .. } = &self.topic;
        self.consumer.take_warnings().into_iter().for_each(|text| warnings.add(text));
        if records.iter().any(|found| is_sealed(&found.record)) {
            warnings.add(format!(
                "{name} has encrypted values, which stay sealed without `dlog sql --decrypt-with`"
            ));
        }
        Ok(Some(records).filter(|records| !records.is_empty()))
    }
}

/// The bytes of a record's key, value and headers; at least 1.
pub fn size(ConsumedRecord { record, .. }: &ConsumedRecord) -> u64 {
    let length = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
    let headers: usize =
        record.headers.iter().map(|header| header.key.len() + length(&header.value)).sum();
    (length(&record.key) + length(&record.value) + headers).max(1) as u64
}
