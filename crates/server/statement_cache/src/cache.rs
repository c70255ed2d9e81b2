//! The node's statement cache.
//!
//! A statement is found by its exact text and declared parameter types, or as a template by its fingerprint. A key is
//! admitted when it is seen for the second time, so statements that run once do not evict others. A template is also listed by
//! the outline of its own text, under which texts that differ from that only in their literals find it without being lexed.

use std::collections::VecDeque;
use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use env::sync::ReadMostly;
use env::{FastPath, FastPaths};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use crate::literals::Lifting;
use crate::plan_table::{PLAN_BYTES_MAX, PlanBudget};
use crate::{Literals, Planned, Prepared};

const SHARDS: usize = 16;
const ENTRIES_PER_SHARD: usize = 128;
/// Longer texts are not cached.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// Slots for the hashes of keys that were seen once.
const CANDIDATE_SLOTS: usize = 4096;
/// Plans may take this fraction of the memory for statements, in addition to it.
const PLANS_DIVISOR: usize = 4;

pub struct StatementCache {
    hasher: FixedState,
    shards: Box<[ReadMostly<Shard>]>,
    seen: Box<[AtomicU64]>,
    /// For the plans of all statements, including those that only a session holds.
    plans: Arc<PlanBudget>,
}

/// What the text of a Query message turned out to be.
pub enum Lookup<'a> {
    Statement(Arc<Prepared>),
    Template(Arc<Prepared>, Literals<'a>),
    /// No statement, or more than one.
    Script(Vec<Arc<Prepared>>),
}

#[derive(Clone, Copy, Hash)]
struct Key<'a> {
    text: &'a str,
    declared: &'a [Oid],
    is_template: bool,
}

/// Evicts by the clock algorithm. Its order depends only on the calls, as the simulator requires.
#[derive(Default)]
struct Shard {
    /// By hash. Of two keys with the same hash only the first is cached.
    entries: HashMap<u64, Entry, FixedState>,
    clock: VecDeque<u64>,
}

struct Entry {
    text: Box<str>,
    prepared: Arc<Prepared>,
    was_used: AtomicBool,
}

impl StatementCache {
    pub fn new(sql_memory_bytes: usize) -> StatementCache {
        StatementCache {
            hasher: FixedState::default(),
            shards: (0..SHARDS).map(|_| ReadMostly::default()).collect(),
            seen: (0..CANDIDATE_SLOTS).map(|_| AtomicU64::new(0)).collect(),
            plans: Arc::new(PlanBudget::new(PLAN_BYTES_MAX.max(sql_memory_bytes / PLANS_DIVISOR))),
        }
    }

    /// Keeps a plan of `prepared` in place of the one for the same settings, unless it is huge. It may be evicted at any time.
    pub fn keep_plan(&self, prepared: &Prepared, planned: &Arc<Planned>) {
        prepared.keep(planned, &self.plans);
    }

