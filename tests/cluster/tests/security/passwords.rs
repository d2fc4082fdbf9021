//! Passwords by SCRAM and PLAIN. tests/interop has them with real clients.

use super::Secured;
use base64::prelude::{BASE64_STANDARD, Engine};
use dlog_cluster_tests::kafka::{CLOSED, Kafka, text};
use dlog_cluster_tests::socket::Socket;
use dlog_cluster_tests::{Turn, Verb, ports, wait};
use dlog_protocol::scram::{Credential, Mechanism};
use kafka_protocol::ResponseError::{
    self, ClusterAuthorizationFailed, DuplicateResource, ResourceNotFound, UnacceptableCredential,
    UnsupportedSaslMechanism,
};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Instant;

const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];
const USER: &str = "shop@eu.example";
const PASSWORD: &str = " pä55, with=signs ";
const WRONG: &str = "wrong user name or password";

fn logged_in(secured: &Secured, node: usize, mechanism: &str, password: &str) -> Kafka {
    wait::until_ok("the node knows the password", wait::LONG, || {
        let mut kafka = secured.kafka(node);
        kafka.log_in(mechanism, USER, password).map(|_| kafka)
    })
}

/// The salt and the iterations that a node names.
fn challenge(secured: &Secured, node: usize, user: &str) -> (Vec<u8>, u32) {
    let answer = secured
        .kafka(node)
        .begin_sasl("SCRAM-SHA-256", format!("n,,n={user},r=x"))
        .expect("a challenge");
    let parts = Vec::from_iter(
        str::from_utf8(&answer.auth_bytes).expect("text").split(',').map(|part| &part[2..]),
    );
    (BASE64_STANDARD.decode(parts[1]).expect("base64"), parts[2].parse().expect("a number"))
}

/// The password, and how the beginning of its hashes could be printed.
fn secrets(secured: &Secured) -> Vec<String> {
    let ((salt, iterations), mechanism) = (challenge(secured, 0, USER), Mechanism::Sha256);
    let stored = Credential::of_salted(
        mechanism,
        iterations,
        &salt,
        &mechanism.salted(PASSWORD.as_bytes(), &salt, iterations),
    );
    let forms = |key: &[u8]| {
        let hex = key.iter().map(|byte| format!("{byte:02x}")).collect();
        [
            BASE64_STANDARD.encode(key),
            hex,
            format!("{key:?}").replace(']', ""),
            json!(key).to_string().replace(']', ""),
        ]
    };
    [
        &forms(&stored.stored_key[..9])[..],
        &forms(&stored.server_key[..9]),
        &[PASSWORD.trim().to_owned()],
    ]
    .concat()
}

