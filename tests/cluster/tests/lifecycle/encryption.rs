//! Encrypted records, among the plain ones of any topic, so that every other operation meets them.
//! The readers here must open exactly these, and skip the rest. All others get them sealed.

use super::filters::Selection;
use super::groups::{self, GROUPS};
use super::life::{Life, PADDINGS};
use super::model::{Partition, Row, Sealed, Topic, assert_rows, unknown};
use super::producers::{self, record_of};
use super::readers::rows_of;
use super::transactions::{ID, note_markers, wait_for_markers};
use super::{nodes, topics};
use crate::transactions::Writer;
use dlog_client::TransactionOptions;
use dlog_client::encryption::{ENVELOPE_HEADER, Encryption, PrivateKey, PublicKey, SEAL_HEADER};
use dlog_cluster_tests::Verb;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// What encryption adds to a value: the record's number and a tag.
const SEAL_BYTES: usize = 20;
/// Among so many records in a row, compaction removes one between two that it keeps.
const RECORDS: u64 = 18;

/// Readers have an old and a new key, as during a rotation.
pub struct Keys {
    readers: [(PrivateKey, PathBuf); 2],
    signer: (PrivateKey, PathBuf),
}

impl Keys {
    pub fn new(dir: &Path) -> Keys {
        let key = |name: &str| {
            let (key, path) = (PrivateKey::generate().expect("a key"), dir.join(name));
            key.write_new(&path).expect("a new file");
            (key, path)
        };
        Keys { readers: ["old.key", "new.key"].map(key), signer: key("signer.key") }
    }

    fn decrypting(&self, consume: Verb, allows_gaps: bool) -> Verb {
        let consume =
            consume.args(["--decrypt-with"]).args(self.readers.iter().map(|(_, path)| path));
        let trusted = self.signer.0.public().to_string();
        consume
            .args(["--trust", &trusted, "--skip-unverified"])
            .args(allows_gaps.then_some("--allow-gaps"))
    }
}

/// One of the readers' keys, or both.
fn some_readers(life: &mut Life) -> Vec<PublicKey> {
    let which = life.pick(&[0..1, 1..2, 0..2]);
    life.keys.readers[which].iter().map(|(key, _)| key.public()).collect()
}

/// Makes a `dlog produce` encrypt and sign.
pub fn encrypting(life: &mut Life, produce: Verb) -> Verb {
    let produce =
        produce.args(["--encrypt-to"]).args(some_readers(life).iter().map(PublicKey::to_string));
    produce.args(["--sign-with"]).args([&life.keys.signer.1])
}

/// Adds new encrypted records to the model, and returns them plain. They continue the data key of
/// the record at the offset `after`, or have a new one.
fn append(life: &mut Life, name: &str, number: u32, after: Option<u64>) -> Vec<Row> {
    let padding = life.pick(&PADDINGS);
    let rows = life.append_exactly(name, number, RECORDS, padding);
    let partition = life.partition(name, number);
    let last = after.map(|offset| &partition.sealed[&offset]);
    let (data_key, first) =
        last.map_or((rows[0].offset, 0), |last| (last.data_key, last.number + 1));
    for (number, plain) in (first..).zip(rows.clone()) {
        let row = &mut partition.rows[plain.offset as usize];
        row.value = plain.value.as_ref().map(|value| unknown(value.len() + SEAL_BYTES));
        let added = [Some(ENVELOPE_HEADER), plain.value.is_none().then_some(SEAL_HEADER)];
        row.headers
            .extend(added.into_iter().flatten().map(|name| (name.to_owned(), String::new())));
        partition.sealed.insert(plain.offset, Sealed { plain, data_key, number });
    }
    rows
}

pub fn produce(life: &mut Life) {
    let name = life.some_topic().name;
    produce_to(life, name);
}

pub fn produce_to(life: &mut Life, name: &str) {
    let partitions = 0..life.topics[name].partitions.len() as u32;
    let rows = Vec::from_iter(partitions.flat_map(|number| append(life, name, number, None)));
    let firsts = Vec::from_iter(rows.iter().step_by(RECORDS as usize).map(|row| row.offset));
    life.note(format!(
        "produce {RECORDS} encrypted records to {name}, from the offsets {firsts:?}"
    ));
    let command = producers::command(life, name, &rows);
    encrypting(life, command).ok();
}

pub fn produce_to_an_added_partition(life: &mut Life) {
    let name = life.some_topic().name;
    topics::add_partition(life, name);
    produce_to(life, name);
    read_topic(life, name);
}