    /// Finds or parses the text of a Query message.
    pub fn lookup<'a>(&self, text: &'a str, paths: &FastPaths) -> SqlResult<Lookup<'a>> {
        let key = Key { text, declared: &[], is_template: false };
        if let Some(prepared) = self.find(key, paths) {
            return Ok(Lookup::Statement(prepared));
        }
        if let Some(template) = self.find_template(text, paths) {
            return Ok(template);
        }
        let source: Arc<str> = text.into();
        let prepare = |parsed| Arc::new(Prepared::parsed(source.clone(), parsed, Vec::new()));
        let statements: Vec<Arc<Prepared>> = syntax::parse(text)?.into_iter().map(prepare).collect();
        let [prepared] = &statements[..] else { return Ok(Lookup::Script(statements)) };
        self.offer(key, prepared, paths);
        Ok(Lookup::Statement(prepared.clone()))
    }

    /// Finds or parses a text that holds at most one statement.
    pub fn prepare(&self, text: &str, declared: &[Oid], paths: &FastPaths) -> SqlResult<Arc<Prepared>> {
        let declared = if declared.iter().all(|oid| oid.0 == 0) { &[] } else { declared };
        let key = Key { text, declared, is_template: false };
        if let Some(prepared) = self.find(key, paths) {
            return Ok(prepared);
        }
        let mut statements = syntax::parse(text)?;
        if statements.len() > 1 {
            let message = "cannot insert multiple commands into a prepared statement";
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
        }
        let prepared = Arc::new(match statements.pop() {
            Some(parsed) => Prepared::parsed(text.into(), parsed, declared.to_vec()),
            None => Prepared::empty(text.into()),
        });
        self.offer(key, &prepared, paths);
        Ok(prepared)
    }

    /// A template for a text whose constants, such as its LIMIT, differ from those of the first template of its kind.
    pub fn variant(&self, lifting: &Lifting, literals: &Literals<'_>, paths: &FastPaths) -> Option<Arc<Prepared>> {
        self.template(&lifting.variant_key(literals)?, literals, paths)
    }

    /// Frees the statements and plans that no session holds.
    pub fn clear(&self) {
        for shard in &self.shards {
            let _dropped_without_the_lock = std::mem::take(&mut *shard.write());
        }
    }

    fn find_template<'a>(&self, text: &'a str, paths: &FastPaths) -> Option<Lookup<'a>> {
        if text.len() > TEXT_BYTES_MAX || !paths.is_enabled(FastPath::LiteralLifting) {
            return None;
        }
        let outline = self.outline(text.as_bytes());
        let mut is_listed = false;
        if let Some(entry) = self.shard(outline).read().entries.get(&outline) {
            if let Some(literals) = Literals::like(text, &entry.prepared, &entry.text) {
                return Some(Lookup::Template(entry.take_use(paths), literals));
            }
            is_listed = true;
        }
        let fingerprint = syntax::fingerprint(text).filter(|it| !it.literals.is_empty() && !it.has_parameters)?;
        let literals = Literals { text, fingerprint };
        let key = Key { text: &literals.fingerprint.key, declared: &[], is_template: true };
        let template = self.template(key.text, &literals, paths)?;
        if !is_listed && Literals::like(text, &template, key.text).is_some() {
            self.shard(outline).write().insert(outline, key, &template);
        }
        Some(Lookup::Template(template, literals))
    }

    /// A hash of the text without what looks like numbers and strings. A wrong guess only costs time.
    fn outline(&self, text: &[u8]) -> u64 {
        let (mut hasher, mut start, mut at) = (self.hasher.build_hasher(), 0, 0);
        while let Some(offset) = text[at..].iter().position(|byte| byte.is_ascii_digit() || *byte == b'\'') {
            let (first, rest) = (at + offset, &text[at + offset + 1..]);
            let is_string = text[first] == b'\'';
            at = first
                + 1
                + match is_string {
                    true => rest.iter().position(|byte| *byte == b'\'').map_or(rest.len(), |end| end + 1),
                    false => rest.iter().take_while(|byte| matches!(byte, b'0'..=b'9' | b'.')).count(),
                };
            if is_string || !matches!(text[..first].last(), Some(b'a'..=b'z' | b'A'..=b'Z' | b'_')) {
                // A doubled quote looks like two strings with nothing between them.
                if start < first {
                    hasher.write(&text[start..first]);
                }
                start = at;
            }
        }
        hasher.write(&text[start..]);
        hasher.finish()
    }

    fn template(&self, text: &str, literals: &Literals<'_>, paths: &FastPaths) -> Option<Arc<Prepared>> {
        let key = Key { text, declared: &[], is_template: true };
        self.find(key, paths).or_else(|| {
            let hash = self.admit(key, paths)?;
            let template = literals.template().ok()?;
            // The runner evaluates AS OF SYSTEM TIME from the syntax tree, so that literal cannot vary.
            if !template.is_planned() || template.statement.as_ref()?.system_time().is_some() {
                return None;
            }
            self.shard(hash).write().insert(hash, key, &template);
            Some(template)
        })
    }

    fn find(&self, key: Key<'_>, paths: &FastPaths) -> Option<Arc<Prepared>> {
        let hash = self.hash(key).filter(|_| paths.is_enabled(key.path()))?;
        let shard = self.shard(hash).read();
        shard.entries.get(&hash).filter(|entry| entry.has(key)).map(|entry| entry.take_use(paths))
    }

    /// DDL is not cached, because it is seldom repeated.
    fn offer(&self, key: Key<'_>, prepared: &Arc<Prepared>, paths: &FastPaths) {
        if (prepared.is_planned() || prepared.utility().is_some())
            && let Some(hash) = self.admit(key, paths)
        {
            self.shard(hash).write().insert(hash, key, prepared);
        }
    }

    /// Returns the key's hash if the key has been seen often enough.
    fn admit(&self, key: Key<'_>, paths: &FastPaths) -> Option<u64> {
        let hash = self.hash(key)?;
        let was_seen = self.seen[(hash >> 20) as usize % CANDIDATE_SLOTS].swap(hash, Ordering::Relaxed) == hash;
        paths.allow(key.path(), 1 + usize::from(was_seen)).then_some(hash)
    }

    fn hash(&self, key: Key<'_>) -> Option<u64> {
        (key.text.len() <= TEXT_BYTES_MAX).then(|| self.hasher.hash_one(key))
    }

    fn shard(&self, hash: u64) -> &ReadMostly<Shard> {
        &self.shards[hash as usize % SHARDS]
    }
}

