//! What the command line takes and refuses, without running it.

use super::Cli;
use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use dlog_core::error::ErrorCode;
use dlog_format::show::problem;

fn parses(line: &str) -> bool {
    Cli::try_parse_from(line.split_whitespace()).is_ok()
}

#[test]
fn the_tree_is_sound() {
    Cli::command().debug_assert();
}

/// Command lines that programs rely on.
const CONTRACT: &[&str] = &[
    "dlog topic create t --partitions 6 --replicas 3 --config segment.bytes=1MiB --if-not-exists \
     --dry-run",
    "dlog topic list -s a:1,b:2 -o json --timeout 3s",
    "dlog topic describe t -o json",
    "dlog topic delete t --yes",
    "dlog produce t",
    "dlog produce t - -p 1 -k key -H a=b -H c=",
    "dlog produce t file --key-json /tailnum --timestamp-json /time --acks all --compression zstd \
     -v -o json",
    "dlog produce t --key-separator : --linger 5ms --batch-bytes 256KiB --acks leader",
    "dlog consume t -p 0 --from -5 -n 3 -F --node n2 -f json",
    "dlog consume t --from @2013-07-01T00:00:00-05:00 -o json",
    "dlog consume t --from @-1h --to 7 -f %k",
    "dlog consume t --on-gap fail --to @2013-07-01T00:00:00-05:00 --read committed",
    "dlog consume t --read linearizable --prefer-rack r --on-gap latest",
    "dlog consume t --from @2013-07-01 --to @1372636800000 --timeout 1m30s",
    "dlog offsets t --at 2013-07-01T00:00:00-05:00 -o json",
    "dlog consume t --where /a>1 --where key=k --no-values",
    "dlog consume t --decrypt-with a b --trust c d --trust e --allow-gaps --skip-unverified \
     --from-topic u",
    "dlog produce t file --encrypt-to a b --encrypt-to c --sign-with d",
    "dlog consume t --decode --decode-key --on-undecodable raw --schema-registry topic:s \
     --proto-path dir",
    "dlog produce t --schema s@2 --message a.B --key-schema 7 --key-message a.K \
     --schema-registry-login file",
    "dlog sql export t dest --decode",
    "dlog schema show s -o json --schema-registry-ca file",
    "dlog key new file -o json",
    "dlog key show file",
    "dlog offsets t u --at -1h30m",
    "dlog topic ls",
    "dlog apply file --dry-run --yes --reset-passwords",
    "dlog apply file --dry-run --exact",
    "dlog apply --export",
    "dlog consume t --group g -F",
    "dlog group ls -o json",
    "dlog group describe g h --members",
    "dlog group seek g --topic t:3 --to -5 --dry-run",
    "dlog group seek g --topic t --to @-1h",
    "dlog group rm g --topic t --yes",
    "dlog topic rm a b --yes",
    "dlog topic delete --yes a b",
    "dlog topic create a b --partitions 2",
    "dlog topic alter a b --config retention.ms=1w",
    "dlog topic alter a b --partitions 6 --dry-run",
    "dlog topic alter a --partitions 6 --config retention.ms=1w",
    "dlog topic alter a b --replicas 3 --wait",
    "dlog topic trim t --to @-7d -p 0 -p 2 --yes",
    "dlog topic trim t --to -1000 --dry-run",
    "dlog topic trim t --to latest --timeout 5s",
    "dlog topic compact t -p 0 -p 2 --wait --dry-run -o json",
    "dlog topic describe a b",
    "dlog node ls",
    "dlog node describe n1 n2",
    "dlog partition ls t u",
    "dlog version",
    "dlog cluster health -o json --wait",
    "dlog cluster status -w",
    "dlog serve --name n4 --data-dir d --join a:1,b:2",
    "dlog node list -o json",
    "dlog node describe n1 -o json",
    "dlog topic alter t --config retention.ms=7d --config segment.bytes= --dry-run",
    "dlog partition list",
    "dlog partition list t -o json",
    "dlog partition transfer t/0 --to n1 --dry-run --wait --timeout 5s",
    "dlog partition move t/0 --replicas a,b,c --dry-run --wait --timeout 5m",
    "dlog placement -o json",
    "dlog node drain n1 --wait",
    "dlog node undrain n1 --dry-run",
    "dlog node decommission n1 --wait --timeout 10m",
    "dlog node recommission n1",
    "dlog node remove n1 --force --dry-run",
    "dlog completions bash",
    "dlog inspect log dir -o json",
    "dlog inspect segment file",
    "dlog inspect journal file",
    "dlog verify --data-dir dir",
    "dlog recover --data-dir dir --survivors a,b --reports r --discard t/0 --accept-loss --yes",
    "dlog cluster backup out --data-dir a --data-dir b",
    "dlog bench produce --topic t --record-bytes 1KiB --duration 10s --window 256 --partitions 6 \
     --acks quorum -o json",
    "dlog bench latency --rate 200/s",
    "dlog bench consume --topic t --duration 5s --rate 200 --window 9 --acks all -o json",
    "dlog bench disk --dir d",
    "dlog bench transaction --producers 32 --records 10 --partitions 3 --duration 10s -o json",
    "dlog produce t --transaction --transactional-id load --transaction-timeout 1m",
    "dlog transaction ls --all -o json",
    "dlog transaction describe load -o json",
    "dlog transaction abort load --dry-run --yes",
    "dlog id",
    "dlog id -n 100000 -o json -s a:1",
    "dlog id show 4194316295 -o json",
    "dlog inspect ids file -o json",
    "dlog tier check -o json",
    "dlog tier status t -o json",
    "dlog tier recover file:///store dir",
    "dlog tier recover s3://b/p dir --cluster id --topic a --topic b -o json",
    "dlog tier recover s3://b dir --tier-endpoint http://127.0.0.1:1 --tier-credentials env",
    "dlog user grant shop --transactional-id load*",
];

