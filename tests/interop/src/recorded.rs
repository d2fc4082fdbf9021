//! The batches of flights that five clients have sent. `batches/record_clients.py` records them.

use bytes::Bytes;
use dlog_core::Codec;
use dlog_core::batch::BatchHeader;

/// The clients, in the order of [`Recorded::batches`].
pub const CLIENTS: [&str; 5] = ["Java", "librdkafka", "franz-go", "sarama", "kafka-go"];
const COUNTS: [u32; 3] = [1, 100, 5000];

/// The same records from each client.
pub struct Recorded {
    /// The configured codec. Some clients send a batch uncompressed if that is smaller.
    pub codec: Codec,
    /// The records in each batch.
    pub count: u32,
    /// One batch of each client.
    pub batches: [(BatchHeader, Bytes); CLIENTS.len()],
}

/// Each codec with each number of records.
pub fn all() -> Vec<Recorded> {
    let file = include_bytes!("../../data/client-batches.zst");
    let mut rest = Bytes::from(Codec::Zstd.decompress(file, usize::MAX).expect("our own file"));
    let mut next_batch = |_| {
        let header = BatchHeader::decode(&rest).expect("a batch for each case");
        (header, rest.split_to(header.total_bytes()))
    };
    let cases = Codec::ALL.into_iter().flat_map(|codec| COUNTS.map(|count| (codec, count)));
    cases
        .map(|(codec, count)| Recorded { codec, count, batches: CLIENTS.map(&mut next_batch) })
        .collect()
}
