//! Logins with a password, by SCRAM or PLAIN. A name without a password gets a decoy, and so the
//! same steps, the same budget and the same refusal.

use super::login::Login;
use super::{Caller, lock, try_again};
use dlog_core::error::ErrorDetail;
use dlog_protocol::scram::{self, Credential, Mechanism, ServerExchange};
use dlog_replication::access::{Access, Password, PasswordName};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, LazyLock};
use std::time::Instant;
use tokio::sync::oneshot;

const WRONG: &str = "wrong user name or password";
/// The most real passwords among which a decoy finds its model.
const MODELS_MAX: usize = 64;
/// The most logins by PLAIN that wait for their hash.
const QUEUED_MAX: usize = 64;
/// Lets the threads that serve records go first.
const NICENESS: i32 = 10;

/// The one thread for slow hashes. If it can't be started, its queue takes nothing.
static HASHING: LazyLock<SyncSender<Box<dyn FnOnce() + Send>>> = LazyLock::new(|| {
    let (queue, jobs) = sync_channel::<Box<dyn FnOnce() + Send>>(QUEUED_MAX);
    let _ = std::thread::Builder::new().name("dlog-passwords".into()).spawn(move || {
        let _ = rustix::process::nice(NICENESS);
        jobs.into_iter().for_each(|job| job());
    });
    queue
});

/// A login by SCRAM that waits for the client's proof.
pub struct Challenged {
    stranger: Caller,
    exchange: ServerExchange,
    credential: Credential,
}

/// A user's credential and the login that it gives, or a decoy.
fn credential(
    access: &Access,
    user: &str,
    mechanism: Mechanism,
    is_exposed: bool,
) -> (Credential, Option<Login>) {
    // The decoy is made for every name, so that the time says nothing either.
    let alike = access
        .passwords()
        .values()
        .filter(|it| it.name.mechanism == mechanism.name())
        .take(MODELS_MAX);
    let models = Vec::from_iter(alike.map(|it| (it.iterations, &it.salt.0[..])));
    let decoy = Credential::decoy(mechanism, &access.decoy_key().0, user, &models);
    let name = PasswordName { user: user.to_owned(), mechanism: mechanism.name().to_owned() };
    let Some(stored) = access.passwords().get(&name) else { return (decoy, None) };
    let Password { iterations, salt, stored_key, server_key, .. } = stored.clone();
    let real = Credential {
        mechanism,
        iterations,
        salt: salt.0,
        stored_key: stored_key.0,
        server_key: server_key.0,
    };
    (real, Some(Login::Password { stored: Arc::new(stored.clone()), is_exposed }))
}

impl Caller {
    /// Takes SCRAM's first message, and returns the answer to it.
    ///
    /// # Errors
    /// As [`Auth::log_in`](super::Auth::log_in).
    pub fn begin_scram(
        self,
        mechanism: Mechanism,
        first: &[u8],
    ) -> Result<(Challenged, String), ErrorDetail> {
        let access = self.access_by_any_transport(false)?;
        let exchange = ServerExchange::begin(first, &scram::nonce())
            .map_err(|why| self.refuse_login(why.to_string()))?;
        let (credential, _) = credential(&access, &exchange.user, mechanism, false);
        let challenge = exchange.challenge(&credential);
        Ok((Challenged { stranger: self, exchange, credential }, challenge))
    }

    /// Logs in with the password itself. The listener has decided whether that needs TLS.
    ///
    /// # Errors
    /// As [`Challenged::finish`], and `unavailable` while too many others wait.
    pub async fn with_password(
        self,
        user: String,
        password: String,
    ) -> Result<Caller, ErrorDetail> {
        if self.access_by_any_transport(false)?.passwords().is_empty() {
            return Err(self.refuse_login(WRONG.to_owned()));
        }
        self.check_budget(&user)?;
        let judge = move || {
            let access = self.access_by_any_transport(false)?;
            let is_exposed = self.is_plain;
            let fitting = |mechanism| {
                let (credential, login) = credential(&access, &user, mechanism, is_exposed);
                credential.fits(password.as_bytes()).then_some(login).flatten()
            };
            self.judge(&access, &user, || Mechanism::ALL.into_iter().find_map(fitting))
        };
        let (reply, answer) = oneshot::channel();
        // A job that isn't queued drops its reply.
        let _ = HASHING.try_send(Box::new(move || {
            if !reply.is_closed() {
                let _ = reply.send(judge());
            }
        }));
        answer.await.unwrap_or_else(|_| Err(try_again("too many passwords wait for their check")))
    }

    fn check_budget(&self, user: &str) -> Result<(), ErrorDetail> {
        let is_allowed =
            lock(&self.auth.guesses).allows(&(user.to_owned(), self.address()), Instant::now());
        let text = "too many wrong passwords for one name; the next is checked within ten seconds";
        if is_allowed { Ok(()) } else { Err(try_again(self.refuse_login(text.to_owned()).message)) }
    }

    /// Runs `check` if the name's budget allows another failure.
    fn judge(
        self,
        access: &Access,
        user: &str,
        check: impl FnOnce() -> Option<Login>,
    ) -> Result<Caller, ErrorDetail> {
        self.check_budget(user)?;
        let guesser = (user.to_owned(), self.address());
        if let Some(login) = check() {
            lock(&self.auth.guesses).succeeded(&guesser);
            return self.admit(login);
        }
        lock(&self.auth.guesses).failed(&guesser, Instant::now());
        // Only the log tells them apart. An unknown name stays out of it, since it may be a
        // password.
        let why = if access.has_user(user) {
            format!("wrong password of {user}")
        } else {
            "unknown user name".into()
        };
        Err(ErrorDetail { message: WRONG.to_owned(), ..self.refuse_login(why) })
    }
}

impl Challenged {
    /// Takes the client's proof, and also returns the server's own.
    ///
    /// # Errors
    /// `unauthenticated`; `unavailable` if the proof isn't judged, so that the client comes again.
    pub fn finish(self, second: &[u8]) -> Result<(Caller, String), ErrorDetail> {
        let access = self.stranger.access_by_any_transport(false)?;
        let user = &self.exchange.user;
        let (present, login) = credential(&access, user, self.credential.mechanism, false);
        let signature = self.exchange.finish(&self.credential, second);
        if signature.is_some() && present.stored_key != self.credential.stored_key {
            return Err(try_again("the password has changed during the login"));
        }
        let caller = self
            .stranger
            .judge(&access, user, || if signature.is_some() { login } else { None })?;
        Ok((caller, signature.unwrap_or_default()))
    }
}
