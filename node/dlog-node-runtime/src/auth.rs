//! Authentication and authorization. The node that receives a request decides, using its own
//! catalogue and certificates. Authentication is off in an *open* cluster and on in a *closed* one.
//!
//! A listener determines a connection's [`Transport`]. For a client, [`Auth::log_in`] then returns
//! a [`Caller`], whose permissions are checked before each operation. For another node,
//! [`Auth::admit_node`] checks the certificate. Decisions aren't cached, so a revocation applies
//! from the next request on, and streams watch for it with [`Auth::until`].

mod caller;
mod checked;
mod guesses;
mod login;
mod passwords;
mod permission;
mod provider;
mod quotas;
mod refusals;
mod transport;
mod updates;

pub use caller::Caller;
pub use dlog_replication::access::Operation;
pub use passwords::Challenged;
pub use permission::Permission;
pub use quotas::Direction;
pub use transport::Transport;

use crate::base::certificates::Certificates;
use crate::base::clock::agreement::ClockAgreement;
use crate::base::oidc::OidcConfig;
use crate::base::user_rules::UserRules;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_metrics::Count;
use dlog_protocol::tls::TlsClient;
use dlog_protocol::v1::{AccessReportResponse, TokenUse};
use dlog_replication::access::Access;
use guesses::Guesses;
use provider::Provider;
use quotas::Quotas;
use refusals::Refusals;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Whether authentication is required.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Open,
    Closed,
    /// The node has certificates, and doesn't know yet whether authentication is on. It accepts the
    /// callers that a closed cluster would, and tells others to retry.
    Unknown,
}

/// All that a decision depends on, apart from the clock.
#[derive(Clone, Debug)]
struct Rules {
    mode: Mode,
    access: Arc<Access>,
    /// The catalogue's level.
    level: u32,
    /// Whether the node has applied the registration of this start, and so every revocation from
    /// before it.
    is_current: bool,
    certificates: Option<Arc<Certificates>>,
    /// Counts the changes of the CAs that the node trusts.
    ca_changes: u64,
    /// Cancelled when the cluster is closed.
    while_open: CancellationToken,
}

/// The authentication state of one node. It exists before the listeners start.
#[derive(Debug)]
pub struct Auth {
    rules: watch::Sender<Rules>,
    /// The comparison of the nodes' clocks, by which logins expire.
    pub clocks: Arc<ClockAgreement>,
    /// Whether the users of `--dev-users` are still to be made. Clients give up after a refused
    /// login.
    awaits_users: AtomicBool,
    quotas: Mutex<Quotas>,
    refusals: Mutex<Refusals>,
    guesses: Mutex<Guesses>,
    checked: Mutex<checked::Passwords>,
    provider: Option<Provider>,
    user_rules: UserRules,
    /// The last login with each token that exists, by id.
    token_uses: Mutex<BTreeMap<String, TokenUse>>,
    /// Why the folder's present certificates aren't used.
    certificate_problem: Mutex<Option<String>>,
    /// gRPC calls and Kafka connections that authenticated successfully.
    pub logins_accepted: Count,
    /// Those that failed to authenticate.
    pub logins_refused: Count,
    /// Requests that lacked a permission.
    pub denied: BTreeMap<Operation, Count>,
}

impl Auth {
    /// The time by which tokens and JWTs expire.
    fn now_ms(&self) -> i64 {
        self.clocks.best_guess().0
    }

    /// The state of a node that hasn't read its catalogue yet.
    pub fn new(
        certificates: Option<Certificates>,
        oidc: Option<OidcConfig>,
        user_rules: UserRules,
    ) -> Arc<Auth> {
        let rules = Rules {
            mode: if certificates.is_some() { Mode::Unknown } else { Mode::Open },
            access: Arc::default(),
            level: 0,
            is_current: false,
            certificates: certificates.map(Arc::new),
            ca_changes: 0,
            while_open: CancellationToken::new(),
        };
        Arc::new(Auth {
            rules: watch::Sender::new(rules),
            clocks: Arc::default(),
            awaits_users: AtomicBool::new(false),
            quotas: Mutex::default(),
            refusals: Mutex::default(),
            guesses: Mutex::new(Guesses::new(Instant::now())),
            checked: Mutex::default(),
            provider: oidc.map(Provider::new),
            user_rules,
            token_uses: Mutex::default(),
            certificate_problem: Mutex::default(),
            logins_accepted: Count::default(),
            logins_refused: Count::default(),
            denied: Operation::all().map(|operation| (operation, Count::default())).collect(),
        })
    }

