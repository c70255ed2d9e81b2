//! The messages of `proto/branch.proto`, and the keys of their rows in the system range.

use bytes::Bytes;
use keyspace::branch::index_of;
use keyspace::encoding::put_uint;
use keyspace::{IndexId, Key, PackedWrite, Span, TableId, index_span, table_span};

tonic::include_proto!("cairn.branch.v1");

const TABLE: TableId = TableId(50);

impl Link {
    /// The rows of all links, and [`Link::watermark_key`].
    pub fn span() -> Span {
        table_span(TABLE)
    }

    pub fn key(storage: TableId) -> Key {
        let mut key = index_span(TABLE, IndexId::PRIMARY).start.to_vec();
        put_uint(&mut key, storage.0);
        key.into()
    }

    /// The key of the watermark: the latest detach timestamp of any deleted link, as 8 big-endian bytes.
    pub fn watermark_key() -> Key {
        Link::key(TableId(0))
    }

    pub fn to_row(&self) -> Bytes {
        prost::Message::encode_to_vec(self).into()
    }

    pub fn from_row(row: &[u8]) -> Option<Link> {
        <Link as prost::Message>::decode(row).ok().filter(|link| !link.bases.is_empty())
    }

    /// The bases that may have a row for a key of the linked storage. An index that a branch has built itself inherits
    /// nothing from older bases.
    pub fn bases_of(&self, key: &[u8]) -> &[Base] {
        let Some(index) = index_of(key) else { return &[] };
        &self.bases[..self.bases.iter().take_while(|base| base.indexes.contains(&index.0)).count()]
    }
}

impl LayerRow {
    pub fn new(key: Key, value: &[u8]) -> LayerRow {
        let packed = PackedWrite { value: Some(value), ..PackedWrite::default() };
        let mut write = Vec::with_capacity(packed.bytes());
        packed.encode(&mut write);
        LayerRow { key: key.into(), write: write.into() }
    }

    /// `None` for a deletion.
    pub fn value(&self) -> Option<Bytes> {
        PackedWrite::decode(&self.write).value.map(|value| self.write.slice_ref(value))
    }
}
