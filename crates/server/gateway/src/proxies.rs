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

/// The proxy sessions that are running a statement.
#[derive(Default)]
pub struct Proxies(Mutex<BTreeMap<u32, Arc<SessionState>>>);

/// Lists a proxy session until it is dropped.
pub struct Busy<'a> {
    proxies: &'a Proxies,
    id: u32,
}

impl Proxies {
    /// `None` if another busy session has the same id.
    pub fn enter(&self, state: &Arc<SessionState>) -> Option<Busy<'_>> {
        let is_unique = Arc::ptr_eq(self.0.lock().entry(state.id).or_insert_with(|| state.clone()), state);
        is_unique.then(|| Busy { proxies: self, id: state.id })
    }

    pub fn busy(&self) -> Vec<Arc<SessionState>> {
        self.0.lock().values().cloned().collect()
    }
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.proxies.0.lock().remove(&self.id);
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

/// A new proxy session. `None` if the image is not understood.
pub fn from_image(image: &[u8], id: u32, now: i64) -> Option<SessionState> {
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
