//! The server's side of an exchange, and what it keeps of a password.

use super::{
    BASE64, ITERATIONS, Malformed, Mechanism, SALT_BYTES, USUAL_ITERATIONS, USUAL_SALT_BYTES,
    attributes, random,
};
use crate::v1::NewPassword;
use base64::Engine;
use subtle::ConstantTimeEq;

/// Java's client writes its salts with these characters.
const JAVA_ALPHABET: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";

/// What a server keeps of a password. It allows guessing, so it has no `Debug`.
#[derive(Clone)]
pub struct Credential {
    pub mechanism: Mechanism,
    pub iterations: u32,
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

impl Credential {
    /// Hashes a password with a new salt.
    pub fn new(mechanism: Mechanism, password: &[u8]) -> Credential {
        let salt = random::<USUAL_SALT_BYTES>();
        Credential::of_salted(
            mechanism,
            USUAL_ITERATIONS,
            &salt,
            &mechanism.salted(password, &salt, USUAL_ITERATIONS),
        )
    }

    /// From the result of [`Mechanism::salted`].
    pub fn of_salted(
        mechanism: Mechanism,
        iterations: u32,
        salt: &[u8],
        salted: &[u8],
    ) -> Credential {
        let [client_key, server_key] = mechanism.keys(salted);
        Credential {
            mechanism,
            iterations,
            salt: salt.to_vec(),
            stored_key: mechanism.hash(&client_key),
            server_key,
        }
    }

    /// One that no password fits, for a name that has none. It follows from `key` and the name
    /// alone, so it never changes, and looks like one of `models`: the iterations and salts of real
    /// ones.
    pub fn decoy(
        mechanism: Mechanism,
        key: &[u8],
        name: &str,
        models: &[(u32, &[u8])],
    ) -> Credential {
        let block = |number: u8| {
            Mechanism::Sha512.hmac(key, &format!("{number} {} {name}", mechanism.name()))
        };
        let model = usize::from(block(0)[0]).checked_rem(models.len()).map(|at| models[at]);
        let (iterations, like) = model.unwrap_or((USUAL_ITERATIONS, &[0; USUAL_SALT_BYTES]));
        let mut salt = Vec::from_iter((1..=2).flat_map(block).take(like.len()));
        if like.iter().all(|byte| JAVA_ALPHABET.contains(byte)) {
            salt.iter_mut()
                .for_each(|byte| *byte = JAVA_ALPHABET[usize::from(*byte) % JAVA_ALPHABET.len()]);
        }
        let no_hash = vec![0; mechanism.hash_bytes()];
        Credential { mechanism, iterations, salt, stored_key: no_hash.clone(), server_key: no_hash }
    }

    /// Whether this is its password. It takes as long as [`Mechanism::salted`].
    pub fn fits(&self, password: &[u8]) -> bool {
        let [client_key, _] =
            self.mechanism.keys(&self.mechanism.salted(password, &self.salt, self.iterations));
        self.has_client_key(&client_key)
    }

    fn has_client_key(&self, key: &[u8]) -> bool {
        self.mechanism.hash(key).ct_eq(&self.stored_key).into()
    }

    /// The message that gives it to a user.
    pub fn for_user(self, user: &str) -> NewPassword {
        let [salt, stored_key, server_key] =
            [self.salt, self.stored_key, self.server_key].map(Into::into);
        let user = user.to_owned();
        let mechanism = self.mechanism.name().to_owned();
        NewPassword { user, mechanism, iterations: self.iterations, salt, stored_key, server_key }
    }
}

impl NewPassword {
    /// Checks all but its user.
    ///
    /// # Errors
    /// What is allowed.
    pub fn check(&self) -> Result<(), &'static str> {
        let mechanism = Mechanism::named(&self.mechanism)
            .ok_or("the mechanisms are SCRAM-SHA-256 and SCRAM-SHA-512")?;
        match () {
            () if !ITERATIONS.contains(&self.iterations) => {
                Err("a password needs 4,096 to 16,384 iterations")
            }
            () if !SALT_BYTES.contains(&self.salt.len()) => Err("a salt has 1 to 128 bytes"),
            () if [self.stored_key.len(), self.server_key.len()] != [mechanism.hash_bytes(); 2] => {
                Err("a key has the wrong length for its mechanism")
            }
            () => Ok(()),
        }
    }
}

/// A server that has the client's first message.
#[derive(Debug)]
pub struct ServerExchange {
    pub user: String,
    /// The two parts of that message.
    header: String,
    bare: String,
    client_nonce: String,
    nonces: String,
}

impl ServerExchange {
    /// # Errors
    /// If the message is malformed, asks for channel binding, or wants to act for another user.
    pub fn begin(first: &[u8], nonce: &str) -> Result<ServerExchange, Malformed> {
        let first = str::from_utf8(first).map_err(|_| Malformed)?;
        let (acts_for, bare) = first
            .strip_prefix("n,")
            .or(first.strip_prefix("y,"))
            .and_then(|rest| rest.split_once(','))
            .ok_or(Malformed)?;
        let [user, client_nonce] = attributes(bare, ['n', 'r'])?;
        if !acts_for.is_empty() && acts_for.strip_prefix("a=") != Some(user) {
            return Err(Malformed);
        }
        Ok(ServerExchange {
            user: user.replace("=2C", ",").replace("=3D", "="),
            header: first[..first.len() - bare.len()].to_owned(),
            bare: bare.to_owned(),
            client_nonce: client_nonce.to_owned(),
            nonces: format!("{client_nonce}{nonce}"),
        })
    }

    /// The server's first message.
    pub fn challenge(&self, credential: &Credential) -> String {
        format!(
            "r={},s={},i={}",
            self.nonces,
            BASE64.encode(&credential.salt),
            credential.iterations
        )
    }

    /// The server's last message; `None` unless the client's second one proves the password.
    pub fn finish(&self, credential: &Credential, second: &[u8]) -> Option<String> {
        let (second, proof) = str::from_utf8(second).ok()?.rsplit_once(",p=")?;
        let [binding, nonces] = attributes(second, ['c', 'r']).ok()?;
        let proof = BASE64.decode(proof).ok()?;
        // librdkafka before 2.6.1 puts its own nonce in front once more.
        let has_nonces = nonces
            .strip_suffix(&self.nonces)
            .is_some_and(|front| ["", &self.client_nonce].contains(&front));
        let mechanism = credential.mechanism;
        let exchange = format!("{},{},{second}", self.bare, self.challenge(credential));
        let is_of_this_exchange = has_nonces
            && binding == BASE64.encode(&self.header)
            && proof.len() == mechanism.hash_bytes();
        let is_proved = is_of_this_exchange
            && credential.has_client_key(&mechanism.mask(
                &proof,
                &credential.stored_key,
                &exchange,
            ));
        is_proved.then(|| mechanism.signature(&credential.server_key, &exchange))
    }
}