impl Key<'_> {
    fn path(&self) -> FastPath {
        if self.is_template { FastPath::LiteralLifting } else { FastPath::StatementCache }
    }
}

impl Entry {
    /// Counts a use of the statement, and returns it.
    fn take_use(&self, paths: &FastPaths) -> Arc<Prepared> {
        if paths.is_enabled(FastPath::StatementCache) {
            paths.count(FastPath::StatementCache);
        }
        // A store would move the cache line between the cores that run a hot statement.
        if !self.was_used.load(Ordering::Relaxed) {
            self.was_used.store(true, Ordering::Relaxed);
        }
        self.prepared.clone()
    }

    fn has(&self, key: Key<'_>) -> bool {
        let Entry { text, prepared, .. } = self;
        **text == *key.text && prepared.declared == key.declared && prepared.literals.is_some() == key.is_template
    }
}

impl Shard {
    fn insert(&mut self, hash: u64, key: Key<'_>, prepared: &Arc<Prepared>) {
        if self.entries.contains_key(&hash) {
            return;
        }
        while self.entries.len() >= ENTRIES_PER_SHARD
            && let Some(oldest) = self.clock.pop_front()
        {
            if self.entries.get_mut(&oldest).is_some_and(|entry| std::mem::take(entry.was_used.get_mut())) {
                self.clock.push_back(oldest);
            } else {
                self.entries.remove(&oldest);
            }
        }
        self.clock.push_back(hash);
        self.entries.insert(
            hash,
            Entry { text: key.text.into(), prepared: prepared.clone(), was_used: AtomicBool::new(false) },
        );
    }
}

#[cfg(test)]
mod tests {
    use catalog::Catalog;

    use super::*;
    use crate::{PlanSettings, PlanStatistics};

    fn is_cached(cache: &StatementCache, text: &str, declared: &[Oid]) -> bool {
        cache.find(Key { text, declared, is_template: false }, &FastPaths::ALWAYS_ON).is_some()
    }

    #[test]
    fn a_text_is_cached_from_its_second_use_under_its_declared_types() {
        let cache = StatementCache::new(0);
        cache.prepare("select $1", &[Oid(20)], &FastPaths::ALWAYS_ON).unwrap();
        assert!(!is_cached(&cache, "select $1", &[Oid(20)]));
        cache.prepare("select $1", &[Oid(20)], &FastPaths::ALWAYS_ON).unwrap();
        assert!(is_cached(&cache, "select $1", &[Oid(20)]));
        assert!(!is_cached(&cache, "select $1", &[Oid(25)]));
        assert!(!is_cached(&cache, "select $1", &[]));
    }

