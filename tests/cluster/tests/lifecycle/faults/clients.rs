//! Other people's clients, which produce, consume in a group, and copy in transactions for a whole
//! life. `tests/interop/kafka/fault_client.py` describes what they do and print.

use super::history::{History, Mark};
use super::program::{self, Program};
use crate::lifecycle::kafka::Client as RawClient;
use crate::lifecycle::life::{Life, USER};
use crate::lifecycle::model::Row;
use crate::lifecycle::readers::rows_of;
use dlog_cluster_tests::wait;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The topic that all clients write and read.
pub const TOPIC: &str = "events";

pub struct Clients {
    all: Vec<Client>,
    partitions: usize,
}

struct Client {
    name: String,
    program: Program,
    told: Arc<Mutex<Told>>,
}

/// What a client has printed.
#[derive(Default)]
struct Told {
    /// The number of each acknowledged record, by partition and offset.
    acked: BTreeMap<(u32, u64), u64>,
    /// The offset after the last record that it has read, by partition.
    read: BTreeMap<u32, u64>,
    is_flushed: bool,
}

impl Told {
    fn take(&mut self, name: &str, line: &str, history: &History) {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let numbers =
            Vec::from_iter(rest.split(' ').map_while(|number| number.parse::<u64>().ok()));
        match (word, numbers.as_slice()) {
            ("acked", &[partition, offset, number]) => {
                history.raise(Mark::End(TOPIC, partition as i32), offset as i64 + 1);
                history.progress(&format!("{name} writing {partition}"));
                self.acked.insert((partition as u32, offset), number);
            }
            ("read", &[partition, offset]) => {
                let next = self.read.entry(partition as u32).or_default();
                if offset > *next {
                    history.violation(format!(
                        "{name} has skipped from {next} to {offset} in partition {partition}"
                    ));
                }
                *next = (offset + 1).max(*next);
                history.progress(&format!("{name} reading {partition}"));
            }
            ("committed", &[partition, next]) => {
                history.raise(Mark::Committed(group_of(name), partition as i32), next as i64);
                history.progress(&format!("{name} committing"));
            }
            ("copied", &[partition]) => history.progress(&format!("{name} copying {partition}")),
            // A client gives a session up only at a node that keeps its connections and is silent.
            ("restarted", _) if history.may_have_met_a_pause() => {
                history.note(format!("{name} {line}"))
            }
            ("flushed", []) => self.is_flushed = true,
            _ => history.violation(format!("{name} says: {line}")),
        }
    }
}

fn group_of(name: &str) -> String {
    format!("{name}-readers")
}

/// The settings for the life's login, by librdkafka's names.
pub fn login_settings(life: &Life) -> Vec<String> {
    let Some(login) = life.user_login() else { return Vec::new() };
    let ca = life.dir.join("ca.pem");
    std::fs::write(&ca, login.ca()).expect("a small file");
    let (user, token) = login.user().zip(login.token()).expect("a user's login");
    let fixed = ["security.protocol=SASL_SSL", "sasl.mechanism=PLAIN"].map(str::to_owned);
    let own = [format!("ssl.ca.location={}", ca.display()), format!("sasl.username={user}")];
    fixed.into_iter().chain(own).chain([format!("sasl.password={}", token.reveal())]).collect()
}