#[test]
fn the_contract_parses() {
    for line in CONTRACT {
        if let Err(error) = Cli::try_parse_from(line.split_whitespace()) {
            panic!("{line}: {error}");
        }
    }
}

#[test]
fn nonsense_and_what_is_not_built_is_refused() {
    for line in [
        "dlog",
        "dlog topic",
        "dlog topic create",
        "dlog topic create ..",
        "dlog topic create t --partitions 0",
        "dlog topic create t --config novalue",
        "dlog apply",
        "dlog apply file --export",
        "dlog apply file --exact",
        "dlog topic alter t",
        "dlog topic alter --config a=b",
        "dlog topic alter t --partitions 0",
        "dlog topic alter t --replicas 0",
        "dlog topic alter t --partitions 2 --wait",
        "dlog topic trim t",
        "dlog topic trim t --to earliest",
        "dlog topic trim a b --to 5",
        "dlog partition transfer t/0",
        "dlog partition transfer t --to n1",
        "dlog partition move t/0",
        "dlog node remove n1",
        "dlog node recommission n1 --wait",
        "dlog node describe",
        "dlog completions tcsh",
        "dlog produce t -k a --key-json /b",
        "dlog produce t --key-json b",
        "dlog produce t --key-separator=",
        "dlog produce t --acks none",
        "dlog produce t --compression lzma",
        "dlog produce t -H novalue",
        "dlog produce t --batch-bytes 0",
        "dlog produce t --timeout 5y",
        "dlog consume t --from yesterday",
        "dlog consume t -n x",
        "dlog group seek g --topic t",
        "dlog group seek g --to latest",
        "dlog group delete --yes",
        "dlog consume t -f %x",
        "dlog consume t --on-gap skip",
        "dlog consume t --read dirty",
        "dlog consume t --prefer-rack r --node n1",
        "dlog consume t -o xml",
        "dlog produce t --transactional-id=",
        "dlog produce t --transaction-timeout 0",
        "dlog transaction abort",
        "dlog id -n 0",
        "dlog id -n 100001",
        "dlog id -n 2 show 5",
        "dlog id show -5",
        "dlog id show 9223372036854775808",
        "dlog bench transaction --records 0",
        "dlog tier recover file:///store",
        "dlog tier recover file:///store dir --tier-credentials none",
        "dlog node drain",
        "dlog offsets t --at noon",
        "dlog topic delete --yes",
    ] {
        assert!(!parses(line), "{line}");
    }
}

/// The words and the definition of each command below this one.
fn commands<'a>(parent: &'a clap::Command, prefix: &str) -> Vec<(String, &'a clap::Command)> {
    let mut found = Vec::new();
    for command in parent.get_subcommands() {
        let words = format!("{prefix} {}", command.get_name());
        found.extend(commands(command, &words));
        found.push((words, command));
    }
    found
}

#[test]
fn only_commands_that_wait_take_a_timeout_of_days() {
    let tree = Cli::command();
    let mut waiting = 0;
    for (words, command) in commands(&tree, "dlog") {
        let has = |flag| command.get_arguments().any(|arg| arg.get_long() == Some(flag));
        if !has("timeout") {
            continue;
        }
        let takes = |timeout: &str| {
            let parsed = Cli::try_parse_from(words.split(' ').chain(["--timeout", timeout]));
            !parsed.is_err_and(|error| error.kind() == ErrorKind::ValueValidation)
        };
        assert!(takes("10m") && !takes("8d"), "{words}");
        assert_eq!(takes("7d"), has("wait"), "{words}");
        waiting += usize::from(has("wait"));
    }
    assert!(waiting >= 8, "{waiting}");
}

/// Only `make kubernetes` runs these commands.
#[test]
fn the_manuals_commands_in_pods_parse() {
    let pages = [
        include_str!("../../../docs/operating/kubernetes.md"),
        include_str!("../../../docs/operating/kubernetes-operations.md"),
    ];
    let text = pages.concat().replace("\\\n", " ");
    let mut parsed = 0;
    for line in text.lines().filter(|line| line.contains("kubectl exec")) {
        let Some((_, rest)) = line.split_once(" -- ") else { continue };
        let command = rest.split(['|', '&', '>', '`']).next().unwrap_or(rest).replace('\'', "");
        let command = command.replace("$pod", "dlog-0");
        if let Err(error) = Cli::try_parse_from(command.split_whitespace()) {
            panic!("{line}: {error}");
        }
        parsed += 1;
    }
    assert!(parsed >= 9, "{parsed}");
}

#[test]
fn every_command_that_an_error_names_is_there() {
    let mut named = 0;
    for code in ErrorCode::ALL {
        let next = problem::next_command(*code).unwrap_or_default();
        for command in
            next.split('`').skip(1).step_by(2).filter(|quoted| quoted.starts_with("dlog "))
        {
            let placed = [("NAME", "t"), ("TOPIC", "t"), ("HOST:PORT", "h:1"), ("DIR", "d")];
            let line = placed
                .iter()
                .fold(command.to_owned(), |line, (word, value)| line.replace(word, value));
            assert!(parses(&line), "{code} sends its reader to `{command}`");
            named += 1;
        }
    }
    assert!(named > 10, "{named}");
}
