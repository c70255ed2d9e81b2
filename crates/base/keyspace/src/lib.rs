//! # Ids, timestamps, keys and spans
//!
//! A key is a byte string that sorts like the values that it encodes. All keys of user data and of the catalog have one
//! layout:
//!
//! ```text
//! uint(table) uint(index) column column …        table = storage id, never reused
//! ```
//!
//! `uint` is the length-prefixed big-endian form of [`encoding::put_uint`]; columns are encoded by `types`.
//! Two properties hold for every key that the database stores, and other crates rely on them:
//!
//! * **Prefix-free**: no key is a proper prefix of another, because each part is self-delimiting and all keys of an
//!   index have the same count of parts. So `mvcc` can append a timestamp to a key and keep its versions adjacent.
//! * **Not empty**: the empty key is only ever a bound, the start of the key space.

mod block;
pub mod branch;
pub mod cluster_version;
pub mod encoding;
mod ids;
mod key;
mod locality;
mod lock;
mod packed_map;
mod packed_write;
mod shared_copy;
mod slices;
mod small_map;
mod span_set;
mod timestamp;
pub mod varint;

use std::sync::LazyLock;

pub use block::{Block, BlockBuilder, Entries};
pub use ids::{Epoch, IndexId, NodeId, RangeId, ReplicaId, TableId};
pub use key::{Key, Span, compare_keys, index_prefix, index_span, row_boundary, storage_span, table_span};
pub use locality::{Constraint, Constraints, Locality, PlacementRules};
pub use lock::{Isolation, LockMode, LockWait};
pub use packed_map::PackedMap;
pub use packed_write::PackedWrite;
pub use shared_copy::shared_copy;
pub use slices::Slices;
pub use small_map::{SmallMap, SmallMapRange};
pub use span_set::SpanSet;
pub use timestamp::{Timestamp, TxnId};

/// Storage ids below this belong to the catalog and live in the system range, which is never split.
pub const FIRST_USER_TABLE: TableId = TableId(1000);

/// The range that holds the catalog, the settings, the node registry and the oracle's bound.
pub const SYSTEM_RANGE: RangeId = RangeId(1);

/// The longest key at which a range may begin. Range descriptors hold their bounds, and heartbeats carry descriptors.
pub const SPLIT_KEY_BYTES_MAX: usize = 8 << 10;

/// The most spans that a range may own, for the same reason.
pub const RANGE_SPANS_MAX: usize = 8192;

/// The longest key or bound that is kept exactly in a structure which limits the count of its entries and not their size.
pub const TRACKED_KEY_BYTES_MAX: usize = 4 << 10;

/// In an index with buckets, this byte takes the place of the bucket's number in the keys of the index's directory. It sorts after
/// every number.
pub const BUCKET_DIRECTORY: u8 = 0xf0;

/// The table that holds the catalog's version key and changes key.
pub const CATALOG_VERSION_TABLE: TableId = TableId(1);

/// The key that every catalog change writes. Its value is the change's commit timestamp, as 8 bytes in big-endian order.
pub fn catalog_version_key() -> Key {
    static KEY: LazyLock<Key> = LazyLock::new(|| version_table_key(0));
    KEY.clone()
}

/// The key at which a catalog change lists what it changed. Like the version key, it is written without a conflict check.
pub fn catalog_changes_key() -> Key {
    version_table_key(1)
}

fn version_table_key(row: u64) -> Key {
    let mut key = Vec::with_capacity(5);
    encoding::put_uint(&mut key, CATALOG_VERSION_TABLE.0);
    encoding::put_uint(&mut key, IndexId::PRIMARY.0);
    encoding::put_uint(&mut key, row);
    key.into()
}

/// Where the system range ends and user data begins.
pub fn system_span() -> Span {
    Span::new(Key::MIN, table_span(FIRST_USER_TABLE).start)
}
