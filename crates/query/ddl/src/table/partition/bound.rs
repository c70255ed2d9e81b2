//! `FOR VALUES …`: evaluates a partition's bound and checks it against those of its siblings.

use std::cmp::Ordering;

use catalog::{
    ColumnDescriptor, IndexColumn, Partition, PartitionBound, PartitionScheme, PartitionStrategy, RangeDatum,
    StoredExpr, TableDescriptor,
};
use planner::bind::declared_type_over;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, PartitionBoundKind, RangeBound};
use types::casts::CastContext;
use types::{Datum, KeyRule, SqlType};

use crate::Editor;
use crate::relation::index::method;

pub async fn bind(
    editor: &Editor<'_>,
    parent: &TableDescriptor,
    name: &str,
    written: &ast::PartitionBound,
) -> SqlResult<PartitionBound> {
    let scheme = parent.partition_scheme().expect("the caller has checked the parent");
    let key = Key::of(editor, parent, scheme)?;
    let bound = match (&written.kind, scheme.strategy) {
        (PartitionBoundKind::Default, PartitionStrategy::Hash) => {
            return Err(SqlError::new(
                sqlstate::INVALID_TABLE_DEFINITION,
                "a hash-partitioned table may not have a default partition",
            ));
        }
        (PartitionBoundKind::Default, _) => PartitionBound::Default,
        (PartitionBoundKind::List(values), PartitionStrategy::List) => {
            PartitionBound::List(key.list(editor, values).await?)
        }
        (PartitionBoundKind::Range { from, to }, PartitionStrategy::Range) => {
            let (from, to) = (key.range_end(editor, from, "FROM").await?, key.range_end(editor, to, "TO").await?);
            if key.compare_ends(&from, &to).is_ge() {
                let message = format!("empty range bound specified for partition \"{name}\"");
                return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
            }
            PartitionBound::Range { from, to }
        }
        (&PartitionBoundKind::Hash { modulus, remainder }, PartitionStrategy::Hash) => {
            hash(scheme, modulus, remainder)?
        }
        (_, strategy) => {
            let strategy = format!("{strategy:?}").to_lowercase();
            let message = format!("invalid bound specification for a {strategy} partition");
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
    };
    let Some(other) = scheme.partitions.iter().find(|other| key.overlap(&bound, &other.bound)) else {
        return Ok(bound);
    };
    let other = &editor.table(other.table).name;
    Err(match bound {
        PartitionBound::Default => SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            format!("partition \"{name}\" conflicts with existing default partition \"{other}\""),
        ),
        _ => SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            format!("partition \"{name}\" would overlap partition \"{other}\""),
        ),
    })
}

fn hash(scheme: &PartitionScheme, modulus: i32, remainder: i32) -> SqlResult<PartitionBound> {
    if modulus <= 0 {
        return Err(SqlError::new(
            sqlstate::INVALID_TABLE_DEFINITION,
            "modulus for hash partition must be an integer value greater than zero",
        ));
    }
    if !(0..modulus).contains(&remainder) {
        return Err(SqlError::new(
            sqlstate::INVALID_TABLE_DEFINITION,
            "remainder for hash partition must be less than modulus",
        ));
    }
    let (modulus, remainder) = (modulus.unsigned_abs(), remainder.unsigned_abs());
    let is_unrelated = |other: &Partition| matches!(other.bound, PartitionBound::Hash { modulus: other, .. } if other.max(modulus) % other.min(modulus) != 0);
    if scheme.partitions.iter().any(is_unrelated) {
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "every hash partition modulus must be a factor of the next larger modulus",
        ));
    }
    Ok(PartitionBound::Hash { modulus, remainder })
}

struct Key(Vec<KeyPart>);

struct KeyPart {
    name: String,
    ty: SqlType,
    /// The type before its domain was erased. A bound must satisfy that domain.
    declared: SqlType,
    rule: Option<KeyRule>,
}

impl Key {
    fn of(editor: &Editor<'_>, table: &TableDescriptor, scheme: &PartitionScheme) -> SqlResult<Key> {
        let name = |part: &IndexColumn| match scheme.expression(part) {
            Some(expression) => editor.lookup().deparser().expression(expression, table),
            None => table.column(part.column).map_or_else(String::new, |column| column.name.clone()),
        };
        let parts = scheme.columns.iter().map(|part| {
            let ty = method::key_type(table, &scheme.expressions, part);
            let declared = match scheme.expression(part) {
                Some(expression) => declared_type_over(&editor.catalog, table, &expression.over_row(table)?),
                None => table.column(part.column).map_or(ty, ColumnDescriptor::declared_type),
            };
            Ok(KeyPart {
                name: name(part),
                ty,
                declared,
                rule: scheme.key_format.rule(ty, &editor.lookup().definitions()),
            })
        });
        parts.collect::<SqlResult<_>>().map(Key)
    }

