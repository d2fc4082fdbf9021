//! The codecs of a batch's records, snappy's two framings among them. The first byte chooses the
//! codec.

use crate::target::{Fix, Target};
use dlog_core::limits::{MIB, decompressed_bytes_max};
use dlog_core::{Codec, CodecError};

pub(super) const CODEC: Target = Target {
    name: "codec",
    seeds,
    // Gzip's and zstd's own checksums stand over what they decompress to: they can't be fixed from
    // outside.
    fix: Fix::Nothing,
    check,
    // 8 MiB of output while it doubles, and the test's own copy.
    memory: 48 * MIB,
    runs: 9600,
};

fn seeds() -> Vec<Vec<u8>> {
    let mixed: Vec<u8> = (0..600u32).map(|i| (i * i / 7) as u8).collect();
    let texts = [b"".to_vec(), b"dlog".to_vec(), vec![b'a'; 3000], mixed];
    let mut seeds = Vec::new();
    for codec in Codec::ALL {
        for text in &texts {
            let mut seed = vec![codec.number()];
            codec.compress(text, &mut seed).expect("compresses");
            seeds.push(seed);
        }
    }
    // As librdkafka writes snappy: one bare block, here a literal of three bytes.
    seeds.push(vec![Codec::Snappy.number(), 3, 8, b'a', b'b', b'c']);
    // As Go's clients write lz4: blocks of up to 4 MiB, and a checksum of the content.
    let frame =
        b"\x04\x22\x4d\x18\x64\x70\xb9\x0b\0\0\0\x1fa\x01\0\xaf\x50aaaaa\0\0\0\0\x47\x6f\x28\x78";
    seeds.push([&[Codec::Lz4.number()][..], frame].concat());
    // As Java's client writes zstd: a window of 2 MiB and no size, here before 1,000 times `a`.
    seeds.push(vec![Codec::Zstd.number(), 0x28, 0xb5, 0x2f, 0xfd, 0, 0x58, 0x43, 0x1f, 0, b'a']);
    seeds
}

fn check(input: &[u8]) -> bool {
    let Some((number, compressed)) = input.split_first() else { return false };
    let codec = Codec::ALL[usize::from(*number) % Codec::ALL.len()];
    let max = decompressed_bytes_max(compressed.len());
    let Ok(output) = codec.decompress(compressed, max) else { return false };
    assert!(output.len() <= max, "{codec}: {} bytes, {max} are allowed", output.len());
    assert_eq!(codec.check(compressed, max), Ok(()), "what can be read is taken");
    assert_eq!(
        codec.decompress(compressed, output.len()).as_ref(),
        Ok(&output),
        "exactly enough room is enough"
    );
    if !output.is_empty() {
        let bound = output.len() - 1;
        assert_eq!(
            codec.decompress(compressed, bound),
            Err(CodecError::TooLarge { codec, max: bound })
        );
    }
    let mut again = Vec::new();
    codec.compress(&output, &mut again).expect("compresses");
    assert!(
        codec.decompress(&again, output.len()).as_ref() == Ok(&output),
        "{codec}: not what was compressed"
    );
    true
}
