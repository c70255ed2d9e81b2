//! The logins of the console. They live in this node's memory, so they need no quorum and end with the process.
//!
//! A login is a bearer token and not a cookie, because a browser sends a cookie to every port of the host.

use std::collections::BTreeMap;
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, Mono};
use sha2::{Digest, Sha256};

use crate::User;

const LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// Beyond it a role's oldest login ends. One role cannot end the logins of another.
const LOGINS_PER_ROLE_MAX: usize = 100;

pub(crate) struct Logins {
    env: Env,
    /// By the hash of the token, so the time of a lookup says nothing about it.
    open: Mutex<BTreeMap<[u8; 32], Login>>,
}

struct Login {
    user: User,
    expires: Mono,
}

impl Logins {
    pub fn new(env: Env) -> Logins {
        Logins { env, open: Mutex::default() }
    }

    /// Returns the token.
    pub fn open(&self, user: User) -> String {
        let token = [(); 4].map(|()| format!("{:016x}", self.env.random_u64())).concat();
        let (now, mut open) = (self.env.now(), self.open.lock());
        open.retain(|_, login| now < login.expires);
        let of_role = || open.iter().filter(|(_, login)| login.user.name == user.name);
        if of_role().count() >= LOGINS_PER_ROLE_MAX {
            let oldest = of_role().min_by_key(|(_, login)| login.expires).map(|(hash, _)| *hash);
            open.retain(|hash, _| Some(*hash) != oldest);
        }
        open.insert(hash(&token), Login { user, expires: now + LIFETIME });
        token
    }

    pub fn find(&self, token: &str) -> Option<User> {
        let open = self.open.lock();
        open.get(&hash(token)).filter(|login| self.env.now() < login.expires).map(|login| login.user.clone())
    }

    pub fn close(&self, token: &str) {
        self.open.lock().remove(&hash(token));
    }
}

fn hash(token: &str) -> [u8; 32] {
    Sha256::digest(token).into()
}
