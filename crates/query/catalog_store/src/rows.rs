//! The keys of the catalog's rows: tables in the system range.
//!
//! | table | key | value |
//! | --- | --- | --- |
//! | 1 version | `0` | the commit timestamp of the last change, 8 bytes big-endian |
//! | | `1` | the descriptors that the last change wrote (`change_log.rs`) |
//! | 2 descriptor | kind, oid | the descriptor (`catalog::format`) |
//! | 3 name | class, parent, name | an OID; two transactions that create the same name conflict on this row |
//! | 4 dropped | storage id, index id or 0 | a marker: clear these rows once the GC threshold has passed the marker (protocol rule 35) |
//! | 5 setting | name | the text of a cluster setting |
//! | 6 advisory | database, space, number | the holders of an advisory lock |
//! | 7 ahead | 0, then as in 4 | a marker: rows were written there before their transaction committed |
//! | | 1, then as in 4 | a marker: that transaction has committed, or the rows are cleared |
//! | 8 table lock | oid | none; the key carries the table's lock queue |
//! | | index 2: transaction id | none; that transaction waits here for the users of a table |
//! | | index 3: storage id | none; a node locks it while it moves slices of that table |
//! | 9 notification | node, epoch, sequence | the notifications of one transaction; index 2 records how far they are deleted |
//! | 10 temporary | node, storage id | a marker: a session on the node has a temporary relation there |
//! | | index 2: node, session, kind, oid | a copy of a temporary descriptor that depends on permanent objects |
//! | 12 unlisted rules | storage id, reason | the placement rules of new or dropped storage (`unlisted_rules.rs`) |
//! | 20 statistics | storage id | the results of ANALYZE (`planner::statistics`) |
//! | 30 jobs | see `jobs` | background jobs |
//! | 31 slots | name | a replication slot (`changes::publish`) |
//! | 35 subscription | subscription, table or 0 | how far a subscription has applied (`changes::subscribe`) |
//! | 40 | `0` | unused; earlier releases wrote it in a restore |
//! | 41 setup | `0` | how far the first scripts of `--like-postgres` have run (`bootstrap.rs`) |
//! | 50 links | storage id | the bases of a table in a branch (`proto/branch.proto`) |
//!
//! Table ids below 100 belong to the catalog, and those from 100 to `placement`.

use bytes::Bytes;
use catalog::DescriptorKind;
pub use catalog::NameClass;
use keyspace::encoding::{put_bytes, put_uint, take_bytes, take_uint};
use keyspace::{IndexId, Key, NodeId, Span, TableId, TxnId, index_span};
use txn::AheadRows;
use types::Oid;

const DESCRIPTOR: TableId = TableId(2);
const NAME: TableId = TableId(3);
const DROPPED: TableId = TableId(4);
const SETTING: TableId = TableId(5);
const AHEAD: TableId = TableId(7);
const TABLE_LOCK: TableId = TableId(8);
const TEMPORARY: TableId = TableId(10);
const SETUP: TableId = TableId(41);

const SECOND_INDEX: IndexId = IndexId(2);
const THIRD_INDEX: IndexId = IndexId(3);

fn prefix(table: TableId) -> Vec<u8> {
    index_prefix(table, IndexId::PRIMARY)
}

fn index_prefix(table: TableId, index: IndexId) -> Vec<u8> {
    let mut key = Vec::with_capacity(32);
    put_uint(&mut key, table.0);
    put_uint(&mut key, index.0);
    key
}

pub fn descriptor_key(kind: DescriptorKind, oid: Oid) -> Key {
    let mut key = prefix(DESCRIPTOR);
    put_uint(&mut key, kind as u64);
    put_uint(&mut key, u64::from(oid.stored()));
    key.into()
}

pub fn table_lock_key(table: Oid) -> Key {
    let mut key = prefix(TABLE_LOCK);
    put_uint(&mut key, u64::from(table.0));
    key.into()
}

/// The key at which `waiter` waits for the end of other transactions.
pub fn barrier_key(waiter: TxnId) -> Key {
    let mut key = index_prefix(TABLE_LOCK, SECOND_INDEX);
    put_uint(&mut key, waiter.0);
    key.into()
}

