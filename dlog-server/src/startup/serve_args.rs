//! The settings of `dlog serve`. Flags, environment and file become one [`Settings`], which is
//! checked once and never read again.
//!
//! Precedence: flag, then environment (`DLOG_…`), then the file's key (the flag's name with `_` for
//! `-`), then the default. An unknown key in the file and an invalid value anywhere are refused
//! with the name and what is allowed.

mod client_listeners;
mod dev;
mod dev_users;
pub mod file;
mod network;
mod oidc;
mod size;
pub mod tier;
mod topics;
mod without_tls;

use crate::startup::dev_directory;
use crate::startup::server::Settings;
use anyhow::Context;
use clap::ValueHint;
use dlog_core::TopicName;
use dlog_format::schemas::settings::RegistryArgs;
use dlog_format::units;
use dlog_http::settings::{HttpConfig, HttpMode, Origins};
use dlog_metrics::process;
use dlog_node_runtime::base::certificates::Certificates;
use dlog_node_runtime::base::config::{
    DISK_STALL, EXPIRY_CHECK_INTERVAL, KAFKA_MEMBERS, MemberTimes, NodeConfig, SHARDS_SETTING_MAX,
};
use dlog_node_runtime::base::user_rules::UserRules;
use dlog_replication::command::SetTopicDefaults;
use dlog_storage::StallBounds;
use file::Sources;
use network::Network;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tier::TierArgs;

