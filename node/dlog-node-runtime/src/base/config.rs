//! The settings of a node.

use crate::base::certificates::Certificates;
use crate::base::handles::Handles;
use crate::base::listen_on::ListenOn;
use anyhow::{bail, ensure};
use dlog_core::text::check_name;
use dlog_core::units::show_bytes;
use dlog_core::{ErrorCode, ErrorDetail, Stage, limits};
use dlog_groups::transactions::IDLE_KEPT;
use dlog_protocol::tls::TlsClient;
use dlog_protocol::v1::ChangeAccessRequest;
use dlog_replication::catalogue::TopicDefaults;
use dlog_replication::command::SetTopicDefaults;
use dlog_storage::StallBounds;
use dlog_store::Location;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// A node's settings, complete and checked.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// Unique in the cluster.
    pub name: String,
    /// The root of all files of this node.
    pub data_dir: PathBuf,
    /// Where the journals are instead.
    pub journal_dir: Option<PathBuf>,
    /// Clients' listeners, at least one.
    pub clients: Vec<ClientListener>,
    /// The listener for other nodes.
    pub peer_listen: ListenOn,
    /// The address for peers.
    pub peer_advertise: String,
    /// HTTP for operators; `None` in tests that don't want one.
    pub ops_listen: Option<ListenOn>,
    /// Peer addresses by node name. If empty, the node is a single-node cluster, unless it joins
    /// one.
    pub initial_cluster: BTreeMap<String, String>,
    /// Peer addresses of nodes whose cluster it joins.
    pub join: Vec<String>,
    /// May be empty.
    pub rack: String,
    /// May be empty.
    pub cluster_name: String,
    /// Only for a new data directory.
    pub shards: u16,
    pub memory: dlog_memory::Budget,
    /// If set, topics are created on first use with this many partitions. 0 is the cluster's
    /// default.
    pub auto_create_topics: Option<u32>,
    /// The topics that must exist before the node is ready, with their partitions. 0 is the
    /// default.
    pub create_topics: BTreeMap<dlog_core::TopicName, u32>,
    /// The users of `--dev-users`, which are made before any login is judged.
    pub create_users: Option<ChangeAccessRequest>,
    /// The defaults of new topics, for a cluster that has never had any.
    pub topic_defaults: Option<SetTopicDefaults>,
    /// `None` turns TLS off.
    pub certificates: Option<Certificates>,
    /// Allows listening on non-loopback addresses without certificates.
    pub insecure: bool,
    /// Allows a single-node cluster to accept writes on non-loopback addresses.
    pub single: bool,
    /// Bytes that stay free on the disk. The default is a fraction of its size.
    pub disk_reserve: Option<u64>,
    /// How long the disk may take for one operation.
    pub disk_stall: StallBounds,
    /// Whether busy partitions may skip the journal while the disk is saturated.
    pub disk_direct_trial: bool,
    /// The longest timeout that a producer may choose for its transactions.
    pub transaction_timeout_max: Duration,
    /// The time between two searches for expired groups and transactional ids.
    pub expiry_check_interval: Duration,
    pub kafka_members: MemberTimes,
    /// The node's limit on file descriptors: that of the process, or its share of it.
    pub file_handles: u64,
    /// The store of tiered storage, if the node has one.
    pub tier: Option<TierConfig>,
    /// The identity provider whose tokens the node accepts.
    pub oidc: Option<super::oidc::OidcConfig>,
    /// Which users the certificates of the users' CA name.
    pub user_rules: super::user_rules::UserRules,
}

/// The settings of tiered storage.
#[derive(Debug, Clone)]
pub struct TierConfig {
    pub location: Location,
    /// Memory for reads from the store.
    pub cache_bytes: u64,
    /// Bytes a second, for uploads and for reads each.
    pub rate: u64,
    /// How long an object stays at least after its records were deleted.
    pub delete_delay: Duration,
}

impl TierConfig {
    /// With the defaults.
    pub fn new(location: Location) -> TierConfig {
        TierConfig {
            location,
            cache_bytes: 256 << 20,
            rate: 100 << 20,
            delete_delay: Duration::from_secs(3600),
        }
    }

