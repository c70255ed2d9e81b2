//! The state that all parts of the generator share: its random numbers, and the objects that it has named.

use std::ops::RangeInclusive;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use crate::script::{Change, Condition, Effect, Statement, Target};

/// The values of the integer columns are below this.
pub const VALUES: usize = 24;

/// The most rows with which a table starts. Their keys count from 0.
pub const FIRST_ROWS: usize = 6;

/// The suffix and the keys of each partition. The last one does not exist at first.
pub static PARTITIONS: [(&str, RangeInclusive<usize>); 3] = [("a", 0..=2), ("b", 3..=20), ("c", 21..=23)];

/// A family of schema changes, with the columns and statements that it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Feature {
    Indexes,
    ForeignKeys,
    Checks,
    Keys,
    Exclusions,
    Columns,
    Storage,
    Partitions,
    Domains,
    Enums,
    Composites,
    Triggers,
    Views,
    Sequences,
    Metadata,
    Inheritance,
    EventTriggers,
    /// Most transaction blocks are prepared.
    TwoPhase,
    /// Tables, schemas and views swap their names.
    Swaps,
}

/// The weight of each feature. Indexes and foreign keys interact with most others.
const FEATURES: [(Feature, u32); 19] = [
    (Feature::Indexes, 4),
    (Feature::ForeignKeys, 5),
    (Feature::Checks, 1),
    (Feature::Keys, 1),
    (Feature::Exclusions, 1),
    (Feature::Columns, 2),
    (Feature::Storage, 2),
    (Feature::Partitions, 2),
    (Feature::Domains, 1),
    (Feature::Enums, 1),
    (Feature::Composites, 1),
    (Feature::Triggers, 1),
    (Feature::Views, 1),
    (Feature::Sequences, 1),
    (Feature::Metadata, 1),
    (Feature::Inheritance, 1),
    (Feature::EventTriggers, 1),
    (Feature::TwoPhase, 2),
    (Feature::Swaps, 1),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Index,
    Constraint,
    Column,
    Trigger,
    Policy,
    View,
    MaterializedView,
    Copy,
    DetachedPartition,
    Child,
    EventTrigger,
    DomainCheck,
    Label,
    Type,
    Attribute,
}

/// The owner of the objects that belong to no table.
pub const SCHEMA: usize = usize::MAX;

/// What most statements of an episode use, so that they meet.
struct Focus {
    table: usize,
    column: &'static str,
    value: usize,
}

pub struct Generator {
    focus: Focus,
    random: StdRng,
    pub features: Vec<Feature>,
    /// Whether each table is partitioned. The tables are named `t0`, `t1` and so on.
    pub partitioned: Vec<bool>,
    /// The kind, table and name of each object.
    objects: Vec<(Kind, usize, String)>,
    /// The last number that was used in a name or as the id of a row.
    pub serial: usize,
    /// The next statement is a transaction of its own, so it can use CONCURRENTLY.
    pub is_alone: bool,
    /// The next statement can have a gate.
    pub may_pause: bool,
    /// The gate of the request that is being made.
    pub gate: Option<usize>,
    pub audit: Vec<Statement>,
}

impl Generator {
    /// If no features are `wanted`, the seed chooses them.
    pub fn new(seed: u64, wanted: &[Feature]) -> Generator {
        let mut random = StdRng::seed_from_u64(seed);
        let count = random.random_range(1..=3);
        let features = (0..count).filter_map(|_| FEATURES.choose_weighted(&mut random, |it| it.1).ok().map(|it| it.0));
        Generator {
            features: if wanted.is_empty() { features.collect() } else { wanted.to_vec() },
            focus: Focus { table: 0, column: "n", value: 0 },
            random,
            partitioned: Vec::new(),
            objects: Vec::new(),
            serial: 0,
            is_alone: false,
            may_pause: false,
            gate: None,
            audit: Vec::new(),
        }
    }

    pub fn below(&mut self, bound: usize) -> usize {
        self.random.random_range(0..bound)
    }

