//! Exchanges by the RFC, and broken ones.

use super::*;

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
    assert_eq!(begin().0.prove(EXAMPLE[1].as_bytes(), "pencil"), Ok((EXAMPLE[2].into(), EXAMPLE[3].into())));
    for (right, wrong) in [("i=4096", "i=1"), ("i=4096", "i=4000000000"), ("r=rO", "r=xO"), ("s=", "x=")] {
        assert_eq!(begin().0.prove(EXAMPLE[1].replace(right, wrong).as_bytes(), "pencil"), Err(Malformed));
    }
}