#[derive(clap::Args, Debug, Default, Clone)]
pub struct ServeArgs {
    /// Use the defaults of a development broker: one node on 127.0.0.1:9092 that needs no login,
    /// and creates topics on first use
    #[arg(long, env = "DLOG_DEV", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    #[arg(value_parser = units::switch)]
    pub dev: Option<bool>,
    /// With --dev, require a login, and create these users, who may use all topics and groups:
    /// NAME:PASSWORD,… Kafka's clients log in by PLAIN or SCRAM, also without TLS
    #[arg(long, env = "DLOG_DEV_USERS", value_name = "LIST", hide_env_values = true)]
    pub dev_users: Option<String>,
    /// With --dev, the default of --listen; the image sets 0.0.0.0:9092 [default: 127.0.0.1:9092]
    #[arg(long, env = "DLOG_DEV_LISTEN", value_name = "HOST:PORT")]
    pub dev_listen: Option<String>,
    /// Name of this node, unique in the cluster
    #[arg(long, env = "DLOG_NAME")]
    pub name: Option<String>,
    /// Data directory; created if it doesn't exist
    #[arg(long, env = "DLOG_DATA_DIR", value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub data_dir: Option<PathBuf>,
    /// Directory for the journals, on a disk of its own with 1 GiB for each shard. A start moves
    /// them there, or back without this setting [default: the data directory]
    #[arg(long, env = "DLOG_JOURNAL_DIR", value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub journal_dir: Option<PathBuf>,
    /// Address to listen on for clients; can be repeated for several networks [default:
    /// 127.0.0.1:7411]
    #[arg(long, env = "DLOG_LISTEN", value_name = "HOST:PORT")]
    pub listen: Option<Vec<String>>,
    /// Address to advertise to clients, one for each --listen [default: the listen address]
    #[arg(long, env = "DLOG_ADVERTISE", value_name = "HOST:PORT")]
    pub advertise: Option<Vec<String>>,
    /// Address to listen on for other nodes [default: 127.0.0.1:7412]
    #[arg(long, env = "DLOG_PEER_LISTEN", value_name = "HOST:PORT")]
    pub peer_listen: Option<String>,
    /// Address to advertise to other nodes [default: the peer listen address]
    #[arg(long, env = "DLOG_PEER_ADVERTISE", value_name = "HOST:PORT")]
    pub peer_advertise: Option<String>,
    /// Address to listen on for /livez, /readyz and /metrics (HTTP) [default: 127.0.0.1:7413]
    #[arg(long, env = "DLOG_OPS_LISTEN", value_name = "HOST:PORT")]
    pub ops_listen: Option<String>,
    /// Bootstrap a new cluster with these nodes: NAME=HOST:PEERPORT,… Use the same list on every
    /// node. After all nodes have moved, list their new addresses
    #[arg(long, env = "DLOG_INITIAL_CLUSTER", value_name = "LIST")]
    pub initial_cluster: Option<String>,
    /// Join an existing cluster through these nodes: HOST:PEERPORT,… The option can stay set after
    /// the node has joined
    #[arg(long, env = "DLOG_JOIN", value_name = "LIST")]
    pub join: Option<String>,
    /// Rack or availability zone of this node; replicas are spread across racks
    #[arg(long, env = "DLOG_RACK", value_name = "NAME")]
    pub rack: Option<String>,
    /// Name of the cluster, shown by `dlog cluster status`
    #[arg(long, env = "DLOG_CLUSTER_NAME", value_name = "NAME")]
    pub cluster_name: Option<String>,
    /// Number of shards for a new data directory [default: one per four cores, as far as memory and
    /// the journals' disk allow]
    #[arg(long, env = "DLOG_SHARDS", value_name = "N", value_parser = parse_shards)]
    pub shards: Option<u16>,
    /// Memory that the node may use, which sizes its caches and pools [default: the limit of its
    /// cgroup, or the machine's memory]
    #[arg(long, env = "DLOG_MEMORY", value_name = "SIZE", value_parser = size::parse_memory)]
    pub memory: Option<u64>,
    /// TOML file with these settings; flags and environment variables override it
    #[arg(long, env = "DLOG_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Directory with ca.crt, tls.crt and tls.key, as created by `dlog cert new`. Enables TLS. A
    /// new cluster that starts with certificates also requires authentication
    #[arg(long, env = "DLOG_CERTS", value_name = "DIR")]
    pub certs: Option<PathBuf>,
    /// Allow listening on non-loopback addresses without authentication. Anyone who can reach the
    /// node has full access
    #[arg(long, env = "DLOG_INSECURE", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    #[arg(value_parser = units::switch)]
    pub insecure: Option<bool>,
    /// Also take PLAIN on SASL_PLAINTEXT listeners, from users without a role. Anyone on the
    /// network can read their passwords
    #[arg(long, env = "DLOG_PLAIN_WITHOUT_TLS", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    #[arg(value_parser = units::switch)]
    pub plain_without_tls: Option<bool>,
    /// Let Kafka's clients without a login in as the user ANONYMOUS, on the listeners of --listen
    /// with these names, separated by commas
    #[arg(long, env = "DLOG_ANONYMOUS_LISTENER", value_name = "NAME")]
    pub anonymous_listener: Option<String>,
    /// What to serve over HTTP on the client port: the API and the web console (on), only the API
    /// (api), or nothing (off) [default: on]
    #[arg(long, env = "DLOG_HTTP", num_args = 0..=1, default_missing_value = "on", value_name = "on|api|off")]
    pub http: Option<HttpMode>,
    /// Origins that may call the HTTP API from a browser, including the addresses of reverse
    /// proxies: SCHEME://HOST or SCHEME://HOST:PORT, separated by commas
    #[arg(long, env = "DLOG_HTTP_ORIGINS", value_name = "LIST")]
    pub http_origins: Option<Origins>,
    /// Allow a single-node cluster on a non-loopback address to accept writes
    #[arg(long, env = "DLOG_SINGLE", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    #[arg(value_parser = units::switch)]
    pub single: Option<bool>,
    /// Create a missing topic when a client first uses it. Set this on every node
    #[arg(long, env = "DLOG_AUTO_CREATE_TOPICS", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    #[arg(value_parser = units::switch)]
    pub auto_create_topics: Option<bool>,
    /// Create these topics before the node is ready, unless they exist: NAME or NAME:PARTITIONS,
    /// separated by commas
    #[arg(long, env = "DLOG_CREATE_TOPICS", value_name = "LIST", value_parser = topics::parse_declared)]
    pub create_topics: Option<BTreeMap<TopicName, u32>>,
    /// Defaults of new topics, unless the cluster has had some: KEY=VALUE,… as for `dlog cluster
    /// defaults`, such as partitions=6,retention.ms=7d
    #[arg(long, env = "DLOG_TOPIC_DEFAULTS", value_name = "LIST", value_parser = topics::parse_defaults)]
    pub topic_defaults: Option<SetTopicDefaults>,
    /// Disk space to keep free. With less free space, the node rejects new records [default: one
    /// twentieth of the disk, between 64MiB and 1GiB]
    #[arg(long, env = "DLOG_DISK_RESERVE", value_name = "SIZE")]
    pub disk_reserve: Option<String>,
    /// Transfer leadership to other nodes if a disk write takes this long [default: 10s]
    #[arg(long, env = "DLOG_DISK_STUCK_AFTER", value_name = "DURATION")]
    pub disk_stuck_after: Option<String>,
    /// Exit with code 1 if a disk write takes this long [default: 60s]
    #[arg(long, env = "DLOG_DISK_EXIT_AFTER", value_name = "DURATION")]
    pub disk_exit_after: Option<String>,
    /// On a saturated disk, try writing busy partitions without the journal. Set it to false on a
    /// disk with less than 3,000 IOPS [default: true]
    #[arg(long, env = "DLOG_DISK_DIRECT_TRIAL", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    #[arg(value_parser = units::switch)]
    pub disk_direct_trial: Option<bool>,
    /// Longest timeout that a producer may choose for its transactions, from 1s to 7d. Set the same
    /// on every node [default: 1h]
    #[arg(long, env = "DLOG_TRANSACTION_TIMEOUT_MAX", value_name = "DURATION")]
    pub transaction_timeout_max: Option<String>,
    /// Time between two searches for expired groups and transactional ids, from 1s to 10m
    /// [default: 10m]
    #[arg(long, env = "DLOG_EXPIRY_CHECK_INTERVAL", value_name = "DURATION")]
    pub expiry_check_interval: Option<String>,
    /// Time between the heartbeats of Kafka's consumers with group.protocol=consumer [default: 5s]
    #[arg(long, env = "DLOG_KAFKA_HEARTBEAT_INTERVAL", value_name = "DURATION")]
    pub kafka_heartbeat_interval: Option<String>,
    /// How long such a consumer keeps its partitions without a heartbeat. Set the same on every
    /// node [default: 45s]
    #[arg(long, env = "DLOG_KAFKA_SESSION_TIMEOUT", value_name = "DURATION")]
    pub kafka_session_timeout: Option<String>,
    /// Which user a certificate of users-ca.crt names: the first of these rules that applies. Each
    /// is CN, URI, DEFAULT (the whole subject), or RULE:PATTERN/REPLACEMENT/ as in Kafka
    /// [default: CN,URI,DEFAULT]
    #[arg(long, env = "DLOG_CERTIFICATE_RULES", value_name = "RULES")]
    pub certificate_rules: Option<String>,
    #[command(flatten)]
    pub tier: TierArgs,
    #[command(flatten)]
    pub oidc: oidc::OidcArgs,
    #[command(flatten)]
    pub registry: RegistryArgs,
    #[arg(skip)]
    pub places: Sources,
}

