//! A session's settings: PostgreSQL's configuration parameters with their transaction semantics.
//!
//! Two layers override the defaults: the session's values, and those of `SET LOCAL`. Both are small maps behind an
//! `Arc`, so a savepoint clones two pointers, a rollback restores them, and a commit drops the local layer. The
//! settings that every statement reads are kept decoded in [`Active`].
//!
//! `data/settings.tsv` defines the parameters. This crate stores nothing: the caller supplies the catalog and the [`ClusterValues`].

mod active;
mod check;
mod cluster;
mod definition;
mod ids;
mod image;
mod login;
mod modes;
mod objects;
mod overrides;
mod privileges;
mod session_memory;
mod startup;
mod support;
mod system_time;
mod value;
mod version;

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::Catalog;
use env::{FastPathChoice, FastPathMode, FastPaths, Reservation};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::SettingValue;

pub use self::active::{Active, Tracking, isolation, rank};
pub use self::check::split_identifiers;
pub use self::cluster::{ClusterValues, cluster_setting, cluster_text};
pub use self::definition::{Definition, Kind, SettingId, definitions, find};
use self::ids::IDS;
pub use self::login::stored_name;
pub use self::modes::Modes;
pub use self::objects::check_objects;
pub use self::overrides::{Hidden, Overridden};
pub use self::privileges::{
    check_may_change, check_may_show, is_confidential, may_show, names_object, needs_privileges,
};
pub use self::session_memory::{ITEM_BYTES, SessionMemory};
pub use self::startup::parse_options;
pub use self::system_time::system_time;
pub use self::value::{Identity, Value};
pub use self::version::choose_version;

/// The value of `role` while statements run as the session user.
const NO_ROLE: &str = "none";

pub struct Settings {
    /// The values that RESET restores, if they differ from the built-in defaults, and the source of each.
    start: BTreeMap<SettingId, (Value, Source)>,
    /// Every custom setting that the session has ever set, with the value that RESET goes back to. A rollback does not
    /// remove a name from here.
    custom_start: BTreeMap<String, Arc<str>>,
    /// The values of ALTER SYSTEM. They override the server's own, and all other sources override them.
    cluster: Arc<ClusterValues>,
    layers: Layers,
    active: Arc<Active>,
    /// Follows `cairn.fast_paths` and `cairn.disabled_fast_paths`. The session's transactions share it.
    fast_paths: FastPaths,
    /// The role that authenticated, and its database. `None` if the settings only serve to validate a value.
    login: Option<(types::Oid, types::Oid)>,
    /// The owner of the running SECURITY DEFINER routine.
    definer: Option<Identity>,
    memory: SessionMemory,
    /// The charge for the longest value that each custom setting has had, which a rollback may bring back.
    custom_charges: BTreeMap<String, Reservation>,
    /// Incremented by every change.
    generation: u64,
}

/// Where a setting's value at the start of a session came from, by rising precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Server,
    System,
    Database,
    Role,
    RoleInDatabase,
    Client,
    /// The server has chosen it for the session of a job, so the role needs no privilege to set it.
    Job,
}

/// The state that a savepoint restores.
#[derive(Clone, Default, PartialEq)]
pub struct Layers {
    session: Arc<Layer>,
    local: Arc<Layer>,
}

impl Layers {
    /// An estimate of the memory of the maps that have been copied since `earlier`. A copy shares the values.
    pub fn bytes_copied_since(&self, earlier: &Layers) -> usize {
        let pairs = [(&self.session, &earlier.session), (&self.local, &earlier.local)];
        pairs.into_iter().filter(|&(now, then)| !Arc::ptr_eq(now, then)).map(|(now, _)| now.copy_bytes()).sum()
    }
}

#[derive(Clone, Default, PartialEq)]
struct Layer {
    known: BTreeMap<SettingId, Value>,
    /// Names with a dot, which are the client's own (`myapp.user`).
    custom: BTreeMap<String, Arc<str>>,
}

impl Layer {
    fn is_empty(&self) -> bool {
        self.known.is_empty() && self.custom.is_empty()
    }

    fn copy_bytes(&self) -> usize {
        let entries =
            self.known.len() * size_of::<(SettingId, Value)>() + self.custom.len() * size_of::<(String, Arc<str>)>();
        // The nodes of a B-tree are about half full.
        2 * entries + self.custom.keys().map(String::len).sum::<usize>()
    }

