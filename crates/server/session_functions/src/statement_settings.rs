//! The settings under which a statement evaluates its expressions.
//!
//! They follow the changes that the statement's own calls make, and those between two fetches from it. Otherwise they do not
//! follow the session, whose settings also differ while a routine with a SET clause runs. Evaluation contexts borrow them, so
//! each distinct version is kept until the statement ends.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use catalog::SearchPath;
use env::Reservation;
use env::sync::Mutex;
use gateway::SessionState;
use settings::Active;
use sqlstate::SqlResult;
use types::Oid;

/// The settings, besides the role, whose changes create a new version.
const FOLLOWED: [&str; 10] = [
    "timezone",
    "datestyle",
    "intervalstyle",
    "bytea_output",
    "extra_float_digits",
    "lc_monetary",
    "lc_numeric",
    "lc_time",
    "search_path",
    "session_replication_role",
];

pub struct StatementSettings {
    first: Version,
    changes: OnceLock<Arc<Changes>>,
}

/// The versions form a binary tree, which can grow while they are borrowed. The children of number `n` are `2n + 1` and `2n + 2`.
struct Version {
    active: Arc<Active>,
    path: OnceLock<SearchPath>,
    children: [OnceLock<Box<Version>>; 2],
}

/// The role and the values of [`FOLLOWED`].
type VersionKey = (Oid, Vec<String>);

#[derive(Default)]
struct Changes {
    current: AtomicUsize,
    /// The number of each version after the first, and its memory.
    numbers: Mutex<BTreeMap<VersionKey, (usize, Reservation)>>,
}

/// Returns to an earlier version when dropped.
#[must_use]
pub struct PreservedVersion {
    changes: Arc<Changes>,
    number: usize,
}

impl Drop for PreservedVersion {
    fn drop(&mut self) {
        self.changes.current.store(self.number, Ordering::Release);
    }
}

impl Version {
    fn new(active: Arc<Active>) -> Version {
        Version { active, path: OnceLock::new(), children: Default::default() }
    }
}

impl StatementSettings {
    pub fn new(active: Arc<Active>) -> StatementSettings {
        StatementSettings { first: Version::new(active), changes: OnceLock::new() }
    }

    /// Begins another statement, which has made no changes yet.
    pub fn start_with(&mut self, active: &Arc<Active>) {
        debug_assert!(self.changes.get().is_none() && self.first.path.get().is_none());
        if !Arc::ptr_eq(&self.first.active, active) {
            self.first.active = active.clone();
        }
    }

    /// Frees the later versions, and the search path, which depends on the role.
    pub fn forget_changes(&mut self) {
        if self.changes.get().is_some() || self.first.path.get().is_some() {
            *self = StatementSettings::new(self.first.active.clone());
        }
    }

    /// The settings when the statement began.
    pub fn at_start(&self) -> &Arc<Active> {
        &self.first.active
    }

    pub fn have_changed(&self) -> bool {
        !std::ptr::eq(self.current(), &self.first)
    }

    /// A copy without the changes. `resolve` gets the schemas that `search_path` named at the start.
    pub fn unchanged(&self, resolve: impl FnOnce(&[String]) -> SearchPath) -> StatementSettings {
        let Version { active, path, .. } = &self.first;
        let mut copy = StatementSettings::new(active.clone());
        copy.first.path = OnceLock::from(path.get().cloned().unwrap_or_else(|| resolve(&active.search_path)));
        copy
    }

    pub fn eval(&self) -> &types::Settings {
        &self.current().active.eval
    }

    pub fn is_replica(&self) -> bool {
        self.current().active.is_replica
    }

    /// The search path, which is resolved once for each version.
    pub fn path(&self, resolve: impl FnOnce() -> SearchPath) -> &SearchPath {
        self.current().path.get_or_init(resolve)
    }

    /// Adopts the session's settings after a call, if they differ from those `before` it.
    pub fn follow(&self, state: &SessionState, before: &Arc<Active>) -> SqlResult<()> {
        let now = state.active();
        if Arc::ptr_eq(&now, before)
            || now.eval == before.eval
                && now.search_path == before.search_path
                && now.is_replica == before.is_replica
                && now.tracking.role == before.tracking.role
        {
            return Ok(());
        }
        let values = state
            .settings(|settings| FOLLOWED.iter().map(|name| settings.show(name)).collect::<SqlResult<Vec<_>>>())?;
        let text_bytes: usize = values.iter().chain(&now.search_path).map(|it| size_of::<String>() + it.len()).sum();
        let key = (state.role().oid, values);
        let changes = self.changes.get_or_init(Arc::default);
        let mut numbers = changes.numbers.lock();
        let next = numbers.len() + 1;
        let number = match numbers.entry(key) {
            Entry::Occupied(known) => known.get().0,
            Entry::Vacant(new) => {
                let charge = state.memory.charge(size_of::<Active>() + text_bytes, "combination of settings")?;
                self.slot(next).get_or_init(|| Box::new(Version::new(now)));
                new.insert((next, charge)).0
            }
        };
        changes.current.store(number, Ordering::Release);
        Ok(())
    }

    /// Adopts the session's settings, whatever has changed them.
    pub fn adopt(&self, state: &SessionState) -> SqlResult<()> {
        self.follow(state, &self.current().active)
    }

    pub fn preserve(&self) -> PreservedVersion {
        let changes = self.changes.get_or_init(Arc::default).clone();
        PreservedVersion { number: changes.current.load(Ordering::Acquire), changes }
    }

    fn current(&self) -> &Version {
        self.changes.get().map_or(&self.first, |changes| self.version(changes.current.load(Ordering::Acquire)))
    }

    fn version(&self, number: usize) -> &Version {
        if number == 0 {
            return &self.first;
        }
        self.slot(number).get().expect("versions are added in order")
    }

    fn slot(&self, number: usize) -> &OnceLock<Box<Version>> {
        &self.version((number - 1) / 2).children[(number - 1) % 2]
    }
}