impl ServeArgs {
    /// Fills in defaults and validates. Call [`ServeArgs::with_file`] first.
    ///
    /// # Errors
    /// Names the setting, its value and what is allowed.
    pub fn into_config(mut self) -> anyhow::Result<Settings> {
        let is_dev = self.is_dev();
        if is_dev {
            self.add_dev_defaults()?;
        }
        let create_users = self.users_to_create()?;
        let name = self
            .name
            .clone()
            .context("--name is missing: each node needs a name that is unique in the cluster")?;
        let data_dir = self
            .data_dir
            .clone()
            .context("--data-dir is missing: specify the directory for this node's data")?;
        let certificates = self.certificates(&data_dir, &name)?;
        let Network { clients, peer_listen, peer_advertise, ops_listen, initial_cluster, join } =
            Network::from_args(&self, certificates.as_ref())?;
        let memory = self.budget();
        let shards = self.shards_in(&data_dir);
        let config = NodeConfig {
            user_rules: self.user_rules(certificates.is_some())?,
            oidc: self.oidc.into_config(certificates.is_some())?,
            certificates,
            name,
            data_dir,
            journal_dir: self.journal_dir,
            clients,
            peer_listen,
            peer_advertise,
            ops_listen: Some(ops_listen),
            initial_cluster,
            join,
            rack: self.rack.unwrap_or_default(),
            cluster_name: self.cluster_name.unwrap_or_default(),
            shards,
            memory,
            auto_create_topics: self.auto_create_topics.unwrap_or(false).then_some(0),
            topic_defaults: self.topic_defaults,
            create_topics: self.create_topics.unwrap_or_default(),
            create_users,
            insecure: self.insecure.unwrap_or(false),
            single: self.single.unwrap_or(false),
            disk_reserve: parsed("--disk-reserve", self.disk_reserve, units::size)?,
            transaction_timeout_max: parsed(
                "--transaction-timeout-max",
                self.transaction_timeout_max,
                units::duration,
            )?
            .unwrap_or(dlog_node_runtime::base::config::TRANSACTION_TIMEOUT_MAX),
            expiry_check_interval: parsed(
                "--expiry-check-interval",
                self.expiry_check_interval,
                units::duration,
            )?
            .unwrap_or(EXPIRY_CHECK_INTERVAL),
            kafka_members: member_times(self.kafka_heartbeat_interval, self.kafka_session_timeout)?,
            disk_stall: stall_bounds(self.disk_stuck_after, self.disk_exit_after)?,
            disk_direct_trial: self.disk_direct_trial.unwrap_or(true),
            file_handles: process::max_fds().unwrap_or(u64::MAX),
            tier: self.tier.into_config_within(memory)?,
        };
        config.validate()?;
        let http = HttpConfig {
            mode: self.http.unwrap_or_default(),
            origins: self.http_origins.unwrap_or_default(),
            registry: self.registry.read(dlog_http::TIMEOUT)?,
        };
        Ok(Settings { node: config, http, is_dev })
    }

