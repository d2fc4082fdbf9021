//! Passwords of gRPC calls. Each call brings its own, and the hash is too slow to be repeated or
//! awaited there. So the first call starts the check and is told to try again, and later ones find
//! the result.

use super::login::Login;
use super::{Caller, lock, try_again};
use dlog_core::error::ErrorDetail;
use dlog_protocol::bearer::{Bearer, Password};
use dlog_protocol::scram::Mechanism;
use dlog_replication::access::{Access, PasswordName};
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::sync::Arc;

const KEPT_MAX: usize = 4_096;

/// The result of each check by its [`key`], or `None` while it runs.
pub(super) type Passwords = HashMap<[u8; 32], Option<Result<Login, ErrorDetail>>>;

/// It depends on the user's credentials, so that no result outlives them.
fn key(access: &Access, user: &str, shown: Password) -> [u8; 32] {
    let mut hash = Sha256::new_with_prefix(Bearer::Password(shown).hash());
    for mechanism in Mechanism::ALL {
        let name = PasswordName { user: user.to_owned(), mechanism: mechanism.name().to_owned() };
        if let Some(stored) = access.passwords().get(&name) {
            hash.update(&stored.stored_key.0);
            hash.update(stored.since.to_le_bytes());
        }
    }
    hash.finalize().into()
}

impl Caller {
    /// The login of a password that was checked before.
    pub(super) fn recall(&self, shown: Password) -> Result<Login, ErrorDetail> {
        let access = self.current_access(false)?;
        let (user, password) = shown
            .reveal()
            .ok_or_else(|| self.refuse_login("the password is no text".to_owned()))?;
        let key = key(&access, &user, shown);
        let mut checked = lock(&self.auth.checked);
        match checked.get(&key).cloned() {
            // A failure is told once, so that each new attempt is judged and counted.
            Some(Some(result)) => return result.inspect_err(|_| drop(checked.remove(&key))),
            Some(None) => {}
            None => {
                make_room(&mut checked);
                checked.insert(key, None);
                let stranger = self.clone();
                let auth = Arc::clone(&self.auth);
                tokio::spawn(async move {
                    let result =
                        stranger.with_password(user, password).await.map(|caller| caller.login);
                    lock(&auth.checked).entry(key).and_modify(|waiting| *waiting = Some(result));
                });
            }
        }
        Err(try_again("the password is being checked"))
    }
}

/// Failed and running checks are dropped first. A dropped password is only checked again.
fn make_room(checked: &mut Passwords) {
    if checked.len() >= KEPT_MAX {
        checked.retain(|_, result| matches!(result, Some(Ok(_))));
        if checked.len() > KEPT_MAX / 2 {
            checked.clear();
        }
    }
}