    #[test]
    fn texts_that_differ_in_literals_share_a_template() {
        let cache = StatementCache::new(0);
        let template = |text| match cache.lookup(text, &FastPaths::ALWAYS_ON).unwrap() {
            Lookup::Template(template, _) => Some(template),
            _ => None,
        };
        assert!(template("select a from t where b = 1").is_none());
        let second = template("select a from t where b = 2").unwrap();
        assert!(Arc::ptr_eq(&second, &template("select a from t where b = 3").unwrap()));
        assert!(template("select a from t where b = '3'").is_none());
    }

    #[test]
    fn an_outline_ignores_literals_but_not_names() {
        let cache = StatementCache::new(0);
        let outline = |text: &str| cache.outline(text.as_bytes());
        let first = outline("select a from t1 where b = 1 and c = 'x'");
        assert_eq!(first, outline("select a from t1 where b = 27 and c = 'it''s 5'"));
        assert_ne!(first, outline("select a from t2 where b = 1 and c = 'x'"));
    }

    const DATABASE: Oid = Oid(16_384);

    fn settings_of(tenant: u32) -> Arc<PlanSettings> {
        Arc::new(PlanSettings {
            database: DATABASE,
            user: Oid(tenant % 10),
            server_version: catalog::ServerVersion::V15,
            row_security: true,
            restricts_views: false,
            search_path: vec![format!("tenant{}", tenant / 10)],
            eval: types::Settings::default(),
            array_nulls: true,
            optimizer: true,
            prunes_early: true,
            avoids_seq_scans: false,
            avoids_vector_indexes: false,
            random_costs: 0,
            own_statistics: 0,
        })
    }

    fn plan(prepared: &Prepared, catalog: &Catalog, tenant: u32, bytes: usize) -> Arc<Planned> {
        let path = catalog.search_path(DATABASE, "root", &["public"]);
        let statement = prepared.statement.as_ref().unwrap();
        let bound = planner::bind::bind(statement, prepared.environment(catalog, &path)).unwrap();
        let mut planned =
            Planned::new(prepared, bound, catalog, settings_of(tenant), PlanStatistics::default(), None, |_| None);
        planned.bytes = bytes;
        Arc::new(planned)
    }

    #[test]
    fn each_tenant_keeps_its_plan_while_the_budget_lasts() {
        let catalog = catalog::testing::catalog(DATABASE, &[(Oid(2200), "public")], Vec::new());
        for (bytes, expected) in [(16 << 10, 1000), (1 << 20, 32)] {
            let cache = StatementCache::new(0);
            let prepared = cache.prepare("select 1", &[], &FastPaths::ALWAYS_ON).unwrap();
            (0..1000).for_each(|tenant| cache.keep_plan(&prepared, &plan(&prepared, &catalog, tenant, bytes)));
            let kept = (0..1000).filter(|tenant| {
                let settings = settings_of(*tenant);
                prepared.plan_for(&catalog, &settings).is_some_and(|planned| planned.is_valid(&catalog, &settings))
            });
            assert_eq!(kept.count(), expected);
        }
    }

    #[test]
    fn used_entries_outlive_unused_ones() {
        let cache = StatementCache::new(0);
        let use_twice = |text: &str| (0..2).for_each(|_| drop(cache.prepare(text, &[], &FastPaths::ALWAYS_ON)));
        use_twice("begin");
        for number in 0..SHARDS * ENTRIES_PER_SHARD * 4 {
            use_twice(&format!("select {number}"));
            assert!(is_cached(&cache, "begin", &[]), "after {number}");
        }
        assert!(cache.shards.iter().all(|shard| shard.read().entries.len() <= ENTRIES_PER_SHARD));
    }
}
