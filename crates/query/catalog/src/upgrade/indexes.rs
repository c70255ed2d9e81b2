//! Finds the indexes that cluster version 7 has filled with the results of a function that returns others now.

use functions::Expr;
use functions::resolve::is_polymorphic;
use types::{Datum, KeyFormat, Oid, SqlType, procs};

use crate::deparse::Deparser;
use crate::descriptor::{IndexDescriptor, ObjectId, TableDescriptor};
use crate::snapshot::{Catalog, SearchPath};

/// The text search configurations that stem some words differently now.
const CHANGED_CONFIGURATIONS: [&str; 6] = ["arabic", "greek", "irish", "nepali", "tamil", "turkish"];

/// The indexes of `table` whose entries may not match its rows. A rebuilt index has typed keys, and so is not among them.
pub(super) fn stale_indexes(catalog: &Catalog, table: &TableDescriptor) -> Vec<ObjectId> {
    let is_stale = |index: &&IndexDescriptor| {
        index.expressions.iter().chain(&index.predicate).any(|expr| {
            let reads_domain =
                expr.columns().into_iter().any(|id| table.column(id).is_some_and(|it| it.domain.is_some()));
            expr.tree()
                .is_some_and(|tree| tree.any(&mut |node| has_changed(catalog, table.database, node, reads_domain)))
        })
    };
    let old = table.indexes.iter().filter(|index| table.stores_rows() && index.key_format == KeyFormat::Untyped);
    old.filter(is_stale).map(|index| ObjectId::Index { table: table.oid, index: index.oid }).collect()
}

fn has_changed(catalog: &Catalog, database: Oid, node: &Expr, reads_domain: bool) -> bool {
    match node {
        // A polymorphic function saw only the base type of a domain.
        Expr::Routine { routine, .. } => {
            reads_domain && catalog.routine(routine.oid).is_some_and(|it| it.inputs().any(|it| is_polymorphic(it.ty)))
        }
        Expr::Const { value: Datum::Oid(oid), ty: SqlType::REGCONFIG } => {
            let name =
                Deparser::new(catalog, &SearchPath::empty(database)).registered_name(SqlType::REGCONFIG, Oid(*oid));
            name.is_some_and(|name| CHANGED_CONFIGURATIONS.contains(&name.as_str()))
        }
        _ => node.builtin_function().and_then(procs::by_id).is_some_and(|function| {
            matches!(
                (function.name, function.extension),
                ("abbrev" | "show_trgm", _) | ("replace" | "split_part", Some("citext"))
            )
        }),
    }
}
