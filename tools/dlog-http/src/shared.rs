//! [`Shared`]: a short-lived cache for one caller, which also merges concurrent requests.
//!
//! The node caches only its peers' reports. Without this cache, each request for health would also
//! connect to every node, and each request for the last hour would fetch every node's samples.

use super::problem::Problem;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::OnceCell;

/// The most results that are kept. Further requests each make their own.
const KEYS_MAX: usize = 64;

type Slot<T> = Arc<OnceCell<Result<T, Problem>>>;

pub struct Shared<T>(Arc<Mutex<HashMap<String, Slot<T>>>>);

impl<T> Default for Shared<T> {
    fn default() -> Shared<T> {
        Shared(Arc::default())
    }
}

impl<T: Clone + Send + Sync + 'static> Shared<T> {
    /// The result for `key` that is being made or is at most `age` old, or else that of `make`.
    /// An error goes only to those who waited for it.
    pub async fn get(
        &self,
        key: &str,
        age: Duration,
        make: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let slot = {
            let mut slots = self.0.lock().expect("no holder panics");
            slots.retain(|_, slot| slot.get().map_or(Arc::strong_count(slot) > 1, Result::is_ok));
            if slots.len() < KEYS_MAX || slots.contains_key(key) {
                Arc::clone(slots.entry(key.to_owned()).or_default())
            } else {
                Slot::default()
            }
        };
        let make = || async {
            let made = make.await;
            let slots = Arc::clone(&self.0);
            let old = Arc::downgrade(&slot);
            tokio::spawn(async move {
                tokio::time::sleep(age).await;
                slots
                    .lock()
                    .expect("no holder panics")
                    .retain(|_, slot| Arc::as_ptr(slot) != old.as_ptr());
            });
            made
        };
        slot.get_or_init(make).await.clone()
    }

    /// Forgets all results, after a change that they don't show.
    pub fn clear(&self) {
        self.0.lock().expect("no holder panics").clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn results_are_shared_until_they_are_old_and_errors_are_not_kept() {
        let (shared, long) = (Shared::default(), Duration::from_secs(3600));
        let get = async |key, age, number: u32| {
            shared.get(key, age, async { Ok(number) }).await.expect("made")
        };
        assert!(shared.get("a", long, async { Err(Problem::invalid("no")) }).await.is_err());
        assert_eq!(
            [get("a", long, 1).await, get("a", long, 2).await, get("b", Duration::ZERO, 3).await],
            [1, 1, 3]
        );
        while get("b", long, 4).await == 3 {
            tokio::task::yield_now().await;
        }
        shared.clear();
        assert_eq!(get("a", long, 5).await, 5);
    }
}