    /// Those of `--certs`, or those that `--dev-users` makes.
    fn certificates(&self, data_dir: &Path, name: &str) -> anyhow::Result<Option<Certificates>> {
        let dir = match self.dev_users {
            Some(_) => {
                Some(dev_directory::make_certificates(data_dir, name, &self.advertised_hosts())?)
            }
            None => self.certs.clone(),
        };
        dir.map(|dir| Certificates::read(&dir, name)).transpose()
    }

    fn user_rules(&self, has_certificates: bool) -> anyhow::Result<UserRules> {
        let Some(rules) = &self.certificate_rules else { return Ok(UserRules::default()) };
        anyhow::ensure!(has_certificates, "--certificate-rules needs --certs");
        UserRules::parse(rules).context("--certificate-rules")
    }
}

/// Parses `--shards`.
fn parse_shards(text: &str) -> Result<u16, String> {
    let number = text.parse().ok().filter(|number| (1..=SHARDS_SETTING_MAX).contains(number));
    number.ok_or_else(|| format!("it must be a number from 1 to {SHARDS_SETTING_MAX}"))
}

/// Parses an optional value with a unit, and adds the flag to the error.
fn parsed<T>(
    flag: &str,
    text: Option<String>,
    parse: fn(&str) -> Result<T, String>,
) -> anyhow::Result<Option<T>> {
    let value =
        text.map(|text| parse(&text).map_err(|allowed| anyhow::anyhow!("{flag}: {allowed}")));
    value.transpose()
}

fn stall_bounds(stuck: Option<String>, exit: Option<String>) -> anyhow::Result<StallBounds> {
    Ok(StallBounds {
        stuck_after: parsed("--disk-stuck-after", stuck, units::duration)?
            .unwrap_or(DISK_STALL.stuck_after),
        hopeless_after: parsed("--disk-exit-after", exit, units::duration)?
            .unwrap_or(DISK_STALL.hopeless_after),
    })
}

