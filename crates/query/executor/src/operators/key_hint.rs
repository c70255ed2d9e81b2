//! Lets a join tell a system view which keys can match.
//!
//! Catalog queries typically join a few objects with all of `pg_attribute` or `pg_class`. Generating only the rows of
//! those objects keeps their cost independent of the size of the catalog.

use std::sync::Arc;

use catalog::ColumnId;
use env::sync::Mutex;
use functions::Expr;
use planner::plan::view_request::{Restriction, restricted_column};
use planner::plan::{Join, Node, Plan, ViewLookup, ViewTest};

use crate::Batch;

/// The other input passes no keys if it has more rows than this. It then costs more than generating the whole view does.
pub const HINTING_ROWS_MAX: usize = 1 << 17;

/// Shared by a join and the scan of a system view directly below it.
#[derive(Clone)]
pub struct KeyHint {
    /// The number of each join key that restricts a column of the view, and that column.
    keys: Vec<(usize, ColumnId)>,
    /// How the view finds its rows by these keys, and by its own equalities.
    lookup: ViewLookup,
    own_lookup: ViewLookup,
    restrictions: Arc<Mutex<Vec<(ColumnId, Restriction)>>>,
}

impl KeyHint {
    /// The hints for the left and the right input, of which at most one exists. If both inputs could use one, the costlier gets it.
    /// `keeps_table` says that the join is run repeatedly, and can keep its right rows.
    pub fn for_inputs(join: &Join, keeps_table: bool) -> (Option<KeyHint>, Option<KeyHint>) {
        let keys = || join.equal.iter().map(|key| (&key.left, &key.right));
        // Each run would pass all keys of the kept table to a view that generates few rows without them.
        let left = KeyHint::new(&join.left, keys())
            .filter(|hint| join.kind.drops_unmatched_left() && !(keeps_table && hint.own_lookup == ViewLookup::Name));
        // The left input is read ahead for this hint. The right rows then differ between runs, so each must generate few.
        let right = KeyHint::new(&join.right, keys().map(|(left, right)| (right, left))).filter(|hint| {
            join.kind.drops_unmatched_right()
                && (!keeps_table || hint.lookup < ViewLookup::Schema)
                && join.left.is_repeatable()
        });
        match (left, right) {
            (Some(_), Some(right)) if join.right.cost > join.left.cost => (None, Some(right)),
            (Some(left), _) => (Some(left), None),
            (None, right) => (None, right),
        }
    }

    /// A hint for `input`, if it scans a system view that gains by one. Each of the `keys` has the expression over `input` first.
    fn new<'e>(input: &Plan, keys: impl Iterator<Item = (&'e Expr, &'e Expr)>) -> Option<KeyHint> {
        let Node::VirtualScan { table, columns, keys: own, .. } = &input.node else { return None };
        let keys =
            keys.enumerate().filter_map(|(at, (key, other))| Some((at, columns[restricted_column(key, other)?])));
        let keys: Vec<(usize, ColumnId)> = keys.collect();
        let lookup = keys.iter().map(|(_, column)| ViewLookup::of(table, *column)).min()?;
        let equalities = own.iter().filter(|key| key.test == ViewTest::Equal);
        let own_lookup = equalities.map(|key| ViewLookup::of(table, key.column)).min().unwrap_or(ViewLookup::Never);
        let gains = lookup != ViewLookup::Never && own_lookup != ViewLookup::Object;
        gains.then(|| KeyHint { keys, lookup, own_lookup, restrictions: Arc::default() })
    }

    /// Announces the join keys of all rows of the other input. Must precede the first read of the view.
    pub fn set(&self, keys: &Batch) {
        let values = |key: usize| Restriction::Joined(keys.iter().map(|row| row[key].clone()).collect());
        *self.restrictions.lock() = self.keys.iter().map(|(key, column)| (*column, values(*key))).collect();
    }

    /// The restrictions that the join has announced, if any.
    pub fn take(&self) -> Vec<(ColumnId, Restriction)> {
        std::mem::take(&mut *self.restrictions.lock())
    }
}