    fn replay(&mut self, before: &Layer, after: &Layer) {
        replay_entries(&mut self.known, &before.known, &after.known);
        replay_entries(&mut self.custom, &before.custom, &after.custom);
    }
}

fn replay_entries<K: Ord + Clone, V: PartialEq + Clone>(
    entries: &mut BTreeMap<K, V>,
    before: &BTreeMap<K, V>,
    after: &BTreeMap<K, V>,
) {
    entries.retain(|key, _| after.contains_key(key) || !before.contains_key(key));
    for (key, value) in after {
        if before.get(key) != Some(value) {
            entries.insert(key.clone(), value.clone());
        }
    }
}

impl Settings {
    /// Before the start-up message: built-in defaults, and what the server fixes (`server_version` …).
    fn new(fixed: &[(&str, &str)]) -> Settings {
        let mut start = BTreeMap::new();
        for (name, text) in fixed {
            let id = SettingId::of(name);
            let value = Value::parse(id.definition(), text);
            let value = value.unwrap_or_else(|error| unreachable!("the server's own {name}: {error}"));
            start.insert(id, (value, Source::Server));
        }
        let mut settings = Settings {
            start,
            custom_start: BTreeMap::new(),
            cluster: Arc::default(),
            layers: Layers::default(),
            active: Arc::new(Active::defaults()),
            fast_paths: FastPaths::new(FastPathMode::On),
            login: None,
            definer: None,
            memory: SessionMemory::new(usize::MAX),
            custom_charges: BTreeMap::new(),
            generation: 0,
        };
        settings.refresh();
        settings
    }

    /// Sets the value that the session starts with, and that RESET goes back to.
    fn set_at_start(&mut self, catalog: &Catalog, name: &str, text: &str, source: Source) -> SqlResult<()> {
        let Some(id) = self.find(name) else {
            check_custom(name)?;
            self.custom_start.insert(name.to_ascii_lowercase(), text.into());
            return Ok(());
        };
        // The version is among the server's own values, because it decides which other settings exist.
        if id == IDS.server_version {
            return check::server_version(text).map(drop);
        }
        check::may_set(id.definition(), source == Source::Client)?;
        let value = self.parse(catalog, id, text)?;
        // A stored value was authorized when it was stored, but a membership may have been revoked since.
        if source == Source::Client || id.is_identity() {
            self.authorize(catalog, id, Some(&value))?;
        }
        self.start.insert(id, (value, source));
        self.refresh();
        Ok(())
    }

    /// `SET [LOCAL] name = text` and `set_config`. Roles are looked up in `catalog`. 42704 for an unknown name.
    pub fn set(&mut self, catalog: &Catalog, name: &str, text: &str, local: bool) -> SqlResult<()> {
        let Some(id) = self.find(name) else { return self.put_custom(name, Some(text), local) };
        check::may_set(id.definition(), false)?;
        let value = self.parse(catalog, id, text)?;
        self.authorize(catalog, id, Some(&value))?;
        self.put(id, Some(value), local);
        Ok(())
    }

    /// `SET name TO DEFAULT`, `RESET name`.
    pub fn reset(&mut self, catalog: &Catalog, name: &str, local: bool) -> SqlResult<()> {
        let Some(id) = self.find(name) else { return self.put_custom(name, None, local) };
        check::may_set(id.definition(), false)?;
        self.authorize(catalog, id, None)?;
        self.put(id, None, local);
        Ok(())
    }

    fn parse(&self, catalog: &Catalog, id: SettingId, text: &str) -> SqlResult<Value> {
        let definition = id.definition();
        if id == IDS.session_authorization || id == IDS.role && text != NO_ROLE {
            let role = catalog.role(text);
            let role = role.ok_or_else(|| SqlError::invalid_parameter(format!("role \"{text}\" does not exist")))?;
            return Ok(Value::role(role));
        }
        let value = check::canonical(definition, Value::parse(definition, text)?, self.get(id))?;
        support::check(definition, &value)?;
        Ok(value)
    }

    /// RESET ALL. It keeps the transaction modes, the session user and the role.
    pub fn reset_all(&mut self) {
        const KEPT: [&str; 5] = [
            "transaction_isolation",
            "transaction_read_only",
            "transaction_deferrable",
            "session_authorization",
            "role",
        ];
        let is_kept = |id: &SettingId| KEPT.contains(&id.definition().name);
        for layer in [&mut self.layers.local, &mut self.layers.session] {
            let layer = Arc::make_mut(layer);
            layer.known.retain(|id, _| is_kept(id));
            layer.custom.clear();
        }
        self.refresh();
    }