    pub fn percent(&mut self, chance: usize) -> bool {
        self.below(100) < chance
    }

    pub fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    /// The text or nothing.
    pub fn maybe(&mut self, chance: usize, text: &'static str) -> &'static str {
        if self.percent(chance) { text } else { "" }
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub fn move_focus(&mut self) {
        self.focus =
            Focus { table: self.below(self.partitioned.len()), column: self.column(), value: self.below(FIRST_ROWS) };
    }

    pub fn table(&mut self) -> usize {
        // Statements also meet through the two ends of a foreign key.
        let is_focused = !self.has(Feature::ForeignKeys) && self.percent(80);
        if is_focused { self.focus.table } else { self.below(self.partitioned.len()) }
    }

    /// One of the integer columns that statements assign and search.
    pub fn column(&mut self) -> &'static str {
        let count = if self.has(Feature::ForeignKeys) { 5 } else { 3 };
        if self.percent(55) { self.focus.column } else { self.pick(&["k", "u", "n", "f", "g"][..count]) }
    }

    /// A value that one of the first rows has.
    pub fn small_value(&mut self) -> usize {
        if self.percent(75) { self.focus.value } else { self.below(FIRST_ROWS) }
    }

    /// A value for a unique column, which often collides with another.
    pub fn key(&mut self) -> usize {
        match self.below(10) {
            0..2 => self.small_value(),
            2..5 => VALUES - 1 - self.small_value(),
            _ => self.below(VALUES),
        }
    }

    pub fn next_number(&mut self) -> usize {
        self.serial += 1;
        self.serial
    }

    /// Names a new object.
    pub fn create(&mut self, kind: Kind, table: usize, prefix: &str) -> String {
        let name = format!("{prefix}{}", self.next_number());
        self.remember(kind, table, name.clone());
        name
    }

    pub fn remember(&mut self, kind: Kind, table: usize, name: String) {
        self.objects.push((kind, table, name));
    }

    pub fn all(&self, kind: Kind, table: usize) -> Vec<String> {
        self.objects.iter().filter(|it| it.0 == kind && it.1 == table).map(|it| it.2.clone()).collect()
    }

    /// Prefers the newest object.
    pub fn existing(&mut self, kind: Kind, table: usize) -> Option<String> {
        let mut names = self.all(kind, table);
        if self.percent(50) { names.pop() } else { names.choose(&mut self.random).cloned() }
    }

    /// Chooses an object to drop. A few stay known, because sessions with older snapshots may still see them.
    pub fn dropped(&mut self, kind: Kind, table: usize) -> Option<String> {
        let name = self.existing(kind, table)?;
        if self.percent(80) {
            self.objects.retain(|it| it.2 != name);
        }
        Some(name)
    }

    pub fn concurrently(&mut self) -> &'static str {
        self.maybe(if self.is_alone { 60 } else { 0 }, " CONCURRENTLY")
    }

    /// A condition that is always true, and that pauses the statement at the rows with one key.
    pub fn pause(&mut self) -> Option<String> {
        if !self.may_pause || self.gate.is_some() {
            return None;
        }
        let gate = self.next_number();
        self.gate = Some(gate);
        Some(format!("pause({gate}, k = {})", self.small_value()))
    }

    /// The name and the rows of one of a table's first partitions.
    pub fn partition(&mut self, table: usize) -> (String, Target) {
        let (suffix, values) = self.pick(&PARTITIONS[..2]);
        (
            format!("t{table}_{suffix}"),
            Target { conditions: vec![Condition { column: "k", values }], ..Target::all(table) },
        )
    }
}

/// A schema change that keeps all rows as they are.
pub fn ddl(sql: impl Into<String>) -> Statement {
    Statement::new(sql, Effect::Schema(Change::Neutral))
}

pub fn bounds(keys: &RangeInclusive<usize>) -> String {
    format!("FOR VALUES FROM ({}) TO ({})", keys.start(), keys.end() + 1)
}