    async fn value(&self, editor: &Editor<'_>, position: usize, written: &ast::Expr) -> SqlResult<StoredExpr> {
        let KeyPart { name, ty, declared, .. } = &self.0[position];
        let value = editor.binder().bind_key_value(written, name, *declared, CastContext::Assignment)?;
        Ok(StoredExpr::constant(editor.binder().evaluate(value).await?, *ty))
    }

    async fn list(&self, editor: &Editor<'_>, written: &[ast::Expr]) -> SqlResult<Vec<StoredExpr>> {
        let mut values: Vec<StoredExpr> = Vec::new();
        for value in written {
            let value = self.value(editor, 0, value).await?;
            if values.iter().all(|known| self.compare(0, known, &value).is_ne()) {
                values.push(value);
            }
        }
        Ok(values)
    }

    async fn range_end(
        &self,
        editor: &Editor<'_>,
        written: &[RangeBound],
        keyword: &str,
    ) -> SqlResult<Vec<RangeDatum>> {
        if written.len() != self.0.len() {
            let message = format!("{keyword} must specify exactly one value per partitioning column");
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        let mut end: Vec<RangeDatum> = Vec::new();
        for (position, bound) in written.iter().enumerate() {
            let datum = match bound {
                RangeBound::MinValue(_) => RangeDatum::MinValue,
                RangeBound::MaxValue(_) => RangeDatum::MaxValue,
                RangeBound::Value(value) => RangeDatum::Value(self.value(editor, position, value).await?),
            };
            if matches!(&datum, RangeDatum::Value(value) if value.value().is_some_and(Datum::is_null)) {
                return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "cannot specify NULL in range bound"));
            }
            if let Some(last @ (RangeDatum::MinValue | RangeDatum::MaxValue)) =
                end.last().filter(|last| **last != datum)
            {
                let infinity = if *last == RangeDatum::MinValue { "MINVALUE" } else { "MAXVALUE" };
                let message = format!("every bound following {infinity} must also be {infinity}");
                return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
            }
            end.push(datum);
        }
        Ok(end)
    }

    /// NULL is equal to NULL, and greater than any other value.
    fn compare(&self, position: usize, a: &StoredExpr, b: &StoredExpr) -> Ordering {
        match [a, b].map(|constant| constant.value().filter(|value| !value.is_null())) {
            [Some(a), Some(b)] => match &self.0[position] {
                KeyPart { ty, rule: Some(rule), .. } => types::compare(&rule.for_order(a), &rule.for_order(b), *ty),
                KeyPart { ty, rule: None, .. } => types::compare(a, b, *ty),
            },
            [a, b] => a.is_none().cmp(&b.is_none()),
        }
    }

    fn compare_ends(&self, a: &[RangeDatum], b: &[RangeDatum]) -> Ordering {
        let rank = |datum: &RangeDatum| match datum {
            RangeDatum::MinValue => -1,
            RangeDatum::Value(_) => 0,
            RangeDatum::MaxValue => 1,
        };
        let mut orders = a.iter().zip(b).enumerate().map(|(position, pair)| match pair {
            (RangeDatum::Value(a), RangeDatum::Value(b)) => self.compare(position, a, b),
            (a, b) => rank(a).cmp(&rank(b)),
        });
        orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }

    fn overlap(&self, a: &PartitionBound, b: &PartitionBound) -> bool {
        use PartitionBound::{Hash, List, Range};
        match (a, b) {
            (List(a), List(b)) => a.iter().any(|a| b.iter().any(|b| self.compare(0, a, b).is_eq())),
            (Range { from, to }, Range { from: other_from, to: other_to }) => {
                self.compare_ends(from, other_to).is_lt() && self.compare_ends(other_from, to).is_lt()
            }
            (Hash { modulus, remainder }, Hash { modulus: other_modulus, remainder: other_remainder }) => {
                let smaller = modulus.min(other_modulus);
                remainder % smaller == other_remainder % smaller
            }
            _ => *a == PartitionBound::Default && *b == PartitionBound::Default,
        }
    }
}