/// The key that a node locks while it moves the slices of the table with this storage id.
pub fn slices_lock_key(storage: TableId) -> Key {
    let mut key = index_prefix(TABLE_LOCK, THIRD_INDEX);
    put_uint(&mut key, storage.0);
    key.into()
}

/// The inverse of [`table_lock_key`].
pub fn parse_table_lock_key(key: &[u8]) -> Option<Oid> {
    let mut rest = key.strip_prefix(&prefix(TABLE_LOCK)[..])?;
    let table = Oid(take_uint(&mut rest)?.try_into().ok()?);
    rest.is_empty().then_some(table)
}

/// The keys of all table locks.
pub fn table_lock_span() -> Span {
    index_span(TABLE_LOCK, IndexId::PRIMARY)
}

/// The keys of all descriptors.
pub fn descriptor_span() -> Span {
    index_span(DESCRIPTOR, IndexId::PRIMARY)
}

/// The inverse of [`descriptor_key`].
pub fn parse_descriptor_key(key: &[u8]) -> Option<(DescriptorKind, Oid)> {
    let mut rest = key.strip_prefix(&prefix(DESCRIPTOR)[..])?;
    let kind = DescriptorKind::from_code(take_uint(&mut rest)?)?;
    let oid = Oid::from_stored(take_uint(&mut rest)?.try_into().ok()?);
    rest.is_empty().then_some((kind, oid))
}

pub fn name_key(class: NameClass, parent: Oid, name: &str) -> Key {
    let mut key = prefix(NAME);
    put_uint(&mut key, class as u64);
    put_uint(&mut key, u64::from(parent.0));
    put_bytes(&mut key, name.as_bytes());
    key.into()
}

pub fn name_value(oid: Oid) -> Bytes {
    let mut value = vec![FORMAT];
    put_uint(&mut value, u64::from(oid.0));
    value.into()
}

pub fn dropped_key(storage: TableId, index: Option<IndexId>) -> Key {
    let mut key = prefix(DROPPED);
    put_storage(&mut key, storage, index);
    key.into()
}

pub fn dropped_span() -> Span {
    index_span(DROPPED, IndexId::PRIMARY)
}

pub fn dropped_value() -> Bytes {
    Bytes::from_static(&[FORMAT])
}

/// A table's storage, or one index in it.
pub fn parse_dropped_key(key: &[u8]) -> Option<(TableId, Option<IndexId>)> {
    take_storage(key.strip_prefix(&prefix(DROPPED)[..])?)
}

/// Both parts are always written, because no stored key may be a prefix of another.
fn put_storage(key: &mut Vec<u8>, storage: TableId, index: Option<IndexId>) {
    put_uint(key, storage.0);
    put_uint(key, index.map_or(NO_INDEX, |index| index.0));
}

fn take_storage(mut rest: &[u8]) -> Option<(TableId, Option<IndexId>)> {
    let storage = TableId(take_uint(&mut rest)?);
    // For a whole table, the keys of earlier builds end here.
    let index = if rest.is_empty() { NO_INDEX } else { take_uint(&mut rest)? };
    rest.is_empty().then_some((storage, (index != NO_INDEX).then_some(IndexId(index))))
}

fn ahead_prefix(kind: u64) -> Vec<u8> {
    let mut key = prefix(AHEAD);
    put_uint(&mut key, kind);
    key
}

/// The keys of all [`AheadRows::note`]s.
pub fn ahead_span() -> Span {
    Span::prefix(ahead_prefix(0).into())
}

/// The storage that a note's key names, like [`parse_dropped_key`].
pub fn parse_ahead_key(key: &[u8]) -> Option<(TableId, Option<IndexId>)> {
    take_storage(key.strip_prefix(&ahead_prefix(0)[..])?)
}

/// The key of a note's claim. It has the same length as the note's, which is shorter if an earlier build wrote it.
pub fn ahead_claim(note: &[u8]) -> Option<Key> {
    let storage = note.strip_prefix(&ahead_prefix(0)[..])?;
    Some([&ahead_prefix(1)[..], storage].concat().into())
}

/// See [`txn::BufferedWrites::own`].
pub fn ahead_rows(storage: TableId, index: Option<IndexId>) -> AheadRows {
    let key = |kind| {
        let mut key = ahead_prefix(kind);
        put_storage(&mut key, storage, index);
        Key::from(key)
    };
    let note = (key(0), Bytes::from_static(&[FORMAT]));
    AheadRows { note, claim: key(1), dropped: dropped_key(storage, index) }
}

