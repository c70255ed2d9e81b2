//! `pg_restore_relation_stats` and `pg_restore_attribute_stats`, which a dump of PostgreSQL 18 calls, and the two functions
//! that clear statistics.
//!
//! Only tables with rows have statistics. Those of a partitioned table, a hierarchy or an index are derived from them, so
//! there is nothing to store for these. Like ANALYZE, an import is published when its transaction commits.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{ColumnDescriptor, Named, Securable, Table};
use executor::Context;
use executor::statistics::Baseline;
use planner::statistics::{ColumnStatistics, RowChanges, TableStatistics};
use sqlstate::{Notice, SqlError, SqlResult};
use table_statistics::NewStatistics;
use types::{Datum, SqlType};

use crate::table::{Argument, Call, Entry, Waiting, void};
use crate::{Functions, waiting};

pub(crate) const WAITING: &[Entry<Waiting<Functions>>] = &[
    waiting!("pg_restore_relation_stats", |call| import(call, Change::RestoreRelation, OF_RELATION).await),
    waiting!("pg_restore_attribute_stats", |call| import(call, Change::RestoreAttribute, OF_ATTRIBUTE).await),
    waiting!("pg_clear_relation_stats", |call| import(call, Change::ClearRelation, OF_RELATION).await),
    waiting!("pg_clear_attribute_stats", |call| import(call, Change::ClearAttribute, OF_ATTRIBUTE).await),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    RestoreRelation,
    RestoreAttribute,
    ClearRelation,
    ClearAttribute,
}

const PAGE_BYTES: f64 = 8192.0;
/// Sizes that are computed from the rows must fit into an integer.
const ROWS_MAX: f64 = 1e13;
/// A longer list is skipped, because each node keeps the statistics in memory.
const LIST_BYTES_MAX: usize = 256 << 10;

/// The names of arguments with their types. Those of the clearing functions come first, in order.
type Parameters = &'static [(&'static str, SqlType)];

const OF_RELATION: Parameters = &[
    ("schemaname", SqlType::TEXT),
    ("relname", SqlType::TEXT),
    ("version", SqlType::INT4),
    ("relpages", SqlType::INT4),
    ("reltuples", SqlType::FLOAT4),
    ("relallvisible", SqlType::INT4),
    ("relallfrozen", SqlType::INT4),
];

const OF_ATTRIBUTE: Parameters = &[
    ("schemaname", SqlType::TEXT),
    ("relname", SqlType::TEXT),
    ("attname", SqlType::TEXT),
    ("inherited", SqlType::BOOL),
    ("attnum", SqlType::INT2),
    ("version", SqlType::INT4),
    ("null_frac", SqlType::FLOAT4),
    ("avg_width", SqlType::INT4),
    ("n_distinct", SqlType::FLOAT4),
    ("most_common_vals", SqlType::TEXT),
    ("most_common_freqs", SqlType::FLOAT4_ARRAY),
    ("histogram_bounds", SqlType::TEXT),
    ("correlation", SqlType::FLOAT4),
    // The planner describes elements and ranges in other ways, which the next ANALYZE provides.
    ("most_common_elems", SqlType::TEXT),
    ("most_common_elem_freqs", SqlType::FLOAT4_ARRAY),
    ("elem_count_histogram", SqlType::FLOAT4_ARRAY),
    ("range_length_histogram", SqlType::TEXT),
    ("range_empty_frac", SqlType::FLOAT4),
    ("range_bounds_histogram", SqlType::TEXT),
];

async fn import(call: Call<'_, Functions>, change: Change, parameters: Parameters) -> SqlResult<Datum> {
    let Call { session, ctx, args, .. } = call;
    session.state.require_client()?;
    let mut import = Import { session, ctx, values: BTreeMap::new(), is_complete: true };
    let clears = matches!(change, Change::ClearRelation | Change::ClearAttribute);
    if clears {
        import.values = parameters.iter().map(|(name, _)| *name).zip(args).filter(|(_, it)| !it.is_null()).collect();
    } else {
        import.read_pairs(args, parameters)?;
    }
    import.run(change).await?;
    Ok(if clears { void(()) } else { Datum::Bool(import.is_complete) })
}

struct Import<'a> {
    session: &'a Functions,
    ctx: &'a Context,
    /// The arguments that are valid and not NULL.
    values: BTreeMap<&'static str, &'a Datum>,
    /// No argument was skipped with a warning.
    is_complete: bool,
}

