//! The three messages of SCRAM that are parsed, one on each line.

use crate::target::{Fix, Target};
use dlog_core::limits::MIB;
use dlog_protocol::scram::{ClientExchange, Credential, Mechanism, ServerExchange};
use std::sync::LazyLock;

pub(super) const SCRAM: Target =
    Target { name: "scram", seeds, fix: Fix::Nothing, check, memory: MIB, runs: 20_000 };

const MECHANISM: Mechanism = Mechanism::Sha256;

/// A credential, and the messages of a login with it.
static RIGHT: LazyLock<(Credential, [String; 3])> = LazyLock::new(|| {
    let credential = Credential::of_salted(
        MECHANISM,
        4096,
        b"salt",
        &MECHANISM.salted(b"secret", b"salt", 4096),
    );
    let (client, first) = ClientExchange::begin(MECHANISM, "us=er", "client".into());
    let challenge =
        ServerExchange::begin(first.as_bytes(), "server").expect("valid").challenge(&credential);
    let (second, _) = client.prove(challenge.as_bytes(), "secret").expect("valid");
    (credential, [first, second, challenge])
});

fn seeds() -> Vec<Vec<u8>> {
    let right = RIGHT.1.join("\n");
    vec![right.replace("n,,", "y,a=us=3Der,").replace(",p=", ",x=more,p=").into(), right.into()]
}

fn check(input: &[u8]) -> bool {
    let ((credential, right), mut lines) = (&*RIGHT, input.split(|byte| *byte == b'\n'));
    let [first, second, challenge] = std::array::from_fn(|_| lines.next().unwrap_or_default());
    // No line has this nonce, so no time goes into hashing.
    assert!(
        ClientExchange::begin(MECHANISM, "user", "\n".into()).0.prove(challenge, "secret").is_err()
    );
    let Ok(exchange) = ServerExchange::begin(first, "server") else { return false };
    let is_right = [first, second] == [right[0].as_bytes(), right[1].as_bytes()];
    assert_eq!(
        exchange.finish(credential, second).is_some(),
        is_right,
        "only the right messages log in"
    );
    true
}
