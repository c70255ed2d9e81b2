//! Finds the definitions that a node of cluster version 7 could decode but not evaluate.
//!
//! Built-in functions and extensions are compared with fixed lists of that version, so a new one is covered without
//! further code. A routine's body in a string is bound only when it is called, and is not examined.

use std::ops::RangeInclusive;
use std::sync::LazyLock;

use functions::Expr;
use types::{Collation, FunctionId, Oid, SqlType, procs};

use crate::descriptor::{
    Descriptor, PartitionBound, RangeDatum, Referent, RelationKind, StoredExpr, StoredQuery, TableDescriptor,
    TypeDefinition,
};

/// The OIDs of the built-in functions of version 7, in order, without those that were only listed then and work now.
static FUNCTIONS: LazyLock<Vec<RangeInclusive<u32>>> = LazyLock::new(|| {
    let number = |text: &str| text.parse::<u32>().expect("the file has only OIDs");
    let ranges = include_str!("../data/version_7_functions.txt").split_whitespace();
    ranges.map(|it| it.split_once('-').unwrap_or((it, it))).map(|(first, last)| number(first)..=number(last)).collect()
});

const EXTENSIONS: [&str; 11] = [
    "btree_gin",
    "btree_gist",
    "citext",
    "hstore",
    "pg_stat_statements",
    "pg_trgm",
    "pgcrypto",
    "plpgsql",
    "unaccent",
    "uuid-ossp",
    "vector",
];

/// The predefined roles of PostgreSQL 16 to 18.
const NEWER_ROLES: [u32; 4] = [4550, 6304, 6337, 6392];

impl Descriptor {
    /// True if it uses a built-in object, a constant or syntax that cluster version 8 added.
    pub fn uses_version_8(&self) -> bool {
        let mut has_newer_oid = false;
        self.remapped(&mut |oid: Oid| {
            has_newer_oid |= is_newer_object(oid);
            oid
        });
        has_newer_oid || has_newer_part(self)
    }
}

fn is_newer_object(oid: Oid) -> bool {
    let is_listed = || {
        let at = FUNCTIONS.partition_point(|range| *range.end() < oid.0);
        FUNCTIONS.get(at).is_some_and(|range| range.contains(&oid.0))
    };
    procs::by_id(FunctionId(oid.0)).is_some() && !is_listed()
        || SqlType::from(oid).needs_version_8()
        || Collation::from_oid(oid).is_addition()
        || NEWER_ROLES.contains(&oid.0)
}

fn has_newer_part(descriptor: &Descriptor) -> bool {
    match descriptor {
        Descriptor::Relation(table) => is_newer_relation(table),
        Descriptor::Extension(extension) => !EXTENSIONS.contains(&extension.name.as_str()),
        Descriptor::Routine(routine) => {
            routine.parameters.iter().flat_map(|parameter| &parameter.default).any(is_newer_expr)
                || routine.standard_body.iter().flat_map(|body| &body.statements).any(|query| is_newer_query(query))
        }
        Descriptor::Type(ty) => match &ty.kind {
            TypeDefinition::Domain(domain) => {
                domain.default.iter().chain(domain.checks.iter().map(|check| &check.condition)).any(is_newer_expr)
            }
            _ => false,
        },
        Descriptor::Publication(publication) => {
            publication.tables.iter().flat_map(|table| &table.filter).any(is_newer_expr)
        }
        // The other kinds of version 7 have no expressions.
        _ => false,
    }
}

fn is_newer_relation(table: &TableDescriptor) -> bool {
    let of_kind = match &table.kind {
        RelationKind::View { query } | RelationKind::MaterializedView { query, .. } => is_newer_query(query),
        RelationKind::Partitioned(scheme) => {
            scheme.expressions.iter().any(is_newer_expr) || scheme.partitions.iter().any(|it| is_newer_bound(&it.bound))
        }
        _ => false,
    };
    let of_columns = table.columns.iter().flat_map(|column| column.default.iter().chain(&column.generated));
    let of_indexes = table.indexes.iter().flat_map(|index| index.expressions.iter().chain(&index.predicate));
    let of_checks = table.checks.iter().map(|check| &check.condition);
    let of_triggers = table.triggers.iter().flat_map(|trigger| &trigger.condition);
    let mut of_policies = table.policies.iter().flat_map(|policy| policy.using.iter().chain(&policy.with_check));
    of_kind
        || of_columns.chain(of_indexes).chain(of_checks).chain(of_triggers).any(is_newer_expr)
        || of_policies.any(|query| is_newer_query(query))
}

fn is_newer_bound(bound: &PartitionBound) -> bool {
    match bound {
        PartitionBound::List(values) => values.iter().any(is_newer_expr),
        PartitionBound::Range { from, to } => {
            from.iter().chain(to).any(|end| matches!(end, RangeDatum::Value(value) if is_newer_expr(value)))
        }
        PartitionBound::Default | PartitionBound::Hash { .. } => false,
    }
}

fn is_newer_query(query: &StoredQuery) -> bool {
    query.references.iter().any(|it| matches!(&it.target, Referent::Literal(value) if is_newer_expr(value)))
        || query.is_bound && syntax::uses_additions(&query.text, &|at| query.referent(at).is_some())
}

fn is_newer_expr(expr: &StoredExpr) -> bool {
    expr.tree().is_some_and(|tree| {
        tree.omits_arguments()
            || tree
                .any(&mut |node| node.is_addition() || matches!(node, Expr::Const { value, .. } if value.is_addition()))
    })
}