/// One producer of the library. Its data key must last through a commit and a change of the leader,
/// and end with an abort.
pub fn produce_in_transactions(life: &mut Life) {
    life.start_all();
    let topic = life.some_topic();
    let (name, number) = (topic.name, life.some_partition(&topic));
    let encryption = Encryption::to(some_readers(life))
        .expect("readers")
        .signed_with(life.keys.signer.0.clone());
    let options = TransactionOptions::default()
        .with_timeout(Duration::from_secs(600))
        .with_encryption(encryption);
    let mut writer = Writer::with_options(life.cluster(), life.user_login(), ID, options);
    let mut last = None;
    for (changes_leader, commits) in [(false, true), (true, true), (false, false), (false, true)] {
        let mut rows = append(life, name, number, last);
        life.note(format!(
            "an encrypted transaction in {name}/{number} from {}; commits: {commits}",
            rows[0].offset
        ));
        let mut open = writer.open_with(name, number, rows.iter().map(record_of).collect());
        if changes_leader {
            nodes::change_leader(life, &topic, number);
            let more = append(life, name, number, rows.last().map(|row| row.offset));
            open.try_send(name, number, more.iter().map(record_of).collect())
                .expect("the new leader takes them");
            rows.extend(more);
        }
        if commits {
            open.commit();
        } else {
            open.abort();
            wait_for_markers(life);
        }
        last = rows.last().filter(|_| commits).map(|row| row.offset);
        note_markers(life, &topic, &[rows], commits);
    }
    let consume = life.user(&format!("consume {name}"));
    check(life, consume, &life.topics[name].clone(), false);
}

/// What a reader gets that starts at `from`, and skips what it can't verify.
fn opened(partition: &Partition, from: u64, allows_gaps: bool) -> Vec<Row> {
    let begins_at_zero = from.max(partition.log_start) == 0;
    let mut next_numbers = BTreeMap::new();
    let open = |Row { offset, .. }| {
        let sealed = partition.sealed.get(&offset)?;
        let expected =
            next_numbers.insert(sealed.data_key, sealed.number + 1).or(begins_at_zero.then_some(0));
        let is_behind_a_gap = expected.is_some_and(|expected| expected != sealed.number);
        (allows_gaps || !is_behind_a_gap).then(|| Row { offset, ..sealed.plain.clone() })
    };
    partition.from(from).into_iter().filter_map(open).collect()
}

/// Runs a `dlog consume` of the whole topic. Returns how many records it has opened.
#[track_caller]
fn check(life: &Life, consume: Verb, topic: &Topic, allows_gaps: bool) -> usize {
    let wanted = Vec::from_iter(
        topic.partitions.iter().flat_map(|partition| opened(partition, 0, allows_gaps)),
    );
    let (got, count) = (rows_of(life.keys.decrypting(consume, allows_gaps)), wanted.len());
    assert_rows(&format!("the decrypted {}; allows gaps: {allows_gaps}", topic.name), got, wanted);
    count
}

/// As [`check`], with or without `--allow-gaps`, if the topic has encrypted records.
#[track_caller]
pub fn compare(life: &mut Life, consume: Verb, topic: &Topic) -> usize {
    let allows_gaps = life.pick(&[false, true]);
    let has_any = topic.partitions.iter().any(|partition| partition.first_sealed().is_some());
    if has_any { check(life, consume, topic, allows_gaps) } else { 0 }
}

pub fn read(life: &mut Life) {
    life.available().iter().for_each(|topic| read_topic(life, topic.name));
}

fn read_topic(life: &mut Life, name: &str) {
    let (consume, topic) = (life.user(&format!("consume {name}")), life.topics[name].clone());
    compare(life, consume, &topic);
}

/// A record behind one that compaction has removed needs `--allow-gaps`.
pub fn read_over_gaps(life: &mut Life, name: &str) {
    let read = |allows_gaps| {
        check(life, life.user(&format!("consume {name}")), &life.topics[name], allows_gaps)
    };
    if read(false) < read(true) {
        life.saw("decryption over a gap");
    }
}

/// A group reads to the end, and filters what it has opened. The first group is shared for this.
pub fn read_in_a_group(life: &mut Life) {
    let (name, group, allows_gaps) =
        (life.some_topic().name, life.pick(&GROUPS), life.pick(&[false, true]));
    produce_to(life, name);
    let partitions = life.topics[name].partitions.iter();
    let all = Vec::from_iter(
        partitions.flat_map(|partition| opened(partition, partition.next_of(group), allows_gaps)),
    );
    let selection = Selection::draw(life, &all, true);
    let share = if group == GROUPS[0] { " --share" } else { "" };
    let line = format!("consume {name} --group {group}{share} --on-gap earliest");
    life.note(format!(
        "dlog {line} {:?}, decrypting; allows gaps: {allows_gaps}",
        selection.flags()
    ));
    let consume = life.keys.decrypting(life.user(&line).args(selection.flags()), allows_gaps);
    assert_rows(&line, rows_of(consume), selection.of(all));
    groups::note_end(life, group, name);
    life.saw("decryption in a group");
}
