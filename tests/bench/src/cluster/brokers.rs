//! [`Brokers`]: three dlog nodes or three Kafka brokers, managed through Kafka's protocol alone.

use super::tls::Tls;
use super::{NODES, programs};
use crate::Result;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::socket::Socket;
use dlog_cluster_tests::{NodeOptions, Verb, ports, usage, verb, wait};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest, MetadataResponse, TopicName,
};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(180);
/// Without topics, three brokers store less than this besides dlog's journals.
const EMPTY_BYTES: u64 = 100 << 20;

struct Broker {
    command: Command,
    process: Process,
    port: u16,
    data: PathBuf,
    tls: Option<Tls>,
}

/// The processes are killed when this is dropped.
pub struct Brokers {
    brokers: Vec<Broker>,
    /// How the line ends that a broker prints when it is ready.
    ready: &'static str,
}

impl Brokers {
    pub fn dlog(binary: &Path, folder: &Path, env: &[(String, String)]) -> Brokers {
        Brokers::dlog_with(binary, folder, None, None, env)
    }

    /// Each node has a folder of its name in `folder`, and in `journals`.
    pub fn dlog_with(
        binary: &Path,
        folder: &Path,
        journals: Option<&Path>,
        tls: Option<&Tls>,
        env: &[(String, String)],
    ) -> Brokers {
        let nodes = NODES.map(|name| NodeOptions::new(folder, name));
        let members =
            nodes.each_ref().map(|node| format!("{}={}", node.name, node.peer_address())).join(",");
        let start = |node: NodeOptions| {
            let mut command = tied_command(binary);
            command.args(node.args()).args(["--initial-cluster", &members]);
            command.envs(journals.map(|journals| ("DLOG_JOURNAL_DIR", journals.join(&node.name))));
            command.envs(tls.map(|tls| ("DLOG_CERTS", tls.folder.join(&node.name))));
            Broker::start(command, env, node.client, node.data_dir, tls)
        };
        Brokers::when_ready(nodes.map(start).into(), "ready")
    }

    pub fn kafka(folder: &Path, env: &[(String, String)]) -> Result<Brokers> {
        Brokers::kafka_with(folder, None, env)
    }

    /// Each broker is a controller too. Apart from deleting files soon, they have Kafka's defaults.
    pub fn kafka_with(
        folder: &Path,
        tls: Option<&Tls>,
        env: &[(String, String)],
    ) -> Result<Brokers> {
        let protocol = if tls.is_some() { "SSL" } else { "PLAINTEXT" };
        std::fs::create_dir_all(folder)?;
        let nodes = [1, 2, 3].map(|id| (id, ports::free(), ports::free()));
        let voters =
            nodes.map(|(id, _, controller)| format!("{id}@127.0.0.1:{controller}")).join(",");
        let (java, mut brokers) = (programs::java_arguments()?, Vec::new());
        for (id, port, controller) in nodes {
            let (data, file) =
                (folder.join(format!("n{id}")), folder.join(format!("{id}.properties")));
            let settings = format!(
                "process.roles=broker,controller\nnode.id={id}\nlog.dirs={}\n\
                 listeners={protocol}://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}\n\
                 controller.listener.names=CONTROLLER\ncontroller.quorum.voters={voters}\n\
                 log.segment.delete.delay.ms=100\nlog.initial.task.delay.ms=100\n\
                 log.retention.check.interval.ms=5000\ninter.broker.listener.name={protocol}\n\
                 listener.security.protocol.map={protocol}:{protocol},CONTROLLER:{protocol}\n\
                 ssl.client.auth=required\n{}",
                data.display(),
                tls.map(|tls| tls.java_settings(&format!("n{id}"))).unwrap_or_default(),
            );
            std::fs::write(&file, settings)?;
            let format = [
                "kafka.tools.StorageTool",
                "format",
                "--cluster-id",
                "ZGxvZy1iZW5jaC1rYWZrYQ",
                "--config",
            ];
            Verb::of(Path::new("java"), "", &java).args(format).args([&file]).ok();
            let mut command = tied_command(Path::new("java"));
            command.args(&java).arg("kafka.Kafka").arg(file);
            brokers.push(Broker::start(command, env, port, data, tls));
        }
        Ok(Brokers::when_ready(brokers, "Kafka Server started"))
    }

    fn when_ready(brokers: Vec<Broker>, ready: &'static str) -> Brokers {
        let brokers = Brokers { brokers, ready };
        brokers.wait_in_sync(None);
        brokers
    }

    pub fn servers(&self) -> String {
        Vec::from_iter(self.brokers.iter().map(Broker::address)).join(",")
    }

    pub fn tls(&self) -> Option<&Tls> {
        self.brokers[0].tls.as_ref()
    }

    pub fn drop_page_cache(&self) {
        self.brokers.iter().for_each(|broker| usage::drop_page_cache(&broker.data));
    }

    /// Waits until every broker runs and knows `topic`, and all replicas are in sync.
    pub fn wait_in_sync(&self, topic: Option<&str>) {
        for broker in &self.brokers {
            wait::until_ok("a broker is ready", TIMEOUT, || {
                let log = broker.process.stderr();
                if log.lines().any(|line| line.ends_with(self.ready)) { Ok(()) } else { Err(log) }
            });
            wait::until("all replicas are in sync", TIMEOUT, || {
                let metadata = broker.metadata();
                let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
                let is_whole = partitions.all(|partition| partition.isr_nodes.len() == NODES.len());
                let is_known = topic.is_none_or(|topic| leader_port(&metadata, topic).is_some());
                (is_whole && is_known && metadata.brokers.len() == NODES.len()).then_some(())
            });
        }
    }

