//! The stored form of statistics: one row for each table storage, in the system range.
//!
//! The value is a format byte followed by one record in the encoding of [`types::stored`]. A reader ignores fields that a
//! later release appends to a record.

use catalog::ColumnId;
use keyspace::encoding::{put_uint, take_uint};
use keyspace::{IndexId, Key, Span, TableId, Timestamp, index_span};
use types::{Collation, Datum, Oid, SqlType, stored};

use super::{ColumnStatistics, TableStatistics};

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
        ]);
        let mut out = vec![FORMAT];
        stored::put(&mut out, &fields);
        out
    }

    /// `None` for bytes of another format.
    pub fn decode(bytes: &[u8]) -> Option<TableStatistics> {
        let whole = stored::take(&mut bytes.strip_prefix(&[FORMAT])?).ok()?;
        let [Datum::Oid(table), rows, bytes, read_at, manual, automatic, columns, ..] = fields(&whole)? else {
            return None;
        };
        Some(TableStatistics {
            table: Oid(*table),
            rows: float(rows)?,
            bytes: float(bytes)?,
            read_at: Timestamp(integer(read_at)?.cast_unsigned()),
            analyzed_at: integer(manual),
            auto_analyzed_at: integer(automatic),
            columns: fields(columns)?.iter().map(ColumnStatistics::from_record).collect::<Option<_>>()?,
        })
    }
}

impl ColumnStatistics {
    fn to_record(&self) -> Datum {
        record([
            Datum::Oid(self.column.0),
            Datum::Oid(self.ty.oid.0),
            Datum::Oid(self.ty.collation.oid().0),
            Datum::Float8(self.null_fraction),
            Datum::Float8(self.width),
            Datum::Float8(self.distinct),
            record(self.common.iter().map(|(value, _)| value.clone())),
            record(self.common.iter().map(|(_, fraction)| Datum::Float8(*fraction))),
            record(self.histogram.iter().cloned()),
            self.correlation.map_or(Datum::Null, Datum::Float8),
        ])
    }

    fn from_record(record: &Datum) -> Option<ColumnStatistics> {
        let ([Datum::Oid(column), Datum::Oid(ty), Datum::Oid(collation)], rest) =
            fields(record)?.split_first_chunk()?
        else {
            return None;
        };
        let [nulls, width, distinct, values, fractions, histogram, correlation, ..] = rest else { return None };
        let common = fields(values)?.iter().zip(fields(fractions)?);
        Some(ColumnStatistics {
            column: ColumnId(*column),
            ty: SqlType::from(Oid(*ty)).with_collation(Collation::from_oid(Oid(*collation))),
            null_fraction: float(nulls)?,
            width: float(width)?,
            distinct: float(distinct)?,
            common: common.map(|(value, fraction)| Some((value.clone(), float(fraction)?))).collect::<Option<_>>()?,
            histogram: fields(histogram)?.to_vec(),
            correlation: float(correlation),
        })
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::statistics::summarise;

    #[test]
    fn statistics_round_trip_and_truncated_bytes_are_rejected() {
        let values: Vec<Datum> = (0..50).map(|number| Datum::text(format!("{}", number.max(30)))).collect();
        let statistics = TableStatistics {
            table: Oid(16_400),
            rows: 50.0,
            bytes: 900.0,
            read_at: Timestamp(7),
            analyzed_at: None,
            auto_analyzed_at: Some(-1),
            columns: vec![summarise(ColumnId(2), SqlType::TEXT.with_collation(Collation::C), &values, 50.0, 10)],
        };
        let bytes = statistics.encode();
        assert_eq!(format!("{:?}", TableStatistics::decode(&bytes)), format!("{:?}", Some(statistics)));
        assert!((0..bytes.len()).all(|length| TableStatistics::decode(&bytes[..length]).is_none()));
        assert_eq!(parse_key(&key_of(TableId(1000))), Some(TableId(1000)));
        assert!(keyspace::system_span().contains(&key_of(TableId(1000))));
    }
}