    /// Counts and logs a handshake that has failed for the client's certificate. The client gets
    /// only an alert, which names no cause.
    pub fn note_handshake(
        self: &Arc<Auth>,
        address: Option<std::net::IpAddr>,
        error: &std::io::Error,
    ) {
        if let Some(why) = dlog_protocol::tls::refused_certificate(error) {
            Caller::stranger(self, &Transport::Encrypted, address)
                .refuse_login(format!("the client's certificate: {why}"));
        }
    }

    /// Whether authentication is off.
    pub fn is_open(&self) -> bool {
        self.rules.borrow().mode == Mode::Open
    }

    /// Checks a permission of a user that isn't calling, but for whom the node acts.
    pub fn check_user(&self, user: &str, permission: Permission<'_>) -> Result<(), ErrorDetail> {
        if permission.is_held_by(&self.rules.borrow().access, user) {
            Ok(())
        } else {
            Err(ErrorDetail::rejected(
                ErrorCode::PermissionDenied,
                Stage::Service,
                permission.refusal(user),
            ))
        }
    }

    /// The certificates that new handshakes use.
    pub fn certificates(&self) -> Option<Arc<Certificates>> {
        self.rules.borrow().certificates.clone()
    }

    /// Why the node keeps its old certificates, if its folder has others.
    pub fn certificate_problem(&self) -> Option<String> {
        lock(&self.certificate_problem).clone()
    }

    /// How this node connects to others now. In an open cluster they may have no certificates yet.
    pub fn tls_to_peers(&self) -> Option<TlsClient> {
        let rules = self.rules.borrow();
        let tls =
            rules.certificates.as_ref()?.connect.clone().refusing(rules.access.revoked().clone());
        Some(if rules.mode == Mode::Open { tls.or_plain() } else { tls })
    }

    /// A token that is cancelled when the cluster is closed; `None` if it is closed already, or
    /// can't be.
    pub fn while_open(&self) -> Option<CancellationToken> {
        let rules = self.rules.borrow();
        (rules.mode != Mode::Closed && rules.certificates.is_some())
            .then(|| rules.while_open.child_token())
    }

    /// Runs `check` now and after each change of the rules, until it fails. If it returns a time,
    /// it also runs after that time.
    pub async fn until(
        &self,
        check: impl Fn() -> Result<Option<Duration>, ErrorDetail>,
    ) -> ErrorDetail {
        let mut changes = self.rules.subscribe();
        loop {
            match check() {
                Ok(Some(within)) => drop(tokio::time::timeout(within, changes.changed()).await),
                Ok(None) => drop(changes.changed().await),
                Err(error) => return error,
            }
        }
    }

    /// Resolves at the first change of the rules after this call.
    pub fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut changes = self.rules.subscribe();
        async move { drop(changes.changed().await) }
    }

    /// The version of the rules that this node enforces, and with `with_callers` its recent
    /// callers.
    pub fn report(&self, node_id: u32, with_callers: bool) -> AccessReportResponse {
        let Rules { access, certificates, .. } = self.rules.borrow().clone();
        let fingerprint =
            certificates.map(|own| own.chain.fingerprint().0.to_vec()).unwrap_or_default().into();
        let mut report = AccessReportResponse {
            node_id,
            version: access.version(),
            fingerprint,
            ..Default::default()
        };
        if with_callers {
            report.token_uses = lock(&self.token_uses).clone();
            report.refusals = lock(&self.refusals).list(&access);
        }
        report
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder panics")
}

fn unauthenticated(text: impl Into<String>) -> ErrorDetail {
    ErrorDetail::rejected(ErrorCode::Unauthenticated, Stage::Service, text)
}

/// The error of a node that may not know the newest users and revocations. Clients try again.
fn not_yet() -> ErrorDetail {
    try_again(
        "this node has just started, and accepts only admins until it has reached a majority of \
         the nodes",
    )
}

/// A login that isn't judged. Clients give up after a refusal, but not after this.
fn try_again(text: impl Into<String>) -> ErrorDetail {
    ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Service, text)
}