    /// # Errors
    /// The setting, its value and the allowed range.
    pub fn validate(&self) -> anyhow::Result<()> {
        ensure!(
            (32 << 20..=64 << 30).contains(&self.cache_bytes),
            "--tier-cache is {}; it must be between 32MiB and 64GiB",
            show_bytes(self.cache_bytes)
        );
        ensure!(
            self.rate >= 1 << 20,
            "--tier-rate is {}; it must be at least 1MiB",
            show_bytes(self.rate)
        );
        ensure!(
            (Duration::from_secs(1)..=Duration::from_hours(30 * 24)).contains(&self.delete_delay),
            "--tier-delete-delay is {:?}; it must be between 1s and 30d",
            self.delete_delay
        );
        Ok(())
    }
}

/// One listener for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientListener {
    pub listen: ListenOn,
    /// The address at which its clients can reach the node.
    pub advertise: String,
    pub without_tls: WithoutTls,
}

/// How Kafka's clients get in at a listener without TLS. Every listener also takes all logins over
/// TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WithoutTls {
    #[default]
    Refused,
    Scram,
    /// PLAIN is only for passwords of users without a role.
    ScramOrPlain,
    /// A client without a login is the user `ANONYMOUS`, also over TLS.
    Anonymous,
}

/// The limit of `--shards`. More journals on one disk would only compete for its syncs. The
/// formats allow more: [`dlog_core::limits::SHARDS_MAX`].
pub const SHARDS_SETTING_MAX: u16 = 64;
/// The default disk timeouts. They are longer than the usual pauses of cloud disks, but short
/// enough for clients.
pub const DISK_STALL: StallBounds =
    StallBounds { stuck_after: Duration::from_secs(10), hopeless_after: Duration::from_secs(60) };
/// The default for the longest timeout of a transaction. It is the one that Flink asks for.
pub const TRANSACTION_TIMEOUT_MAX: Duration = Duration::from_secs(3600);
/// The default, as in Kafka, and the longest allowed: each start of a node waits for it again.
pub const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// The times of members with `group.protocol=consumer`, which can't choose their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberTimes {
    pub heartbeat_interval: Duration,
    pub session_timeout: Duration,
}

/// Kafka's defaults. librdkafka closes the connection with its commits if a heartbeat outlasts the
/// interval.
pub const KAFKA_MEMBERS: MemberTimes = MemberTimes {
    heartbeat_interval: Duration::from_secs(5),
    session_timeout: Duration::from_secs(45),
};

impl MemberTimes {
    fn check(self) -> anyhow::Result<()> {
        let MemberTimes { heartbeat_interval, session_timeout } = self;
        ensure!(
            (Duration::from_millis(100)..=Duration::from_secs(15)).contains(&heartbeat_interval),
            "--kafka-heartbeat-interval is {heartbeat_interval:?}; it must be between 100ms and 15s"
        );
        ensure!(
            (3 * heartbeat_interval..=Duration::from_secs(1800)).contains(&session_timeout),
            "--kafka-session-timeout is {session_timeout:?}; it must be between three heartbeat \
             intervals and 30m"
        );
        Ok(())
    }
}

/// The shortest disk timeout: several ticks of the thread that checks it.
const DISK_STALL_MIN: Duration = Duration::from_millis(500);
/// File descriptors for the requests to the store that run at once.
const STORE_HANDLES: u64 = 64;

impl NodeConfig {
    /// Divides the node's file descriptors among their uses.
    ///
    /// # Errors
    /// If they are too few to run a node.
    pub fn handles(&self) -> anyhow::Result<Handles> {
        let of_the_store = if self.tier.is_some() { STORE_HANDLES } else { 0 };
        Handles::within_limit(self.file_handles.saturating_sub(of_the_store), self.shards)
    }

