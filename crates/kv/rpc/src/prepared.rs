//! The messages of `proto/prepared.proto`, and the keys of their rows in the system range.

use bytes::Bytes;
use keyspace::encoding::put_uint;
use keyspace::{IndexId, Key, Span, TableId, TxnId, index_span};

use crate::{KvError, KvResult};

tonic::include_proto!("cairn.prepared.v1");

pub const TABLE: TableId = TableId(11);

/// The rows of the transactions that are prepared or being prepared.
pub fn names_span() -> Span {
    index_span(TABLE, IndexId(1))
}

pub fn name_key(name: &str) -> Key {
    let mut key = names_span().start.to_vec();
    put_uint(&mut key, name.len() as u64);
    key.extend_from_slice(name.as_bytes());
    key.into()
}

/// The rows of the decided transactions.
pub fn decisions_span() -> Span {
    index_span(TABLE, IndexId(2))
}

/// The key of a transaction's decision, which is also its anchor.
pub fn decision_key(txn: TxnId) -> Key {
    let mut key = decisions_span().start.to_vec();
    put_uint(&mut key, txn.0);
    key.into()
}

impl PreparedTxn {
    pub fn id(&self) -> TxnId {
        TxnId(self.txn)
    }

    pub fn to_row(&self) -> Bytes {
        prost::Message::encode_to_vec(self).into()
    }

    pub fn from_row(row: &[u8]) -> KvResult<PreparedTxn> {
        prost::Message::decode(row)
            .map_err(|_| KvError::Corrupt { what: "the row of a prepared transaction".to_owned() })
    }
}

impl KeySpan {
    pub fn of(span: &Span) -> KeySpan {
        KeySpan { start: span.start.to_bytes(), end: span.end.to_bytes() }
    }

    pub fn to_span(&self) -> Span {
        Span::new(self.start[..].into(), self.end[..].into())
    }
}
