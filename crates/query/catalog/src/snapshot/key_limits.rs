//! What an index or a partition key of [`KeyFormat::Untyped`] cannot be used for (docs/internals/decisions/0071).

use functions::Expr;
use types::{Collation, KeyFidelity, KeyFormat, SqlType, operators};

use super::{Catalog, SearchPath};
use crate::descriptor::{ColumnId, IndexColumn, IndexDescriptor, PartitionScheme, StoredExpr, TableDescriptor};

/// The default is a key without limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyLimits {
    /// The key parts whose keys are not in the order of their values.
    parts: Vec<(ColumnId, KeyFidelity)>,
    /// The keys that an earlier release computed may not be those that the rows have now, so they must not be searched.
    pub is_unreliable: bool,
}

impl KeyLimits {
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty() && !self.is_unreliable
    }

    pub fn fidelity(&self, part: ColumnId) -> KeyFidelity {
        self.parts.iter().find(|(column, _)| *column == part).map_or(KeyFidelity::Order, |(_, fidelity)| *fidelity)
    }

    /// Whether equal values of all these parts have equal keys.
    pub fn keeps_equality(&self, key: &[IndexColumn]) -> bool {
        key.iter().all(|part| self.fidelity(part.column) >= KeyFidelity::Equality)
    }
}

impl Catalog {
    /// The limits of an index. They include those of the primary key, by which its equal entries are ordered.
    pub fn index_limits(&self, table: &TableDescriptor, index: &IndexDescriptor) -> KeyLimits {
        let mut limits = KeyLimits::default();
        if index.key_format == KeyFormat::Untyped {
            limits.parts = self.untyped_parts(table, &index.columns, &index.expressions);
            limits.parts.retain(|(column, _)| {
                let mut parts = index.columns.iter().filter(|part| part.column == *column);
                parts.any(|part| index.part_format(table.key_type(part, index.expression(part))) == KeyFormat::Untyped)
            });
            limits.is_unreliable = index.expressions.iter().chain(&index.predicate).any(|it| self.compares_parts(it))
                || table.primary().is_some_and(|primary| primary.columns.iter().any(|it| table.merges(index, it)));
        }
        if let Some(primary) = table.primary().filter(|it| it.key_format == KeyFormat::Untyped && it.id != index.id) {
            let suffix = self.untyped_parts(table, &primary.columns, &[]).into_iter();
            limits.parts.extend(suffix.filter(|(column, _)| index.columns.iter().all(|own| own.column != *column)));
        }
        limits
    }

    pub fn partition_limits(&self, table: &TableDescriptor, scheme: &PartitionScheme) -> KeyLimits {
        match scheme.key_format {
            KeyFormat::Typed => KeyLimits::default(),
            KeyFormat::Untyped => KeyLimits {
                parts: self.untyped_parts(table, &scheme.columns, &scheme.expressions),
                is_unreliable: scheme.expressions.iter().any(|it| self.compares_parts(it)),
            },
        }
    }

    fn untyped_parts(
        &self,
        table: &TableDescriptor,
        key: &[IndexColumn],
        expressions: &[StoredExpr],
    ) -> Vec<(ColumnId, KeyFidelity)> {
        let parts = key.iter().map(|part| {
            let expression = part.column.expression_position().and_then(|position| expressions.get(position));
            (part.column, self.untyped_fidelity(table.key_type(part, expression)))
        });
        parts.filter(|(_, fidelity)| *fidelity < KeyFidelity::Order).collect()
    }

    fn untyped_fidelity(&self, ty: SqlType) -> KeyFidelity {
        KeyFormat::Untyped.fidelity(ty, &self.definitions(&SearchPath::default()))
    }

    /// Whether the result of an expression may differ in a release that compared values as their untyped keys.
    fn compares_parts(&self, stored: &StoredExpr) -> bool {
        let mut differs = |node: &Expr| {
            let needed = match (node, node.builtin_function().map(operators::by_function)) {
                (_, Some(Some(operator))) if matches!(operator.name, "=" | "<>") => KeyFidelity::Equality,
                // The body of a routine may put such a string into a row.
                (Expr::Routine { args, .. }, _) if args.iter().any(|it| it.ty().as_part() != SqlType::UNKNOWN) => {
                    return true;
                }
                (Expr::Routine { .. } | Expr::Extreme { .. }, _) | (_, Some(_)) => KeyFidelity::Order,
                _ => return false,
            };
            // The constructor of a range compares its bounds, so the result counts too.
            let types = node.children().into_iter().chain([node]).map(Expr::ty);
            types.filter(|ty| may_compare(node, *ty)).any(|ty| self.untyped_fidelity(ty) < needed)
        };
        stored.tree().is_some_and(|tree| tree.any(&mut differs))
    }
}

/// Whether a node may compare an operand of this type, or values within it. `hstore -> text` does neither.
fn may_compare(node: &Expr, ty: SqlType) -> bool {
    let is_comparison = |function| {
        const SYMBOLS: [&str; 10] = ["=", "<>", "<", "<=", ">", ">=", "#<#", "#<=#", "#>#", "#>=#"];
        operators::by_function(function).is_some_and(|operator| SYMBOLS.contains(&operator.name))
            || functions::by_id(function).is_some_and(|entry| entry.name.ends_with("cmp"))
    };
    ty.element().is_some() || ty.has_parts() || node.builtin_function().is_none_or(is_comparison)
}

impl TableDescriptor {
    /// Whether an index has a part of the primary key under a collation that gives different rows the same key.
    pub fn merges(&self, index: &IndexDescriptor, primary_part: &IndexColumn) -> bool {
        let collation = |part: &IndexColumn| {
            part.collation.map_or_else(|| self.key_type(part, None).collation, Collation::from_oid)
        };
        let mut own = index.columns.iter().filter(|part| part.column == primary_part.column).map(collation);
        own.any(|own| !own.is_deterministic() && own != collation(primary_part))
    }
}
