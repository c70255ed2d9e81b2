//! The stored form of statistics: one row for each table storage, in the system range.
//!
//! The value is a format byte followed by one record in the encoding of [`types::stored`]. A reader ignores fields that a
//! later release appends to a record, and the statistics of expressions have ids that match no column.

use catalog::{ColumnId, StatisticsDescriptor, StatisticsKind, StoredExpr};
use functions::Expr;
use functions::inverted::OperatorClass;
use keyspace::encoding::{put_uint, take_uint};
use keyspace::{IndexId, Key, Span, TableId, Timestamp, index_span};
use types::{Collation, Datum, Oid, SqlType, stored};

use super::{ColumnStatistics, Combination, Dependency, GroupStatistics, Members, TableStatistics, TermStatistics};

/// One of the catalog's tables (`catalog_store::rows`).
const STATISTICS: TableId = TableId(20);
const FORMAT: u8 = 1;

/// The keys of all statistics.
pub fn span() -> Span {
    index_span(STATISTICS, IndexId::PRIMARY)
}

pub fn key_of(storage: TableId) -> Key {
    let mut key = span().start.to_vec();
    put_uint(&mut key, storage.0);
    key.into()
}

/// The inverse of [`key_of`].
pub fn parse_key(key: &[u8]) -> Option<TableId> {
    take_uint(&mut key.strip_prefix(&span().start[..])?).map(TableId)
}

impl TableStatistics {
    pub fn encode(&self) -> Vec<u8> {
        let time = |at: Option<i64>| at.map_or(Datum::Null, Datum::Int8);
        let fields = record([
            Datum::Oid(self.table.0),
            Datum::Float8(self.rows),
            Datum::Float8(self.bytes),
            Datum::Int8(self.read_at.0.cast_signed()),
            time(self.analyzed_at),
            time(self.auto_analyzed_at),
            record(self.columns.iter().map(ColumnStatistics::to_record)),
            record(self.groups.iter().map(GroupStatistics::to_record)),
        ]);
        let mut out = vec![FORMAT];
        stored::put(&mut out, &fields);
        out
    }

    /// `None` for bytes of another format.
    pub fn decode(bytes: &[u8]) -> Option<TableStatistics> {
        let whole = stored::take(&mut bytes.strip_prefix(&[FORMAT])?).ok()?;
        let [Datum::Oid(table), rows, bytes, read_at, manual, automatic, columns, later @ ..] = fields(&whole)? else {
            return None;
        };
        Some(TableStatistics {
            table: Oid(*table),
            rows: float(rows)?,
            bytes: float(bytes)?,
            read_at: Timestamp(integer(read_at)?.cast_unsigned()),
            analyzed_at: integer(manual),
            auto_analyzed_at: integer(automatic),
            columns: list(columns, ColumnStatistics::from_record)?,
            groups: later.first().and_then(|groups| list(groups, GroupStatistics::from_record)).unwrap_or_default(),
        })
    }
}

impl ColumnStatistics {
    fn to_record(&self) -> Datum {
        record([
            Datum::Oid(self.column.0),
            Datum::Oid(self.ty.oid.stored()),
            Datum::Oid(self.ty.collation.id().0),
            Datum::Float8(self.null_fraction),
            Datum::Float8(self.width),
            Datum::Float8(self.distinct),
            record(self.common.iter().map(|(value, _)| value.clone())),
            record(self.common.iter().map(|(_, fraction)| Datum::Float8(*fraction))),
            record(self.histogram.iter().cloned()),
            self.correlation.map_or(Datum::Null, Datum::Float8),
            record(self.examples.iter().cloned()),
            self.terms.as_ref().map_or(Datum::Null, TermStatistics::to_record),
            self.expression
                .as_ref()
                .and_then(|it| it.to_expr().ok())
                .map_or(Datum::Null, |it| Datum::Bytea(it.encode().into())),
        ])
    }

    fn from_record(record: &Datum) -> Option<ColumnStatistics> {
        let ([Datum::Oid(column), Datum::Oid(ty), Datum::Oid(collation)], rest) =
            fields(record)?.split_first_chunk()?
        else {
            return None;
        };
        let [nulls, width, distinct, values, fractions, histogram, correlation, later @ ..] = rest else { return None };
        let common = fields(values)?.iter().zip(fields(fractions)?);
        let ty = SqlType::from(Oid::from_stored(*ty)).with_collation(Collation::from_oid(Oid(*collation)));
        Some(ColumnStatistics {
            column: ColumnId(*column),
            ty,
            null_fraction: float(nulls)?,
            width: float(width)?,
            distinct: float(distinct)?,
            common: common.map(|(value, fraction)| Some((value.clone(), float(fraction)?))).collect::<Option<_>>()?,
            histogram: fields(histogram)?.to_vec(),
            correlation: float(correlation),
            examples: fields(later.first().unwrap_or(histogram))?.to_vec(),
            terms: later.get(1).and_then(|terms| TermStatistics::from_record(terms, ty)),
            expression: later.get(2).and_then(|it| Expr::decode(bytea(it)?).ok()).map(StoredExpr::new),
            floor: 0.0,
            common_keys: Default::default(),
        })
    }
}

