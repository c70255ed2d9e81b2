//! Keeps values that were mistaken for names out of the statistics and the log, as in `WHERE mail = "ann@example.com"`.

use std::collections::BTreeSet;

use catalog::{Catalog, NameMatch};
use monitor::truncated;
use sqlstate::{ErrorKind, SqlError};
use types::Oid;

/// Nothing keeps more of a statement.
const EXAMINED_BYTES_MAX: usize = 64 << 10;

/// True if only a statement whose names have all been resolved fails in this way.
pub fn follows_binding(error: &SqlError) -> bool {
    use ErrorKind::{Cardinality, CheckOption, Constraint, Raised, Rollback};
    matches!(error.kind(), Cardinality | CheckOption | Constraint | Raised | Rollback)
}

/// The text with a constant in place of each name that is not that of an object of the database, or of a column of a relation
/// that it names.
pub fn hidden(catalog: &Catalog, database: Oid, text: &str) -> String {
    let text = truncated(text, EXAMINED_BYTES_MAX);
    let mut known = BTreeSet::new();
    for name in syntax::names(text) {
        let exact = NameMatch::Exact(&name);
        let (relations, built_in) =
            (catalog.relations_by_name(database, exact), catalog.name_in(catalog::builtin::PG_CATALOG, &name));
        let built_in = built_in.and_then(|found| catalog.table(found.oid()));
        for relation in relations.into_iter().chain(built_in) {
            known.extend(relation.visible_columns().map(|column| column.name.clone()).chain([name.clone()]));
        }
        if catalog.schema(database, &name).is_some()
            || catalog.role(&name).is_some()
            || !catalog.routines_by_name(database, exact).is_empty()
            || !catalog.user_types_by_name(database, exact).is_empty()
            || !types::procs::by_name(&name).is_empty()
            || types::by_name(&name).is_some()
        {
            known.insert(name);
        }
    }
    syntax::without_unknown_names(text, |name| known.contains(name))
}