    /// DISCARD ALL: also the session's identity goes back to what it was at the start.
    pub fn discard(&mut self) {
        self.restore(Layers::default());
    }

    /// Sets a value that needs no check. `None` resets it.
    pub fn put(&mut self, id: SettingId, value: Option<Value>, local: bool) {
        if id == IDS.session_authorization {
            self.put(IDS.role, Some(Value::Text(NO_ROLE.into())), local);
        }
        if local {
            let value = value.unwrap_or_else(|| self.default_of(id).clone());
            Arc::make_mut(&mut self.layers.local).known.insert(id, value);
        } else {
            let Layers { session, local: upper } = &mut self.layers;
            if upper.known.contains_key(&id) {
                Arc::make_mut(upper).known.remove(&id);
            }
            match value {
                Some(value) => Arc::make_mut(session).known.insert(id, value),
                None => Arc::make_mut(session).known.remove(&id),
            };
        }
        self.refresh();
    }

    /// `None` resets the value.
    fn put_custom(&mut self, name: &str, text: Option<&str>, local: bool) -> SqlResult<()> {
        check_custom(name)?;
        let name = name.to_ascii_lowercase();
        self.charge_custom(&name, text.unwrap_or_default())?;
        let start = self.custom_start.entry(name.clone()).or_insert_with(|| "".into());
        let value = text.map_or_else(|| start.clone(), Arc::from);
        if local {
            Arc::make_mut(&mut self.layers.local).custom.insert(name, value);
        } else {
            Arc::make_mut(&mut self.layers.local).custom.remove(&name);
            Arc::make_mut(&mut self.layers.session).custom.insert(name, value);
        }
        self.generation += 1;
        Ok(())
    }

    fn charge_custom(&mut self, name: &str, text: &str) -> SqlResult<()> {
        const WHAT: &str = "custom setting";
        // Three maps hold the name.
        let bytes = 3 * name.len() + text.len();
        match self.custom_charges.get_mut(name) {
            Some(held) if held.bytes() >= ITEM_BYTES + bytes => {}
            Some(held) => {
                let missing = ITEM_BYTES + bytes - held.bytes();
                self.memory.grow(held, missing, WHAT)?;
            }
            None => drop(self.custom_charges.insert(name.to_owned(), self.memory.charge(bytes, WHAT)?)),
        }
        Ok(())
    }

    pub fn memory(&self) -> &SessionMemory {
        &self.memory
    }

    /// `session_user`.
    pub fn session_user(&self) -> Option<&Identity> {
        self.get(IDS.session_authorization).identity()
    }

    /// `current_user`.
    pub fn role(&self) -> Option<&Identity> {
        self.definer.as_ref().or_else(|| self.outer_role())
    }

    /// The OID of [`Settings::role`], without a lookup.
    #[inline]
    pub fn role_oid(&self) -> Option<types::Oid> {
        Some(self.definer.as_ref().map_or(self.active.tracking.role, |definer| definer.oid)).filter(|oid| oid.0 != 0)
    }

    /// `current_user` outside all SECURITY DEFINER routines.
    pub fn outer_role(&self) -> Option<&Identity> {
        self.get(IDS.role).identity().or_else(|| self.session_user())
    }

