//! Proxy sessions, which run the statements that other nodes forward. One has the role and the settings of a client's session,
//! and nothing else of it, so it can serve all clients that agree in those.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::sync::Mutex;
use peers::proto::setting::Value as Sent;
use peers::proto::{Named, SessionImage, Setting};
use prost::Message;
use settings::{Identity, Settings, Value};
use types::Oid;

use crate::SessionState;

/// Beyond this many, the idle sessions are dropped.
const IDLE_MAX: usize = 512;

#[derive(Default)]
pub struct Proxies(Mutex<Pool>);

#[derive(Default)]
struct Pool {
    /// The idle sessions, by the encoded image of their role and settings.
    idle: BTreeMap<Vec<u8>, Vec<Arc<SessionState>>>,
    idle_count: usize,
    busy: BTreeMap<u32, Arc<SessionState>>,
}

/// A proxy session while it runs a statement.
pub struct Proxy<'a> {
    proxies: &'a Proxies,
    pub state: Arc<SessionState>,
    image: Vec<u8>,
    pub is_reusable: bool,
}

impl Proxies {
    /// `None` if the image is not understood.
    pub fn take(&self, image: Vec<u8>, new_id: impl FnOnce() -> u32, now: i64) -> Option<Proxy<'_>> {
        let idle = self.0.lock().take_idle(&image);
        let state = idle.or_else(|| from_image(&image, new_id(), now).map(Arc::new))?;
        let is_unique = Arc::ptr_eq(self.0.lock().busy.entry(state.id).or_insert_with(|| state.clone()), &state);
        is_unique.then(|| Proxy { proxies: self, state, image, is_reusable: false })
    }

    pub fn busy(&self) -> Vec<Arc<SessionState>> {
        self.0.lock().busy.values().cloned().collect()
    }
}

impl Pool {
    fn take_idle(&mut self, image: &[u8]) -> Option<Arc<SessionState>> {
        let sessions = self.idle.get_mut(image)?;
        let state = sessions.pop()?;
        if sessions.is_empty() {
            self.idle.remove(image);
        }
        self.idle_count -= 1;
        Some(state)
    }
}

impl Drop for Proxy<'_> {
    fn drop(&mut self) {
        let pool = &mut *self.proxies.0.lock();
        let Some(state) = pool.busy.remove(&self.state.id).filter(|_| self.is_reusable) else { return };
        if pool.idle_count == IDLE_MAX {
            (pool.idle, pool.idle_count) = Default::default();
        }
        pool.idle.entry(std::mem::take(&mut self.image)).or_default().push(state);
        pool.idle_count += 1;
    }
}

/// An encoded [`SessionImage`].
pub fn image_of(state: &SessionState) -> Vec<u8> {
    let named = |identity: &Identity| Named { oid: identity.oid.0, name: identity.name.to_string() };
    let setting = |(name, value): (String, Value)| {
        let value = match value {
            Value::Bool(flag) => Sent::Flag(flag),
            Value::Integer(integer) => Sent::Integer(integer),
            Value::Real(real) => Sent::Real(real),
            Value::Text(text) => Sent::Text(text.to_string()),
            Value::Role { identity, superuser: false } => Sent::Role(named(&identity)),
            Value::Role { identity, superuser: true } => Sent::Superuser(named(&identity)),
        };
        Setting { name, value: Some(value) }
    };
    let settings = state.settings(|settings| settings.image()).into_iter().map(setting).collect();
    SessionImage { user: Some(named(&state.user)), database: Some(named(&state.database)), settings }.encode_to_vec()
}

fn from_image(image: &[u8], id: u32, now: i64) -> Option<SessionState> {
    let SessionImage { user, database, settings } = SessionImage::decode(image).ok()?;
    let identity = |named: Named| Identity { oid: Oid(named.oid), name: named.name.into() };
    let setting = |Setting { name, value }: Setting| {
        let value = match value? {
            Sent::Flag(flag) => Value::Bool(flag),
            Sent::Integer(integer) => Value::Integer(integer),
            Sent::Real(real) => Value::Real(real),
            Sent::Text(text) => Value::Text(text.into()),
            Sent::Role(role) => Value::Role { identity: identity(role), superuser: false },
            Sent::Superuser(role) => Value::Role { identity: identity(role), superuser: true },
        };
        Some((name, value))
    };
    let settings = Settings::from_image(settings.into_iter().map(setting).collect::<Option<_>>()?)?;
    Some(SessionState::new(id, identity(user?), identity(database?), None, now, settings).into_proxy())
}
