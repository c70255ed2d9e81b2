//! Hinders the guessing of passwords and user names.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use env::sync::Mutex;
use env::{Backoff, Env, Mono};

use crate::certificate::sha256;

const DELAY_MIN: Duration = Duration::from_millis(250);
const DELAY_MAX: Duration = Duration::from_secs(4);
/// Failures are forgotten after this time without another one.
const MEMORY: Duration = Duration::from_secs(60);
const ENTRIES_MAX: usize = 10_000;

/// Counts recent failures by client address and user name. Other clients of the same user are not delayed.
pub struct Throttle {
    env: Env,
    /// The name is hashed, because the client chooses its length.
    failures: Mutex<BTreeMap<(Option<IpAddr>, [u8; 32]), Failures>>,
}

struct Failures {
    count: u32,
    last: Mono,
}

impl Throttle {
    pub fn new(env: Env) -> Throttle {
        Throttle { env, failures: Mutex::default() }
    }

    /// Records an attempt, and waits until its outcome may be revealed.
    pub async fn delay(&self, address: Option<IpAddr>, user: &str, is_success: bool) {
        let delay = self.record(address, user, is_success);
        if !delay.is_zero() {
            self.env.sleep(delay).await;
        }
    }

    /// After a failure, a success is delayed too. Otherwise a client could treat any delay as a failure, and not wait
    /// for it.
    pub(crate) fn record(&self, address: Option<IpAddr>, user: &str, is_success: bool) -> Duration {
        let (now, key) = (self.env.now(), (address, sha256(user.as_bytes())));
        let is_recent = |failures: &Failures| now.since(failures.last) < MEMORY;
        let mut failures = self.failures.lock();
        let earlier = failures.remove(&key).filter(is_recent).map_or(0, |failures| failures.count);
        if is_success && earlier == 0 {
            return Duration::ZERO;
        }
        if !is_success {
            if failures.len() >= ENTRIES_MAX {
                failures.retain(|_, failures| is_recent(failures) && failures.count > 1);
            }
            if failures.len() < ENTRIES_MAX {
                failures.insert(key, Failures { count: earlier.saturating_add(1), last: now });
            }
        }
        Backoff::new(DELAY_MIN, DELAY_MAX).pause_after(earlier)
    }
}

/// The SCRAM salt for a user who has no password. Like a real one, it is the same on all nodes and at all times, and
/// clients cannot compute it, because they do not know the cluster id.
pub fn decoy_salt(cluster: u64, user: &str) -> Vec<u8> {
    sha256(&[&cluster.to_be_bytes(), user.as_bytes()].concat())[..16].to_vec()
}
