//! The layout of the planning tests: the tables 1001 and 1003 form a group, and 1002 stands alone.

use catalog::testing::{catalog, table, with_primary_key};
use keyspace::{IndexId, Key, Span, SpanSet, TableId, encoding, index_span, system_span};
use types::{Oid, SqlType};

use super::Layout;

pub fn layout() -> Layout {
    let keyed = |oid: u32, tenant: SqlType| {
        let table = table(Oid(oid), Oid(2200), &format!("t{oid}"), &[("tenant", tenant), ("id", SqlType::INT4)]);
        with_primary_key(table, Oid(oid * 100), &["tenant", "id"])
    };
    let mut tables = vec![keyed(1001, SqlType::INT4), keyed(1002, SqlType::INT4), keyed(1003, SqlType::INT8)];
    tables[2].colocate_with = Some(Oid(1001));
    Layout::new(&catalog(Oid(5), &[(Oid(2200), "public")], tables), true)
}

/// A key or a prefix in the primary index of a table.
pub fn key(table: u64, values: &[i64]) -> Key {
    let mut key = index_span(TableId(table), IndexId::PRIMARY).start.to_vec();
    values.iter().for_each(|value| encoding::put_int(&mut key, *value));
    key.into()
}

pub fn user_keys() -> SpanSet {
    Span::new(system_span().end, Key::MAX).into()
}