#[test]
fn only_a_change_or_deletion_ends_connections_and_nothing_shows_a_secret() {
    let turn = Turn::take("passwords");
    let secured = Secured::closed(&turn, 3);
    let password = |flags: &str| secured.dlog(format!("user password {USER} {flags}").trim());
    password("").stdin("early").run().expect_code(1).expect_says(&["no user"]);
    secured.tokenless_user(USER);
    for bad in ["", "\n", "dlog_x", &"x".repeat(1025)] {
        password("").stdin(bad).run().expect_code(2);
    }
    password("").stdin("first").ok();
    password("--dry-run").stdin("never").ok();
    let mut old = [0, 1, 2].map(|at| logged_in(&secured, at, MECHANISMS[at], "first"));
    password("").stdin(format!("\u{feff}{PASSWORD}\r\n")).ok();
    assert!(old.iter_mut().all(|kafka| kafka.topics().is_none()));
    let mut open = [0, 1, 2].map(|at| logged_in(&secured, at, MECHANISMS[at], PASSWORD));
    password("").stdin(PASSWORD).ok().expect_says(&["already"]);
    for (at, mechanism) in MECHANISMS.into_iter().enumerate() {
        assert_eq!(open[at].topics().expect("still open"), ["own"]);
        // People also type a password where the name belongs.
        for (user, password) in [(USER, "first"), (PASSWORD, USER)] {
            assert_eq!(secured.kafka(at).log_in(mechanism, user, password), Err(WRONG.into()));
        }
        assert!(
            Kafka::to(&secured.cluster.nodes[at]).log_in(mechanism, USER, PASSWORD).is_err(),
            "without TLS"
        );
    }
    let (real, decoys) =
        (challenge(&secured, 0, USER), [0, 1, 2].map(|node| challenge(&secured, node, "nobody")));
    assert!(
        decoys
            .iter()
            .all(|decoy| *decoy == decoys[0] && (decoy.0.len(), decoy.1) == (real.0.len(), real.1))
    );
    let described = secured.dlog(&format!("user describe {USER} -o json")).ok().json();
    assert_eq!(
        described["passwords"][1],
        json!({"mechanism": "SCRAM-SHA-512", "iterations": 8192})
    );
    assert!(secured.dlog("cluster close --dry-run").ok().text().contains("0+password"));
    secured.assert_never_shown(&secrets(&secured));

    password("--delete").ok();
    password("").stdin("first").ok();
    assert!(open.iter_mut().all(|kafka| kafka.topics().is_none()));
    secured.dlog(&format!("user delete {USER} --yes")).ok();
    secured
        .dlog("cluster restore ./backup --timeout 60s")
        .ok()
        .expect_says(&[&format!("dlog user password USER: {USER}")]);
    assert_eq!(secured.kafka(0).log_in("PLAIN", USER, "first"), Err(WRONG.into()));
    secured.finish();
}

#[test]
fn guesses_run_out_for_any_name_and_nobody_stays_locked_out() {
    let turn = Turn::take("guesses");
    let secured = Secured::closed(&turn, 1);
    secured.tokenless_user(USER);
    secured.dlog(&format!("user password {USER}")).stdin(PASSWORD).ok();
    for user in [USER, "nobody"] {
        let began = Instant::now();
        let guess = |(mechanism, mut kafka): (&'static str, Kafka)| {
            std::thread::spawn(move || kafka.log_in(mechanism, user, "guess"))
        };
        let guesses =
            Vec::from_iter((0..30).map(|at| (MECHANISMS[at % 3], secured.kafka(0))).map(guess));
        let mut answers = Vec::from_iter(
            guesses.into_iter().map(|it| it.join().expect("no panic").expect_err("wrong")),
        );
        answers.retain(|answer| answer != CLOSED);
        // Guesses that are being judged don't count yet: one by PLAIN, and one for each thread.
        let most = 25 + began.elapsed().as_secs() as usize / 10;
        assert!(
            (20..=most).contains(&answers.len()) && answers.iter().all(|it| it == WRONG),
            "{answers:?}"
        );
    }
    logged_in(&secured, 0, "SCRAM-SHA-512", PASSWORD);
    secured.finish();
}