    pub fn create_topic(&self, name: &str, partitions: i32, settings: &[(&str, &str)]) {
        self.begin_topic(name, partitions, settings);
        self.wait_in_sync(Some(name));
    }

    /// Creates a topic without waiting for its replicas.
    pub fn begin_topic(&self, name: &str, partitions: i32, settings: &[(&str, &str)]) {
        let setting = |(name, value): &(&str, &str)| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let topic =
            CreatableTopic::default().with_name(text(name).into()).with_num_partitions(partitions);
        let topic =
            topic.with_replication_factor(3).with_configs(settings.iter().map(setting).collect());
        let answer = self.brokers[0]
            .connect()
            .ask(5, &CreateTopicsRequest::default().with_topics(vec![topic]));
        assert_eq!(answer.topics[0].error_code, 0, "{answer:?}");
    }

    pub fn delete_topics(&self) {
        let topics =
            self.brokers[0].metadata().topics.into_iter().filter(|topic| !topic.is_internal);
        self.delete(topics.filter_map(|topic| topic.name).collect());
    }

    pub fn delete_topic(&self, name: &str) {
        self.delete(vec![text(name).into()]);
    }

    fn delete(&self, names: Vec<TopicName>) {
        let request =
            DeleteTopicsRequest::default().with_topic_names(names).with_timeout_ms(60_000);
        let answer = self.brokers[0].connect().ask(4, &request);
        // A busy Kafka has answered "unknown topic" for one that it had just listed.
        assert!(
            answer.responses.iter().all(|topic| matches!(topic.error_code, 0 | 3)),
            "{answer:?}"
        );
    }

    /// Waits until the files of deleted topics are gone: freeing them would slow the next load
    /// down.
    pub fn wait_empty(&self) {
        wait::until("deleted topics are gone", TIMEOUT, || {
            let disks = self.brokers.iter().map(|broker| usage::Disk::of(&broker.data));
            (disks.map(|disk| disk.logs + disk.rest).sum::<u64>() < EMPTY_BYTES).then_some(())
        });
    }

    /// Kills the leader of a topic's first partition `after` the start of `load`, and restarts it
    /// when that has ended.
    pub fn kill_leader_during<T>(
        &mut self,
        topic: &str,
        after: Duration,
        load: impl FnOnce() -> T,
    ) -> T {
        let output = std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(after);
                let port = leader_port(&self.brokers[0].metadata(), topic);
                let leader =
                    self.brokers.iter_mut().find(|broker| Some(i32::from(broker.port)) == port);
                leader.expect("the partition has a leader").process.kill();
            });
            load()
        });
        self.restart();
        self.wait_in_sync(Some(topic));
        output
    }

    pub fn kill(&mut self, broker: usize) {
        self.brokers[broker].process.kill();
    }

    /// Starts the brokers that have ended.
    pub fn restart(&mut self) {
        for Broker { command, process, data, .. } in &mut self.brokers {
            if process.ended().is_some() {
                *process = Process::start(command, &data.with_extension("log"));
            }
        }
    }

    /// The sum of all partitions' leader epochs, which each election raises.
    pub fn leader_epochs(&self) -> i32 {
        self.brokers[0]
            .metadata()
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|it| it.leader_epoch)
            .sum()
    }

    /// The CPU time that all brokers have used so far.
    pub fn cpu_time(&self) -> Duration {
        self.brokers.iter().map(|broker| usage::cpu_time(broker.process.pid())).sum()
    }

    /// Begins to measure the brokers' CPU time.
    pub fn cpu_meter(&self) -> CpuMeter {
        CpuMeter { began: Instant::now(), cpu: self.cpu_time() }
    }

    /// The most memory that any of the running brokers has had.
    pub fn peak_bytes(&self) -> u64 {
        self.brokers
            .iter()
            .map(|broker| usage::Memory::of(broker.process.pid()).peak)
            .max()
            .unwrap_or_default()
    }
}

/// The brokers' CPU time at the start of a load.
pub struct CpuMeter {
    began: Instant,
    cpu: Duration,
}

impl CpuMeter {
    /// The microseconds of CPU time in each second since then. Divided by a load's rate, they are
    /// those for a record.
    pub fn micros_per_second(&self, brokers: &Brokers) -> f64 {
        brokers.cpu_time().saturating_sub(self.cpu).div_duration_f64(self.began.elapsed()) * 1e6
    }
}

impl Broker {
    fn start(
        mut command: Command,
        env: &[(String, String)],
        port: u16,
        data: PathBuf,
        tls: Option<&Tls>,
    ) -> Broker {
        let process =
            Process::start(command.envs(env.iter().cloned()), &data.with_extension("log"));
        Broker { command, process, port, data, tls: tls.cloned() }
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn connect(&self) -> Kafka {
        Kafka { socket: Socket::connect(&self.address(), self.tls.as_ref().map(|tls| &tls.login)) }
    }

    fn metadata(&self) -> MetadataResponse {
        self.connect().ask(9, &MetadataRequest::default().with_topics(None))
    }
}

/// A program that is killed when the harness ends. Optimised builds drop nothing on a panic.
fn tied_command(program: &Path) -> Command {
    verb::command_behind(&["setpriv", "--pdeathsig", "KILL"].map(String::from), program, "")
}

fn leader_port(metadata: &MetadataResponse, topic: &str) -> Option<i32> {
    let topic = metadata
        .topics
        .iter()
        .find(|found| found.name.as_ref().is_some_and(|name| name.as_str() == topic))?;
    let leader = topic.partitions.first()?.leader_id;
    metadata.brokers.iter().find(|broker| broker.node_id == leader).map(|broker| broker.port)
}