impl TermStatistics {
    fn to_record(&self) -> Datum {
        record([
            Datum::Float8(self.rare),
            record(self.common.iter().map(|(term, _)| Datum::Bytea(term[..].into()))),
            record(self.common.iter().map(|(_, fraction)| Datum::Float8(*fraction))),
        ])
    }

    /// The class is not stored, because it follows from the type.
    fn from_record(record: &Datum, ty: SqlType) -> Option<TermStatistics> {
        let [rare, terms, fractions, ..] = fields(record)? else { return None };
        let terms = list(terms, |term| Some(bytea(term)?.to_vec()))?;
        Some(TermStatistics {
            class: TermStatistics::class_of(ty).unwrap_or(OperatorClass::Trigram),
            common: terms.into_iter().zip(list(fractions, float)?).collect(),
            rare: float(rare)?,
        })
    }
}

impl GroupStatistics {
    fn to_record(&self) -> Datum {
        let set = |members: Members| Datum::Int8(members.0.into());
        let dependency = |it: &Dependency| record([set(it.from), Datum::Int8(it.to as i64), Datum::Float8(it.degree)]);
        let combination = |it: &Combination| {
            record([record(it.values.iter().cloned()), Datum::Float8(it.fraction), Datum::Float8(it.independent)])
        };
        record([
            record(
                self.members
                    .iter()
                    .map(|(id, ty)| record([id.0, ty.oid.stored(), ty.collation.id().0].map(Datum::Oid))),
            ),
            Datum::Bytea(self.kinds.iter().map(|kind| kind.letter() as u8).collect()),
            record(self.distinct.iter().map(|(members, count)| record([set(*members), Datum::Float8(*count)]))),
            record(self.dependencies.iter().map(dependency)),
            record(self.common.iter().map(combination)),
        ])
    }

    fn from_record(record: &Datum) -> Option<GroupStatistics> {
        let [members, kinds, distinct, dependencies, common, ..] = fields(record)? else { return None };
        let width = Some(fields(members)?.len()).filter(|width| *width <= StatisticsDescriptor::KEYS_MAX)?;
        let below = |value: &Datum, end: usize| usize::try_from(integer(value)?).ok().filter(|it| *it < end);
        let (set, kinds) = (|value: &Datum| Some(Members(below(value, 1 << width)? as u8)), bytea(kinds)?);
        Some(GroupStatistics {
            members: list(members, |it| {
                let [Datum::Oid(id), Datum::Oid(ty), Datum::Oid(collation), ..] = fields(it)? else { return None };
                Some((
                    ColumnId(*id),
                    SqlType::from(Oid::from_stored(*ty)).with_collation(Collation::from_oid(Oid(*collation))),
                ))
            })?,
            kinds: StatisticsKind::ALL.into_iter().filter(|kind| kinds.contains(&(kind.letter() as u8))).collect(),
            distinct: list(distinct, |it| set(fields(it)?.first()?).zip(float(fields(it)?.get(1)?)))?,
            dependencies: list(dependencies, |it| {
                let [from, to, degree, ..] = fields(it)? else { return None };
                Some(Dependency { from: set(from)?, to: below(to, width)?, degree: float(degree)? })
            })?,
            common: list(common, |it| {
                let [values, fraction, independent, ..] = fields(it)? else { return None };
                let values = fields(values).filter(|values| values.len() == width)?.to_vec();
                Some(Combination { values, fraction: float(fraction)?, independent: float(independent)? })
            })?,
        })
    }
}

fn list<T>(record: &Datum, item: impl Fn(&Datum) -> Option<T>) -> Option<Vec<T>> {
    fields(record)?.iter().map(item).collect()
}

fn bytea(value: &Datum) -> Option<&[u8]> {
    if let Datum::Bytea(bytes) = value { Some(bytes) } else { None }
}

fn record(fields: impl IntoIterator<Item = Datum>) -> Datum {
    Datum::tuple(fields)
}

fn fields(record: &Datum) -> Option<&[Datum]> {
    if let Datum::Record(fields) = record { Some(fields) } else { None }
}

fn float(value: &Datum) -> Option<f64> {
    if let Datum::Float8(value) = value { Some(*value) } else { None }
}

fn integer(value: &Datum) -> Option<i64> {
    if let Datum::Int8(value) = value { Some(*value) } else { None }
}