fn member_times(interval: Option<String>, session: Option<String>) -> anyhow::Result<MemberTimes> {
    let interval = parsed("--kafka-heartbeat-interval", interval, units::duration)?;
    let session = parsed("--kafka-session-timeout", session, units::duration)?;
    Ok(MemberTimes {
        heartbeat_interval: interval.unwrap_or(KAFKA_MEMBERS.heartbeat_interval),
        session_timeout: session.unwrap_or(KAFKA_MEMBERS.session_timeout),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_format::addresses::parse_initial_cluster;

    fn args() -> ServeArgs {
        ServeArgs {
            name: Some("n1".into()),
            data_dir: Some("d".into()),
            shards: Some(1),
            ..ServeArgs::default()
        }
    }

    fn one(address: &str) -> Option<Vec<String>> {
        Some(vec![address.into()])
    }

    #[test]
    fn defaults_are_loopback() {
        let config = args().into_config().expect("valid").node;
        let [clients] = &config.clients[..] else { panic!("one listener") };
        assert_eq!(
            (clients.listen.to_string().as_str(), clients.advertise.as_str()),
            ("127.0.0.1:7411", "127.0.0.1:7411")
        );
        assert_eq!(config.peer_advertise, "127.0.0.1:7412");
        assert!(config.initial_cluster.is_empty() && config.join.is_empty(), "a cluster of one");
    }

    #[test]
    fn topics_are_created_on_first_use_only_if_asked_for() {
        let partitions = |auto_create_topics| {
            ServeArgs { auto_create_topics, ..args() }
                .into_config()
                .expect("valid")
                .node
                .auto_create_topics
        };
        assert_eq!([None, Some(false), Some(true)].map(partitions), [None, None, Some(0)]);
    }

    #[test]
    fn beyond_loopback_needs_insecure() {
        let open =
            || ServeArgs { listen: one("0.0.0.0:7411"), advertise: one("db1:7411"), ..args() };
        let error = open().into_config().expect_err("refused").to_string();
        assert!(error.contains("--insecure"), "{error}");
        assert!(ServeArgs { insecure: Some(true), ..open() }.into_config().is_ok());
    }

    #[test]
    fn a_wildcard_needs_an_advertised_address() {
        let wild = ServeArgs { listen: one("0.0.0.0:7411"), insecure: Some(true), ..args() };
        assert!(wild.into_config().expect_err("refused").to_string().contains("--advertise"));
    }

    #[test]
    fn the_list_names_this_node() {
        let other = ServeArgs { initial_cluster: Some("x=h:1".into()), ..args() };
        assert!(
            other
                .into_config()
                .expect_err("refused")
                .to_string()
                .contains("doesn't list this node")
        );
    }

    #[test]
    fn a_node_takes_only_its_own_certificate() {
        let dir = tempfile::tempdir().expect("a folder");
        let nodes = parse_initial_cluster("n1=127.0.0.1:7412,n_2=db.example:7422").expect("valid");
        dlog_tools::cert::folder::Folder::create(dir.path(), &nodes, &[]).expect("a CA");
        let with = |node| ServeArgs { certs: Some(dir.path().join(node)), ..args() }.into_config();
        assert!(with("n1").expect("its own").node.certificates.is_some());
        let error = format!("{:#}", with("n_2").expect_err("another node's"));
        assert!(error.contains("is for n_2, and this node is n1"), "{error}");
    }

    #[test]
    fn a_node_joins_a_cluster_or_forms_one() {
        let join = |list: &str| ServeArgs { join: Some(list.into()), ..args() };
        assert_eq!(join("a:1, b:2").into_config().expect("valid").node.join, ["a:1", "b:2"]);
        for (args, says) in [
            (join("a"), "--join"),
            (join(","), "--join is empty"),
            (
                ServeArgs { initial_cluster: Some("n1=h:1".into()), ..join("a:1") },
                "only one of them",
            ),
        ] {
            let error = args.into_config().expect_err(says).to_string();
            assert!(error.contains(says), "{error}");
        }
    }

    #[test]
    fn nonsense_is_refused_by_name() {
        for (bad, flag) in [
            (ServeArgs { name: Some("a b".into()), ..args() }, "--name"),
            (ServeArgs { shards: Some(0), ..args() }, "--shards"),
            (ServeArgs { listen: one("nonsense"), ..args() }, "--listen"),
            (ServeArgs { peer_listen: Some("127.0.0.1:7411".into()), ..args() }, "two listeners"),
            (ServeArgs { rack: Some("r/1".into()), ..args() }, "--rack"),
            (ServeArgs { disk_reserve: Some("much".into()), ..args() }, "--disk-reserve"),
            (ServeArgs { disk_stuck_after: Some("1ms".into()), ..args() }, "--disk-stuck-after"),
            (ServeArgs { disk_exit_after: Some("5s".into()), ..args() }, "--disk-exit-after"),
            (
                ServeArgs { transaction_timeout_max: Some("8d".into()), ..args() },
                "--transaction-timeout-max",
            ),
            (
                ServeArgs { kafka_session_timeout: Some("10s".into()), ..args() },
                "--kafka-session-timeout",
            ),
        ] {
            let error = format!("{:#}", bad.into_config().expect_err(flag));
            assert!(error.contains(flag), "{error}");
        }
    }

    #[test]
    fn every_flag_has_its_variable_and_its_key() {
        use clap::Args as _;
        let command = ServeArgs::augment_args(clap::Command::new("serve"));
        for argument in command.get_arguments() {
            let flag = argument.get_long().expect("every setting has a long flag");
            let key = flag.replace('-', "_");
            let variable = argument
                .get_env()
                .expect("every flag has a variable")
                .to_string_lossy()
                .into_owned();
            assert_eq!(variable, format!("DLOG_{}", key.to_uppercase()));
            assert!(
                !variable.starts_with("DLOG_PORT") && !variable.starts_with("DLOG_SERVICE"),
                "those are Kubernetes'"
            );
        }
    }
}