    /// Validates the settings.
    ///
    /// # Errors
    /// The setting, its value and the allowed range.
    pub fn validate(&self) -> anyhow::Result<()> {
        check_name("--name", &self.name).map_err(anyhow::Error::msg)?;
        for (flag, value) in [("--rack", &self.rack), ("--cluster-name", &self.cluster_name)] {
            if !value.is_empty() {
                check_name(flag, value).map_err(anyhow::Error::msg)?;
            }
        }
        ensure!(
            (1..=SHARDS_SETTING_MAX).contains(&self.shards),
            "--shards is {}; it must be between 1 and {SHARDS_SETTING_MAX}",
            self.shards
        );
        let StallBounds { stuck_after, hopeless_after } = self.disk_stall;
        ensure!(
            stuck_after >= DISK_STALL_MIN && stuck_after <= hopeless_after,
            "--disk-stuck-after is {stuck_after:?} and --disk-exit-after {hopeless_after:?}; \
             the first must be at least {DISK_STALL_MIN:?}, and at most the second"
        );
        ensure!(
            (Duration::from_secs(1)..=IDLE_KEPT).contains(&self.transaction_timeout_max),
            "--transaction-timeout-max is {:?}; it must be between 1s and 7d",
            self.transaction_timeout_max
        );
        self.check_times()?;
        self.check_topic_defaults()?;
        let clients = self.clients.iter().map(|client| &client.listen);
        let listeners: Vec<&ListenOn> =
            clients.chain([&self.peer_listen]).chain(&self.ops_listen).collect();
        for (i, a) in listeners.iter().enumerate() {
            let others = || listeners[i + 1..].iter().flat_map(|b| b.addresses());
            if let Some(shared) =
                a.addresses().iter().find(|a| a.port() != 0 && others().any(|b| *a == b))
            {
                bail!("two listeners share the address {shared}: give each its own port");
            }
        }
        if !self.insecure
            && self.certificates.is_none()
            && let Some(open) = listeners.iter().find_map(|listener| listener.beyond_loopback())
        {
            bail!(
                "{open} can be reached from other machines, and without authentication anyone who \
                 reaches it has full access: listen on 127.0.0.1, use --certs (`dlog cert new`), \
                 or use --insecure if the network itself is trusted"
            );
        }
        if !self.initial_cluster.is_empty() {
            ensure!(
                self.join.is_empty(),
                "--initial-cluster forms a new cluster and --join joins an existing one: give only \
                 one of them"
            );
            ensure!(
                self.initial_cluster.contains_key(&self.name),
                "--initial-cluster doesn't list this node ({}): it must list all initial nodes, \
                 including this one",
                self.name
            );
            ensure!(
                self.initial_cluster.len() <= limits::INITIAL_CLUSTER_NODES_MAX,
                "--initial-cluster lists {} nodes; at most {} can form a cluster at once",
                self.initial_cluster.len(),
                limits::INITIAL_CLUSTER_NODES_MAX
            );
        }
        Ok(())
    }

    fn check_times(&self) -> anyhow::Result<()> {
        ensure!(
            (Duration::from_secs(1)..=EXPIRY_CHECK_INTERVAL).contains(&self.expiry_check_interval),
            "--expiry-check-interval is {:?}; it must be between 1s and 10m",
            self.expiry_check_interval
        );
        self.kafka_members.check()
    }

    fn check_topic_defaults(&self) -> anyhow::Result<()> {
        let Some(set) = &self.topic_defaults else { return Ok(()) };
        if let Err(why) =
            TopicDefaults::default().changed(set, self.initial_cluster.len().clamp(1, 3) as u32)
        {
            bail!("--topic-defaults: {}", why.message);
        }
        ensure!(
            self.tier.is_some() || !set.settings.remote_storage(),
            "--topic-defaults: remote.storage.enable needs --tier"
        );
        Ok(())
    }

    /// How connections to other nodes are encrypted; `None`: they are plain.
    pub fn tls_to_peers(&self) -> Option<TlsClient> {
        self.certificates.as_ref().map(|certificates| certificates.connect.clone())
    }

    /// A cluster of one node that other machines can reach takes records only if it was asked for.
    /// The node may have been started without its `--initial-cluster`.
    ///
    /// # Errors
    /// `single_not_allowed`.
    pub fn single_node_rule(&self, nodes: usize) -> Result<(), ErrorDetail> {
        if nodes > 1 || self.single || self.initial_cluster.len() == 1 || !self.beyond_loopback() {
            return Ok(());
        }
        Err(ErrorDetail::rejected(
            ErrorCode::SingleNotAllowed,
            Stage::Admission,
            "this node is a single-node cluster: each record would have one copy; let other nodes \
             --join it, or start it with --single if one copy is enough",
        ))
    }

    /// Whether any client listener can be reached from another machine.
    pub fn beyond_loopback(&self) -> bool {
        self.clients.iter().any(|client| client.listen.beyond_loopback().is_some())
    }
}
