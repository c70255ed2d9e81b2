//! Tests of the summary of a sample, and of the stored form of statistics.

use catalog::{ColumnId, StatisticsKind, StoredExpr};
use functions::inverted::OperatorClass;
use keyspace::{TableId, Timestamp};
use planner::statistics::{
    ColumnStatistics, GroupStatistics, TableStatistics, TermStatistics, key_of, parse_key, summarise,
};
use types::{Collation, Datum, Oid, SqlType};

fn of(values: impl Iterator<Item = i32>, rows: f64) -> ColumnStatistics {
    summarise(ColumnId(1), SqlType::INT4, &values.map(Datum::Int4).collect::<Vec<_>>(), rows, 10)
}

#[test]
fn a_sample_without_repeats_is_taken_for_a_unique_column() {
    let statistics = of((0..1000).rev(), 1e6);
    assert_eq!((statistics.distinct, statistics.correlation), (1e6, Some(-1.0)));
    assert_eq!((statistics.common.len(), statistics.histogram.len()), (0, 11));
}

#[test]
fn only_values_that_stand_out_are_common() {
    let statistics = of((0..2000).map(|number| if number < 1000 { -1 } else { number % 200 }), 1e6);
    assert_eq!(statistics.distinct, 201.0);
    assert_eq!(format!("{:?}", statistics.common), "[(Int4(-1), 0.5)]");
}

#[test]
fn statistics_round_trip_and_truncated_bytes_are_rejected() {
    let values: Vec<Datum> = (0..50).map(|number| Datum::text(format!("{}", number.max(30)))).collect();
    let mut computed = summarise(ColumnId::of_expression(0), SqlType::TEXT, &values, 50.0, 10);
    computed.expression = Some(StoredExpr::constant(Datum::text("a"), SqlType::TEXT));
    computed.terms = Some(TermStatistics::of(OperatorClass::Trigram, SqlType::TEXT, &values, 10));
    let members = vec![(ColumnId(2), SqlType::TEXT), (computed.column, SqlType::TEXT)];
    let statistics = TableStatistics {
        table: Oid(16_400),
        rows: 50.0,
        bytes: 900.0,
        read_at: Timestamp(7),
        analyzed_at: None,
        auto_analyzed_at: Some(-1),
        columns: vec![summarise(ColumnId(2), SqlType::TEXT.with_collation(Collation::C), &values, 50.0, 10), computed],
        groups: vec![GroupStatistics::of(members, StatisticsKind::ALL.to_vec(), &[&values[..], &values[..]], 50.0, 10)],
    };
    let bytes = statistics.encode();
    assert_eq!(format!("{:?}", TableStatistics::decode(&bytes)), format!("{:?}", Some(statistics)));
    assert!((0..bytes.len()).all(|length| TableStatistics::decode(&bytes[..length]).is_none()));
    assert_eq!(parse_key(&key_of(TableId(1000))), Some(TableId(1000)));
    assert!(keyspace::system_span().contains(&key_of(TableId(1000))));
}
