//! Round trips of rows through index entries, and the shape of keys.

use std::sync::Arc;

use catalog::{Catalog, ColumnId, IndexColumn, IndexDescriptor, Table, testing};
use executor::TableFormat;
use keyspace::{IndexId, Key, Slices, Span, Timestamp, TxnId};
use types::{Datum, Oid, Row, SqlType};

fn table(unique: bool, shards: Option<u32>) -> Table {
    let columns = [("a", SqlType::INT4), ("b", SqlType::NUMERIC), ("c", SqlType::TEXT)];
    let mut table = testing::table(Oid(16_400), Oid(2200), "t", &columns);
    let index = IndexDescriptor::new(IndexId(2), Oid(16_401), "t_b", vec![IndexColumn::new(ColumnId(2))]);
    table.indexes.push(IndexDescriptor { unique, include: vec![ColumnId(3)], shards, ..index });
    Arc::new(table)
}

fn row(a: i32, b: Option<&str>, c: &str, id: u8) -> Row {
    let b = b.map_or(Datum::Null, |text| Datum::Numeric(text.parse().unwrap()));
    vec![Datum::Int4(a), b, Datum::text(c), Datum::Uuid([id; 16])]
}

#[test]
fn rows_come_back_from_each_index() {
    for (unique, shards) in [(false, None), (true, None), (false, Some(2)), (true, Some(256))] {
        let format = TableFormat::new(&table(unique, shards), &Catalog::default()).unwrap();
        for row in [row(1, Some("1.50"), "x", 7), row(2, None, "y", 8)] {
            for index in &format.indexes {
                let positions: Vec<usize> = (0..4).filter(|position| index.covers(&[*position])).collect();
                let columns: Vec<ColumnId> = positions.iter().map(|position| format.columns[*position]).collect();
                let layout = index.layout(&format.table, &columns, &positions).unwrap();
                let mut read = Row::new();
                layout.decode(&index.key_of(&row).unwrap(), &index.value_of(&row), &mut read).unwrap();
                let wanted: Row = positions.iter().map(|position| row[*position].clone()).collect();
                assert_eq!(format!("{read:?}"), format!("{wanted:?}"), "unique: {unique}, shards: {shards:?}");
            }
        }
        let secondary = &format.indexes[1];
        assert!(!secondary.covers(&[0]), "a is in the row only");
        assert!(secondary.covers(&[1, 2, 3]));
    }
}

#[test]
fn an_entry_leads_to_the_key_of_its_row() {
    for (unique, shards) in [(false, None), (true, None), (false, Some(2)), (true, Some(256))] {
        let format = TableFormat::new(&table(unique, shards), &Catalog::default()).unwrap();
        for index in &format.indexes {
            let mut locator = format.locator(index).unwrap();
            for row in [row(1, Some("1.50"), "x", 0), row(2, None, "y", 8)] {
                let found = locator.locate(&index.key_of(&row).unwrap(), &index.value_of(&row));
                assert_eq!(found, Some(format.primary().key_of(&row).unwrap()), "unique: {unique}, shards: {shards:?}");
            }
        }
        assert_eq!(format.locator(&format.indexes[1]).unwrap().locate(format.indexes[1].prefix(), &[]), None);
    }
}

#[test]
fn a_unique_entry_is_named_by_its_columns_unless_one_is_null() {
    for shards in [None, Some(8)] {
        let format = TableFormat::new(&table(true, shards), &Catalog::default()).unwrap();
        let unique = &format.indexes[1];
        let key = |row: &Row| unique.key_of(row).unwrap();
        assert_eq!(key(&row(1, Some("1.5"), "x", 7)), key(&row(2, Some("1.50"), "y", 8)));
        assert_ne!(key(&row(1, None, "x", 7)), key(&row(1, None, "x", 8)));
        let point = unique.point(&[Datum::Numeric("1.500".parse().unwrap())]).unwrap();
        assert_eq!(point, Some(key(&row(1, Some("1.5"), "x", 7))));
        assert_eq!(unique.point(&[Datum::Null]).unwrap(), None);
    }
}

#[test]
fn a_shard_is_in_front_of_what_decides_it() {
    let format = TableFormat::new(&table(false, Some(4)), &Catalog::default()).unwrap();
    let (plain, sharded) = (&format.indexes[0], &format.indexes[1]);
    assert_eq!(plain.shard_prefixes().collect::<Vec<_>>(), [plain.prefix().to_vec()]);
    let prefixes: Vec<Vec<u8>> = sharded.shard_prefixes().collect();
    assert_eq!(prefixes.len(), 4);
    let mut found = [0; 4];
    for number in 0..100 {
        let digits = number.to_string();
        let (first, second) = (row(1, Some(&digits), "x", 7), row(2, Some(&digits), "y", 8));
        let (key, other) = (sharded.key_of(&first).unwrap(), sharded.key_of(&second).unwrap());
        let shard = prefixes.iter().position(|prefix| key.starts_with(prefix)).unwrap();
        assert!(other.starts_with(&prefixes[shard]), "rows with equal columns share a shard");
        // All columns of the index are given, and name one shard; with none of them a row may be in any.
        let given = sharded.prefixes_of(&first[1..2]).unwrap();
        assert!(given.len() == 1 && key.starts_with(&given[0]) && other.starts_with(&given[0]));
        assert_eq!(sharded.prefixes_of(&[]).unwrap().to_vec(), prefixes);
        let split_key = &sharded.split_keys(&first[1..2]).unwrap()[shard];
        assert!(*split_key < key && key.starts_with(split_key));
        assert_eq!(sharded.order_of(&key), &key[prefixes[shard].len()..]);
        found[shard] += 1;
    }
    assert!(found.iter().all(|count| *count > 0), "{found:?}");
    let whole = [Span::prefix(Key::from(sharded.prefix()))];
    let parts = sharded.by_shard(&whole).concat();
    assert_eq!(parts, prefixes.iter().map(|prefix| Span::prefix(Key::from(&prefix[..]))).collect::<Vec<_>>());
    assert_eq!(sharded.by_shard(&parts[2..3]), [vec![parts[2].clone()]]);
}

#[test]
fn the_key_of_a_row_id_lies_in_its_slice() {
    let log = Arc::new(testing::table(Oid(16_400), Oid(2200), "log", &[("n", SqlType::INT4)]));
    let format = TableFormat::new(&log, &Catalog::default()).unwrap();
    let (slices, key_of) = (format.slices().unwrap(), |id: Datum| format.primary().key_of(&[Datum::Null, id]).unwrap());
    for (txn, counter) in [(TxnId(0), 0), (TxnId(u64::MAX), (1 << 24) - 1)] {
        assert!(slices.span(300).contains(&key_of(Datum::Uuid(Slices::row_id(300, txn, counter)))));
    }
    let plain = key_of(executor::write::row_id(Timestamp::new(1 << 45, 0).into(), u64::MAX));
    assert!(format.primary().span().start < plain && plain < slices.tail());
}