impl Clients {
    /// Each client knows only one node at first.
    pub fn start(life: &mut Life, history: &History) -> Clients {
        let partitions = life.cluster().nodes.len();
        life.cluster().create_topic(TOPIC, partitions as u32, &["--replicas", "3"]);
        if life.login.is_some() {
            life.step(format!("user grant {USER} --transactional-id *"));
        }
        // A cluster's first request for a coordinator creates them all.
        RawClient::new(life).committed("first", TOPIC, 0);
        let start = |(name, mut command): (String, Vec<String>)| {
            life.cluster().create_topic(
                &format!("copies-{name}"),
                partitions as u32,
                &["--replicas", "3"],
            );
            let node = life.random.below(partitions);
            let server = life.cluster().nodes[node].options().client_address();
            life.note(format!("{name} knows n{}", node + 1));
            command.extend(["faults", TOPIC, &name, &partitions.to_string()].map(str::to_owned));
            command.extend(
                login_settings(life).into_iter().chain([format!("bootstrap.servers={server}")]),
            );
            history.progress(&format!("{name} committing"));
            for activity in ["writing", "reading", "copying"] {
                (0..partitions).for_each(|partition| {
                    history.progress(&format!("{name} {activity} {partition}"))
                });
            }
            let told = Arc::<Mutex<Told>>::default();
            let (shared, own, history) = (Arc::clone(&told), name.clone(), history.clone());
            let on_line = move |line: &str| {
                shared.lock().expect("no holder panics").take(&own, line, &history)
            };
            Client {
                program: Program::start(
                    &command,
                    &life.dir.join(format!("{name}.stderr")),
                    on_line,
                ),
                name,
                told,
            }
        };
        Clients { all: program::commands().into_iter().map(start).collect(), partitions }
    }

    pub fn groups(&self) -> Vec<String> {
        self.all.iter().map(|client| group_of(&client.name)).collect()
    }

    #[track_caller]
    pub fn assert_running(&mut self) {
        self.all
            .iter_mut()
            .for_each(|client| assert!(!client.program.has_ended(), "{} has ended", client.name));
    }

    /// Stops the producers, and compares the logs with what the clients have told.
    pub fn finish(mut self, life: &Life, history: &History) {
        self.all.iter_mut().for_each(|client| drop(client.program.take_input()));
        let is_flushed = |client: &Client| client.told.lock().expect("no holder panics").is_flushed;
        wait::until("all producers have their answers", wait::LONG, || {
            self.all.iter().all(is_flushed).then_some(())
        });
        history.assert_no_violation();
        let events = rows_of(life.user(&format!("consume {TOPIC}")));
        let ends = BTreeMap::from_iter(events.iter().map(|row| (row.partition, row.offset + 1)));
        for client in &self.all {
            let name = &client.name;
            self.assert_written(client, &events);
            wait::until(&format!("{name} has read all"), wait::LONG, || {
                (client.told.lock().expect("no holder panics").read == ends).then_some(())
            });
            let copies = wait::until(&format!("{name} has copied all"), wait::LONG, || {
                Some(rows_of(life.user(&format!("consume copies-{name}"))))
                    .filter(|it| it.len() >= events.len())
            });
            let (copied, wanted) = (values(&copies), values(&events));
            let difference = copied.iter().zip(&wanted).find(|(copy, original)| copy != original);
            assert_eq!((difference, copied.len()), (None, wanted.len()), "the copies of {name}");
        }
    }

    /// The log has each of a client's records once, in order, and at the offset that was
    /// acknowledged.
    fn assert_written(&self, client: &Client, events: &[Row]) {
        let prefix = format!("{} ", client.name);
        let number = |row: &Row| row.value.as_ref()?.strip_prefix(&prefix)?.parse::<u64>().ok();
        let stored = BTreeMap::from_iter(
            events.iter().filter_map(|it| Some(((it.partition, it.offset), number(it)?))),
        );
        let mut next = Vec::from_iter(0..self.partitions as u64);
        for ((partition, offset), number) in &stored {
            assert_eq!(
                *number, next[*partition as usize],
                "{}'s record at {partition}/{offset}",
                client.name
            );
            next[*partition as usize] += self.partitions as u64;
        }
        let acked = client.told.lock().expect("no holder panics").acked.clone();
        let lost = acked.iter().find(|(place, number)| stored.get(place) != Some(number));
        assert_eq!(
            (lost, acked.len()),
            (None, stored.len()),
            "the acknowledged records of {}",
            client.name
        );
    }
}

/// By partition, and within it in the order of the log.
fn values(rows: &[Row]) -> Vec<(u32, Option<&str>)> {
    let mut values = Vec::from_iter(rows.iter().map(|row| (row.partition, row.value.as_deref())));
    values.sort_by_key(|(partition, _)| *partition);
    values
}