    /// `pg_settings.source`.
    pub fn source(&self, id: SettingId) -> &'static str {
        if self.layers.local.known.contains_key(&id) || self.layers.session.known.contains_key(&id) {
            return "session";
        }
        match self.start_of(id).map(|(_, source)| source) {
            None | Some(Source::Server) => "default",
            // PostgreSQL keeps the values of ALTER SYSTEM in a file, and tools look for them under this name.
            Some(Source::System) => "configuration file",
            Some(Source::Database) => "database",
            Some(Source::Role) => "user",
            Some(Source::RoleInDatabase) => "database user",
            Some(Source::Client | Source::Job) => "client",
        }
    }

    pub fn get(&self, id: SettingId) -> &Value {
        let layers = [&self.layers.local, &self.layers.session];
        layers.into_iter().find_map(|layer| layer.known.get(&id)).unwrap_or_else(|| self.default_of(id))
    }

    /// What RESET would set.
    pub fn default_of(&self, id: SettingId) -> &Value {
        self.start_of(id).map_or_else(|| &built_in()[usize::from(id.0)], |(value, _)| value)
    }

    fn start_of(&self, id: SettingId) -> Option<&(Value, Source)> {
        match self.start.get(&id) {
            Some(own) if own.1 != Source::Server || id == IDS.server_version => Some(own),
            of_server => self.cluster.values.get(&id).or(of_server),
        }
    }

    /// SHOW. Fails with 42704 for an unknown name.
    pub fn show(&self, name: &str) -> SqlResult<String> {
        match self.find(name) {
            Some(id) => Ok(self.get(id).show(id.definition())),
            None => self.custom(name).map(|text| text.to_string()).ok_or_else(|| unrecognized(name)),
        }
    }

    pub fn custom(&self, name: &str) -> Option<&Arc<str>> {
        let lower = name.to_ascii_lowercase();
        let maps = [&self.layers.local.custom, &self.layers.session.custom, &self.custom_start];
        maps.into_iter().find_map(|map| map.get(&lower))
    }

    /// The names and values of all custom settings.
    pub fn all_custom(&self) -> Vec<(String, String)> {
        self.custom_start.keys().filter_map(|name| Some((name.clone(), self.custom(name)?.to_string()))).collect()
    }

    #[inline]
    pub fn active(&self) -> &Arc<Active> {
        &self.active
    }

    pub fn fast_paths(&self) -> &FastPaths {
        &self.fast_paths
    }

    #[inline]
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Settings that ParameterStatus reports, with their values.
    pub fn reported(&self) -> impl Iterator<Item = (SettingId, &'static str, String)> + '_ {
        let version = self.active.server_version;
        let is_reported = move |definition: &Definition| definition.reported_since.is_some_and(|it| it <= version);
        definitions().iter().enumerate().filter(move |(_, definition)| is_reported(definition)).map(
            |(at, definition)| {
                let id = SettingId(at as u16);
                (id, definition.name, self.get(id).show(definition))
            },
        )
    }

    // ---- transactions ----

    pub fn mark(&self) -> Layers {
        self.layers.clone()
    }

    /// Restores the settings of a savepoint, or of the start of the transaction.
    pub fn restore(&mut self, mark: Layers) {
        let unchanged =
            Arc::ptr_eq(&mark.session, &self.layers.session) && Arc::ptr_eq(&mark.local, &self.layers.local);
        if !unchanged {
            self.layers = mark;
            self.refresh();
        }
    }

    /// Repeats the changes that led from one mark to another.
    pub fn replay(&mut self, before: &Layers, after: &Layers) {
        Arc::make_mut(&mut self.layers.session).replay(&before.session, &after.session);
        Arc::make_mut(&mut self.layers.local).replay(&before.local, &after.local);
        self.refresh();
    }

    /// Drops the transaction-local values after a commit.
    pub fn end_transaction(&mut self) {
        if !self.layers.local.is_empty() {
            self.layers.local = Arc::default();
            self.refresh();
        }
    }

    fn refresh(&mut self) {
        let superuser = [IDS.role, IDS.session_authorization].into_iter().find_map(|id| match self.get(id) {
            Value::Role { superuser, .. } => Some(*superuser),
            _ => None,
        });
        self.start.insert(IDS.is_superuser, (Value::Bool(superuser == Some(true)), Source::Server));
        self.generation += 1;
        self.active = Arc::new(Active::of(self));
        let mode = match self.get(IDS.fast_paths) {
            Value::Text(mode) if &**mode == "off" => FastPathMode::Off,
            Value::Text(mode) if &**mode == "eager" => FastPathMode::Eager,
            _ => FastPathMode::On,
        };
        // The image of a session at a node of another release may name paths that this one lacks.
        let disabled = self.get(IDS.disabled_fast_paths).setting();
        self.fast_paths.choose(FastPathChoice::new(mode, check::fast_paths(&disabled).flatten()));
    }
}