impl<'a> Import<'a> {
    fn read_pairs(&mut self, args: &'a [Datum], parameters: Parameters) -> SqlResult<()> {
        for pair in args.chunks(2) {
            let [Datum::Text(name), value] = pair else {
                return Err(SqlError::invalid_parameter("variadic arguments must be name/value pairs"));
            };
            match parameters.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)) {
                _ if value.is_null() => {}
                None => self.skip(format!("unrecognized argument name: \"{name}\"")),
                Some((_, ty)) if value.natural_type().oid != ty.oid => {
                    self.skip(format!("argument \"{name}\" has type {}, expected type {ty}", value.natural_type()));
                }
                Some(&(name, _)) => {
                    self.values.insert(name, value);
                }
            }
        }
        Ok(())
    }

    async fn run(&mut self, change: Change) -> SqlResult<()> {
        let Some(table) = self.table()? else { return Ok(()) };
        let (server, txn) = (&self.session.server, self.ctx.txn());
        let own = self.session.own_statistics.clone();
        let own = own.ok_or_else(|| SqlError::not_supported("importing statistics outside a query"))?;
        let earlier = server.statistics.visible(&own, table).await?;
        let (rows, bytes, analyzed_at, auto_analyzed_at, columns, groups) = Default::default();
        let read_at = txn.timestamp().at;
        let empty =
            TableStatistics { table: table.oid, rows, bytes, read_at, analyzed_at, auto_analyzed_at, columns, groups };
        let mut statistics = TableStatistics { read_at, ..earlier.as_deref().cloned().unwrap_or(empty) };
        match change {
            // The planner does not use the statistics of a table without rows.
            Change::ClearRelation => (statistics.rows, statistics.bytes) = (0.0, 0.0),
            Change::RestoreRelation => {
                match self.number("reltuples", -1.0, f64::MAX) {
                    // PostgreSQL has never analyzed the table.
                    Some(rows) if rows < 0.0 => return Ok(()),
                    rows => statistics.rows = rows.unwrap_or(statistics.rows).min(ROWS_MAX),
                }
                let pages = self.number("relpages", -1.0, f64::MAX);
                statistics.bytes = pages.map_or(statistics.bytes, |pages| pages.max(0.0) * PAGE_BYTES);
            }
            Change::RestoreAttribute | Change::ClearAttribute => {
                let column = self.column(table)?;
                if self.required::<bool>("inherited")? {
                    return Ok(());
                }
                let known = statistics.column(column).cloned();
                statistics.retain(|other| other.column != column.id);
                if change == Change::RestoreAttribute {
                    let mut known = known.unwrap_or_else(|| ColumnStatistics::unknown(column.id, column.ty));
                    self.fill(&mut known, statistics.rows);
                    statistics.columns.push(known);
                }
            }
        }
        if let Some(entry) = server.statistics.cache.entry_of(table) {
            // The rows that a restore has loaded still call for an automatic ANALYZE, which adds what a dump lacks.
            let changed = entry.changes_since(own.find(table).as_deref()).cast_signed();
            let baseline = Baseline::new(Arc::new(statistics), entry.total() - RowChanges { changed, added: 0 });
            own.insert(&server.statistics.cache, NewStatistics { table: table.clone(), baseline });
        }
        Ok(())
    }

    /// `None` for an index.
    fn table(&self) -> SqlResult<Option<&'a Table>> {
        let (catalog, principal) = (&self.session.catalog, self.session.principal());
        let (schema, name) = (self.required::<&str>("schemaname")?, self.required::<&str>("relname")?);
        let missing =
            || SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{schema}.{name}\" does not exist"));
        catalog.check_schema_usage(self.session.path(), Some(schema))?;
        let named = catalog.resolve_name(self.session.path(), Some(schema), name).ok_or_else(missing)?;
        let (Named::Relation(oid) | Named::Index { table: oid, .. }) = named;
        let table = catalog.table(oid).ok_or_else(missing)?;
        if !table.is_table() && !table.stores_rows() {
            return Err(SqlError::new(
                sqlstate::WRONG_OBJECT_TYPE,
                format!("cannot modify statistics for relation \"{name}\""),
            ));
        }
        if !catalog.database_by_oid(table.database).is_some_and(|database| principal.has_privileges_of(database.owner))
            && !principal.may_maintain(table)
        {
            return Err(principal.denied(&Securable::Relation(oid)));
        }
        Ok((named.oid() == oid).then_some(table))
    }

    fn column(&self, table: &'a Table) -> SqlResult<&'a ColumnDescriptor> {
        let (column, shown) = match (self.optional::<&str>("attname")?, self.optional::<i64>("attnum")?) {
            (Some(name), None) => (table.column_named(name), format!("\"{name}\"")),
            (None, Some(number)) => {
                (table.visible_columns().find(|it| i64::from(it.attnum) == number), number.to_string())
            }
            (None, None) => return Err(SqlError::invalid_parameter("must specify either \"attname\" or \"attnum\"")),
            (Some(_), Some(_)) => {
                return Err(SqlError::invalid_parameter("cannot specify both \"attname\" and \"attnum\""));
            }
        };
        let message = format!("column {shown} of relation \"{}\" does not exist", table.name);
        column.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_COLUMN, message))
    }

    fn fill(&mut self, known: &mut ColumnStatistics, rows: f64) {
        known.null_fraction = self.number("null_frac", 0.0, 1.0).unwrap_or(known.null_fraction);
        known.width = self.number("avg_width", 0.0, f64::MAX).unwrap_or(known.width);
        known.correlation = self.number("correlation", -1.0, 1.0).or(known.correlation);
        if let Some(distinct) = self.number("n_distinct", -1.0, f64::MAX) {
            known.distinct = if distinct < 0.0 { -distinct * rows } else { distinct }.round();
        }
        let ty = known.ty;
        if let Some(mut bounds) = self.list("histogram_bounds", ty).filter(|bounds| bounds.len() > 1) {
            // The source may have had another collation.
            bounds.sort_by(|a, b| types::compare(a, b, ty));
            known.histogram = bounds;
        }
        let fraction = |value: &Datum| match value {
            Datum::Float4(fraction) if (0.0..=1.0).contains(fraction) => Some(f64::from(*fraction)),
            _ => None,
        };
        let fractions: Option<Vec<f64>> = match self.values.get("most_common_freqs") {
            Some(Datum::Array(array)) => array.elements.iter().map(fraction).collect(),
            _ => None,
        };
        match (self.list("most_common_vals", ty), fractions) {
            (Some(values), Some(fractions)) if values.len() == fractions.len() => {
                known.set_common(values.into_iter().zip(fractions).collect());
            }
            (Some(_), _) => self.skip("argument \"most_common_freqs\" must have a fraction for each value".to_owned()),
            (None, _) => {}
        }
    }

    /// The values in an argument that is the text of an array. The planner keeps none of a type without an order.
    fn list(&mut self, name: &str, ty: SqlType) -> Option<Vec<Datum>> {
        let Datum::Text(written) = *self.values.get(name).filter(|_| ty.capabilities().key.is_some())? else {
            return None;
        };
        let eval = self.ctx.eval();
        if written.len() > LIST_BYTES_MAX {
            self.skip(format!("argument \"{name}\" is longer than {LIST_BYTES_MAX} bytes"));
            return None;
        }
        let parsed = Datum::parse(written, SqlType::TEXT.array()?, &eval).and_then(|texts| match &texts {
            Datum::Array(array) if !array.elements.iter().any(Datum::is_null) => {
                array.texts().map(|value| Datum::parse(value, ty, &eval)).collect()
            }
            _ => Err(SqlError::invalid_parameter(format!("\"{name}\" array must not contain null values"))),
        });
        parsed.map_err(|error| self.skip(error.0.message)).ok()
    }

    fn number(&mut self, name: &str, min: f64, max: f64) -> Option<f64> {
        let value = match self.values.get(name)? {
            Datum::Float4(value) => f64::from(*value),
            Datum::Int4(value) => f64::from(*value),
            other => unreachable!("the type of {name} was checked, but it is {other:?}"),
        };
        if !(min..=max).contains(&value) {
            self.skip(format!("argument \"{name}\" is out of range"));
            return None;
        }
        Some(value)
    }

    fn optional<T: Argument<'a>>(&self, name: &str) -> SqlResult<Option<T>> {
        self.values.get(name).copied().map(T::read).transpose()
    }

    fn required<T: Argument<'a>>(&self, name: &str) -> SqlResult<T> {
        self.optional(name)?.ok_or_else(|| SqlError::invalid_parameter(format!("argument \"{name}\" must not be null")))
    }

    fn skip(&mut self, message: String) {
        self.is_complete = false;
        self.session.state.notice(Notice::warning(sqlstate::INVALID_PARAMETER_VALUE, message));
    }
}
