//! Exchanges by the RFC, and broken ones.

use super::*;
use proptest::prelude::*;
use std::sync::LazyLock;

/// The example of RFC 7677.
const EXAMPLE: [&str; 4] = [
    "n,,n=user,r=rOprNGfwEbeRWgbNEkqO",
    "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
    "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
    "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
];

#[test]
fn the_client_follows_the_rfc_and_refuses_a_weak_challenge() {
    let begin = || ClientExchange::begin(Mechanism::Sha256, "user", "rOprNGfwEbeRWgbNEkqO".into());
    assert_eq!(begin().1, EXAMPLE[0]);
    assert_eq!(
        begin().0.prove(EXAMPLE[1].as_bytes(), "pencil"),
        Ok((EXAMPLE[2].into(), EXAMPLE[3].into()))
    );
    for (right, wrong) in
        [("i=4096", "i=1"), ("i=4096", "i=4000000000"), ("r=rO", "r=xO"), ("s=", "x=")]
    {
        assert_eq!(
            begin().0.prove(EXAMPLE[1].replace(right, wrong).as_bytes(), "pencil"),
            Err(Malformed)
        );
    }
}

static PENCIL: LazyLock<Credential> = LazyLock::new(|| {
    let (mechanism, salt) =
        (Mechanism::Sha256, BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").expect("base64"));
    Credential::of_salted(mechanism, 4096, &salt, &mechanism.salted(b"pencil", &salt, 4096))
});

fn server(first: &[u8]) -> Result<ServerExchange, Malformed> {
    ServerExchange::begin(first, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0")
}

#[test]
fn the_server_follows_the_rfc_and_takes_no_replay() {
    let [first, challenge, second, _] = EXAMPLE.map(str::as_bytes);
    let exchange = server(first).expect("valid");
    assert_eq!(exchange.challenge(&PENCIL).as_bytes(), challenge);
    assert_eq!(exchange.finish(&PENCIL, second).as_deref(), Some(EXAMPLE[3]));
    assert_eq!(ServerExchange::begin(first, "other").expect("valid").finish(&PENCIL, second), None);
    assert!(PENCIL.fits(b"pencil") && !PENCIL.fits(b"pen"));
    for first in ["p=tls-unique,,n=a,r=b", "n,a=admin,n=a,r=b", "n,,m=must,n=a,r=b", "n,,n=,r=b"] {
        assert!(server(first.as_bytes()).is_err(), "{first}");
    }
}

#[test]
fn a_decoy_is_steady_and_looks_like_a_real_one() {
    let decoy = |key, name| {
        Credential::decoy(Mechanism::Sha512, key, name, &[(4096, b"of26characterslikejavasown")])
    };
    let one = decoy(b"key", "a");
    assert!(
        one.iterations == 4096
            && one.salt.len() == 26
            && one.salt.iter().all(u8::is_ascii_alphanumeric)
    );
    assert_eq!(
        [decoy(b"key", "a"), decoy(b"key", "b"), decoy(b"new", "a")].map(|it| it.salt == one.salt),
        [true, false, false]
    );
}

proptest! {
    #[test]
    fn any_name_arrives_as_it_was(user in "[a=,2C3Dé ]{1,9}") {
        let (_, first) = ClientExchange::begin(Mechanism::Sha256, &user, nonce());
        prop_assert_eq!(server(first.as_bytes()).expect("valid").user, user);
    }

    #[test]
    fn no_changed_message_is_accepted(which in 0..2usize, at: prop::sample::Index, cut in 0..3usize, new in "[,=anrpcy\\PC]{0,3}") {
        let right = [EXAMPLE[0], EXAMPLE[2]].map(|message| message.as_bytes().to_vec());
        let (mut sent, at) = (right.clone(), at.index(right[which].len()));
        sent[which].splice(at..(at + cut).min(right[which].len()), new.bytes());
        let is_accepted = server(&sent[0]).is_ok_and(|exchange| exchange.finish(&PENCIL, &sent[1]).is_some());
        prop_assert_eq!(is_accepted, sent == right);
    }
}