/// Joins the values of a SET statement into the text that the setting's own parser reads.
pub fn set_text(name: &str, values: &[SettingValue]) -> SqlResult<String> {
    let is_list = definition::find(name).is_some_and(|id| id.definition().list);
    if values.len() > 1 && !is_list {
        return Err(SqlError::invalid_parameter(format!("SET {name} takes only one argument")));
    }
    let quotes = is_list && !name.eq_ignore_ascii_case("datestyle");
    let text = |value: &SettingValue| match value {
        SettingValue::Word(text) | SettingValue::Text(text) if quotes => types::quote_identifier(text),
        value => value.to_text(),
    };
    Ok(values.iter().map(text).collect::<Vec<_>>().join(", "))
}

pub(crate) fn unrecognized(name: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("unrecognized configuration parameter \"{name}\""))
}

/// Checks the name of a custom setting. It must have at least two parts, each an identifier.
fn check_custom(name: &str) -> SqlResult<()> {
    if !name.contains('.') {
        return Err(unrecognized(name));
    }
    let is_part = |part: &str| {
        let mut chars = part.chars();
        chars.next().is_some_and(|c| c.is_alphabetic() || c == '_')
            && chars.all(|c| c.is_alphanumeric() || matches!(c, '_' | '$'))
    };
    if name.split('.').all(is_part) {
        return Ok(());
    }
    Err(SqlError::new(sqlstate::INVALID_NAME, format!("invalid configuration parameter name \"{name}\""))
        .with_detail("Custom parameter names must be two or more simple identifiers separated by dots."))
}

fn built_in() -> &'static [Value] {
    static VALUES: std::sync::LazyLock<Vec<Value>> = std::sync::LazyLock::new(|| {
        let parse = |definition: &Definition| match Value::parse(definition, definition.boot) {
            Ok(value) => value,
            Err(error) => unreachable!("the default of {}: {error}", definition.name),
        };
        definitions().iter().map(parse).collect()
    });
    &VALUES
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn settings() -> Settings {
        Settings::new(&[("server_version", "15.0 (Cairn 0)")])
    }

    #[test]
    fn local_values_go_with_their_transaction() {
        let mut s = settings();
        s.set(&Catalog::default(), "work_mem", "8MB", false).unwrap();
        let begin = s.mark();
        s.set(&Catalog::default(), "work_mem", "16MB", true).unwrap();
        s.set(&Catalog::default(), "myapp.user", "7", true).unwrap();
        assert_eq!((s.show("work_mem").unwrap(), s.show("myapp.user").unwrap()), ("16MB".into(), "7".into()));
        s.end_transaction();
        assert_eq!(s.show("work_mem").unwrap(), "8MB");
        assert_eq!(s.show("myapp.user").unwrap(), "");
        s.set(&Catalog::default(), "work_mem", "32MB", false).unwrap();
        s.restore(begin);
        assert_eq!(s.show("WORK_MEM").unwrap(), "8MB", "a roll-back undoes SET");
    }

    #[test]
    fn set_after_set_local_wins() {
        let mut s = settings();
        s.set(&Catalog::default(), "statement_timeout", "1s", true).unwrap();
        s.set(&Catalog::default(), "statement_timeout", "2s", false).unwrap();
        assert_eq!(s.active().statement_timeout, Some(Duration::from_secs(2)));
        s.end_transaction();
        assert_eq!(s.show("statement_timeout").unwrap(), "2s");
    }

    #[test]
    fn reset_goes_back_to_the_start_up_message() {
        let mut s = settings();
        s.set_at_start(&Catalog::default(), "DateStyle", "ISO, DMY", Source::Client).unwrap();
        s.set(&Catalog::default(), "datestyle", "German", false).unwrap();
        assert_eq!(s.show("DateStyle").unwrap(), "German, DMY");
        s.reset(&Catalog::default(), "datestyle", false).unwrap();
        assert_eq!(s.show("DateStyle").unwrap(), "ISO, DMY");
        assert_eq!(s.set(&Catalog::default(), "server_version", "16", false).unwrap_err().state(), "55P02");
        assert_eq!(s.set(&Catalog::default(), "nonsense", "16", false).unwrap_err().state(), "42704");
    }

    #[test]
    fn lists_are_quoted_where_they_hold_names() {
        let words = [SettingValue::Text("$user".into()), SettingValue::Word("public".into())];
        assert_eq!(set_text("search_path", &words).unwrap(), "\"$user\", public");
        assert_eq!(set_text("datestyle", &[SettingValue::Text("ISO, DMY".into())]).unwrap(), "ISO, DMY");
        assert_eq!(set_text("work_mem", &words).unwrap_err().state(), "22023");
    }
}
