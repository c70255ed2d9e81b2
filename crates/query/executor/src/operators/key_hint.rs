//! Lets a join tell a system view which OIDs can match.
//!
//! Catalog queries typically join a few objects with all of `pg_attribute` or `pg_class`. Generating only the rows of
//! those objects keeps their cost independent of the size of the catalog.

use std::sync::{Arc, OnceLock};

use functions::Expr;
use planner::plan::{Node, Plan};
use types::{Datum, SqlType};

/// With more OIDs than this, the whole view is generated.
pub const HINTED_KEYS_MAX: usize = 32;

/// Shared by a join and the scan of a system view directly below it.
#[derive(Clone)]
pub struct KeyHint {
    /// The number of the join key.
    pub key: usize,
    /// The position of the view's column in the scan's output.
    pub column: usize,
    oids: Arc<OnceLock<Vec<u32>>>,
}

impl KeyHint {
    /// A hint for `input`, if it scans a system view and one of the join's `keys` over it is an OID column.
    pub fn new<'e>(input: &Plan, keys: impl Iterator<Item = &'e Expr>) -> Option<KeyHint> {
        let Node::VirtualScan { .. } = input.node else { return None };
        keys.enumerate().find_map(|(key, expr)| match expr {
            Expr::Column { index, ty } if *ty == SqlType::OID => {
                Some(KeyHint { key, column: *index, oids: Arc::default() })
            }
            _ => None,
        })
    }

    /// Announces the join keys of all rows of the other input. Must precede the first read of the view.
    pub fn set<'k>(&self, keys: impl Iterator<Item = &'k [Datum]>) {
        let oids = keys.filter(|key| !key[self.key].is_null()).map(|key| match key[self.key] {
            Datum::Oid(oid) => Some(oid),
            _ => None,
        });
        if let Some(mut oids) = oids.collect::<Option<Vec<u32>>>() {
            oids.sort_unstable();
            oids.dedup();
            self.oids.get_or_init(|| oids);
        }
    }

    /// The only values of the column that can match; `None` if they are not known.
    pub fn oids(&self) -> Option<&[u32]> {
        self.oids.get().map(Vec::as_slice)
    }
}