fn temporary_prefix(node: NodeId) -> Vec<u8> {
    let mut key = prefix(TEMPORARY);
    put_uint(&mut key, node.0);
    key
}

pub(crate) fn temporary_key(node: NodeId, storage: TableId) -> Key {
    let mut key = temporary_prefix(node);
    put_uint(&mut key, storage.0);
    key.into()
}

pub(crate) fn temporary_span(node: NodeId) -> Span {
    Span::prefix(temporary_prefix(node).into())
}

pub(crate) fn parse_temporary_key(node: NodeId, key: &[u8]) -> Option<TableId> {
    take_uint(&mut key.strip_prefix(&temporary_prefix(node)[..])?).map(TableId)
}

/// The key of a temporary descriptor's copy, or with fewer `parts` a prefix of such keys.
pub(crate) fn temporary_dependent_key(parts: &[u64]) -> Key {
    let mut key = index_prefix(TEMPORARY, SECOND_INDEX);
    parts.iter().for_each(|part| put_uint(&mut key, *part));
    key.into()
}

/// The node and the session in a [`temporary_dependent_key`].
pub(crate) fn parse_temporary_dependent_key(key: &[u8]) -> Option<(NodeId, u32)> {
    let mut rest = key.strip_prefix(&temporary_dependent_key(&[])[..])?;
    Some((NodeId(take_uint(&mut rest)?), take_uint(&mut rest)?.try_into().ok()?))
}

pub(crate) fn setup_key() -> Key {
    let mut key = prefix(SETUP);
    put_uint(&mut key, 0);
    key.into()
}

pub fn setting_key(name: &str) -> Key {
    let mut key = prefix(SETTING);
    put_bytes(&mut key, name.as_bytes());
    key.into()
}

/// The keys of all settings.
pub fn setting_span() -> Span {
    index_span(SETTING, IndexId::PRIMARY)
}

pub fn setting_value(text: &str) -> Bytes {
    let mut value = vec![FORMAT];
    value.extend_from_slice(text.as_bytes());
    value.into()
}

/// The name and the text of a setting's row.
pub fn parse_setting(key: &[u8], value: &[u8]) -> Option<(String, String)> {
    let mut rest = key.strip_prefix(&prefix(SETTING)[..])?;
    let name = String::from_utf8(take_bytes(&mut rest)?).ok()?;
    let text = std::str::from_utf8(value.strip_prefix(&[FORMAT])?).ok()?.to_owned();
    rest.is_empty().then_some((name, text))
}

/// Stands for the whole table in the position of an index id. Index ids start at 1.
const NO_INDEX: u64 = 0;

/// The first byte of each small value.
const FORMAT: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_round_trip_and_are_in_the_system_range() {
        let key = descriptor_key(DescriptorKind::Relation, Oid(16_384));
        assert_eq!(parse_descriptor_key(&key), Some((DescriptorKind::Relation, Oid(16_384))));
        assert!(descriptor_span().contains(&key));
        for index in [None, Some(IndexId(2000))] {
            assert_eq!(parse_dropped_key(&dropped_key(TableId(1000), index)), Some((TableId(1000), index)));
            let ahead = ahead_rows(TableId(1000), index);
            assert_eq!(parse_ahead_key(&ahead.note.0), Some((TableId(1000), index)));
            assert!(ahead_span().contains(&ahead.note.0) && !ahead_span().contains(&ahead.claim));
            assert!(!dropped_key(TableId(1000), Some(IndexId(2))).starts_with(&dropped_key(TableId(1000), index)));
        }
        let setting = (setting_key("gc.ttl"), setting_value("10min"));
        assert_eq!(parse_setting(&setting.0, &setting.1), Some(("gc.ttl".into(), "10min".into())));
        for key in [key, name_key(NameClass::Role, Oid(0), "root"), setting.0, dropped_key(TableId(1), None)] {
            assert!(keyspace::system_span().contains(&key), "{key}");
        }
    }

    #[test]
    fn a_name_is_not_a_prefix_of_a_longer_one() {
        let (short, long) =
            (name_key(NameClass::Relation, Oid(2200), "t"), name_key(NameClass::Relation, Oid(2200), "t2"));
        assert!(!long.starts_with(&short));
    }
}
