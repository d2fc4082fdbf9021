//! The client's side of an exchange.

use super::{BASE64, ITERATIONS, Malformed, Mechanism, attributes};
use base64::Engine;

/// Other servers allow more iterations than Kafka. This many take about a second.
const ITERATIONS_MAX: u32 = 1 << 20;

/// A client that waits for the server's first message.
#[derive(Debug)]
pub struct ClientExchange {
    mechanism: Mechanism,
    nonce: String,
    /// The first message without its header.
    bare: String,
}

impl ClientExchange {
    /// Also returns the first message.
    pub fn begin(mechanism: Mechanism, user: &str, nonce: String) -> (ClientExchange, String) {
        let bare = format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"));
        let first = format!("n,,{bare}");
        (ClientExchange { mechanism, nonce, bare }, first)
    }

    /// Returns the second message, and the answer of a server that knows the password.
    ///
    /// # Errors
    /// If the server's first message is malformed, lacks the nonce, or asks for a weak hash.
    pub fn prove(self, challenge: &[u8], password: &str) -> Result<(String, String), Malformed> {
        let mechanism = self.mechanism;
        let challenge = str::from_utf8(challenge).map_err(|_| Malformed)?;
        let [nonces, salt, iterations] = attributes(challenge, ['r', 's', 'i'])?;
        let (Ok(salt), Ok(iterations)) = (BASE64.decode(salt), iterations.parse()) else {
            return Err(Malformed);
        };
        if !nonces.starts_with(&self.nonce)
            || !(*ITERATIONS.start()..=ITERATIONS_MAX).contains(&iterations)
        {
            return Err(Malformed);
        }
        let [client_key, server_key] =
            mechanism.keys(&mechanism.salted(password.as_bytes(), &salt, iterations));
        let second = format!("c=biws,r={nonces}");
        let exchange = format!("{},{challenge},{second}", self.bare);
        let proof = mechanism.mask(&client_key, &mechanism.hash(&client_key), &exchange);
        Ok((
            format!("{second},p={}", BASE64.encode(proof)),
            mechanism.signature(&server_key, &exchange),
        ))
    }
}