#[test]
fn kafkas_requests_answer_for_each_user_and_only_to_an_admin() {
    let turn = Turn::take("scram-requests");
    let secured = Secured::closed(&turn, 1);
    let [mut admin, mut operator] = ["admin", "operator"].map(|role| {
        Kafka::with_login(
            &secured.cluster.nodes[0],
            Some(&secured.user(&format!("an-{role}"), &format!("--role {role}"))),
        )
    });
    let new = ScramCredentialUpsertion::default()
        .with_mechanism(2)
        .with_iterations(4096)
        .with_salt("salt".into());
    let new = new
        .with_salted_password(Mechanism::Sha512.salted(PASSWORD.as_bytes(), b"salt", 4096).into());
    let of = |user| new.clone().with_name(text(user));
    let cases = [
        (of(USER), None),
        (of("few").with_iterations(4095), Some(UnacceptableCredential)),
        (of("many").with_iterations(16_385), Some(UnacceptableCredential)),
        (of("no*name"), Some(UnacceptableCredential)),
        (of("saltless").with_salt("".into()), Some(UnacceptableCredential)),
        (of("long-hash").with_mechanism(1), Some(UnacceptableCredential)),
        (of("sha-1").with_mechanism(3), Some(UnsupportedSaslMechanism)),
        (of("twice"), Some(DuplicateResource)),
        (of("twice"), Some(DuplicateResource)),
    ];
    let mut wanted =
        BTreeMap::from_iter(cases.iter().map(|(new, error)| (new.name.clone(), *error)));
    wanted.insert(text("nobody"), Some(ResourceNotFound));
    let request = AlterUserScramCredentialsRequest::default()
        .with_upsertions(cases.map(|(new, _)| new).into());
    let request = request.with_deletions(vec![
        ScramCredentialDeletion::default().with_name(text("nobody")).with_mechanism(1),
    ]);
    let alter = |kafka: &mut Kafka| {
        BTreeMap::from_iter(
            kafka
                .ask(0, &request)
                .results
                .into_iter()
                .map(|it| (it.user, ResponseError::try_from_code(it.error_code))),
        )
    };
    assert_eq!(
        Vec::from_iter(alter(&mut operator).into_values()),
        vec![Some(ClusterAuthorizationFailed); wanted.len()]
    );
    assert_eq!(alter(&mut admin), wanted);

    let all = DescribeUserScramCredentialsRequest::default();
    assert_eq!(operator.ask(0, &all).error_code, ClusterAuthorizationFailed.code());
    assert_eq!(
        Vec::from_iter(admin.ask(0, &all).results.into_iter().map(|it| it.user)),
        [text(USER)]
    );
    assert_eq!(
        MECHANISMS.map(|it| secured.kafka(0).log_in(it, USER, PASSWORD).is_ok()),
        [true, false, true]
    );
    secured.finish();
}

#[test]
fn one_named_listener_takes_scram_without_tls_and_nothing_else() {
    let turn = Turn::take("sasl-plaintext");
    let mut secured = Secured::closed(&turn, 1);
    secured.cluster.create_topic("own", 1, &[]);
    let login = secured.user("root", "--role admin");
    secured.dlog("user password root").stdin(PASSWORD).ok();
    let address = format!("127.0.0.1:{}", ports::free());
    let node = &mut secured.cluster.nodes[0];
    assert_eq!(node.terminate(), 0);
    node.options_mut().flags.extend(["--listen".to_owned(), format!("SASL_PLAINTEXT://{address}")]);
    secured.cluster.restart(0);
    assert!(secured.dlog("cluster health -o json").run().text().contains("sasl_plaintext"));

    let plain = || Kafka { socket: Socket::connect(&address, None) };
    let unsupported = Err(format!("error {}", UnsupportedSaslMechanism.code()));
    assert_eq!(plain().topics(), None, "without a login");
    assert_eq!(plain().log_in("SCRAM-SHA-256", "root", "guess"), Err(WRONG.into()));
    for mechanism in ["PLAIN", "OAUTHBEARER"] {
        assert_eq!(
            plain().log_in(mechanism, "root", login.token().expect("a token").reveal()),
            unsupported
        );
    }
    assert_eq!(
        Kafka::to(&secured.cluster.nodes[0]).log_in("SCRAM-SHA-256", "root", PASSWORD),
        unsupported
    );
    Verb::new(&address, ["topic", "list"]).run().expect_says(&["requires authentication"]);

    let deletion = ScramCredentialDeletion::default().with_name(text("root")).with_mechanism(1);
    let change = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
    let encrypted = Kafka { socket: Socket::connect(&address, Some(&secured.anonymous())) };
    for (mut kafka, code) in [(plain(), ClusterAuthorizationFailed.code()), (encrypted, 0)] {
        assert_eq!(kafka.log_in("SCRAM-SHA-512", "root", PASSWORD), Ok(0));
        assert_eq!(kafka.topics().expect("logged in"), ["own"]);
        assert_eq!(kafka.ask(0, &change).results[0].error_code, code);
    }
    secured.finish();
}
