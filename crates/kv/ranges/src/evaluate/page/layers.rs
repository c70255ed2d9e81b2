//! Adds the rows of a branch's other layers to a page, and lists the writes of one layer.

use std::collections::BTreeSet;

use keyspace::branch::INHERITED;
use keyspace::{Key, PackedWrite, Span};
use rpc::branch::{Layer, LayerRow};
use rpc::range::{KeyValue, ReadResult, ScanOp};
use rpc::{KvError, KvResult};

use super::{Page, VisibleIntent, rest_of, row_bytes};
use crate::evaluate::{engine_error, layer};

/// The most keys that a list of writes visits. Deletions do not count towards the row limit of its scan.
const KEYS_MAX: usize = 1024;

impl Page<'_> {
    pub(super) fn add_layers(&mut self, others: &Layer) -> KvResult<()> {
        let visible =
            |row: &LayerRow| VisibleIntent { writer: INHERITED.into(), at: INHERITED, packed: Some(row.write.clone()) };
        for row in &others.below {
            if !layer::is_overwritten(self.snapshot, &row.key, self.read.at)? {
                self.intents.visible.entry(Key::new(row.key.clone())).or_insert_with(|| visible(row));
            }
        }
        self.intents.visible.extend(others.above.iter().map(|row| (Key::new(row.key.clone()), visible(row))));
        Ok(())
    }

    /// See [`Layer::wants_deletions`].
    pub(super) fn scan_writes(&mut self, scan: &ScanOp, span: &Span) -> KvResult<ReadResult> {
        if scan.reverse || scan.program.is_some() {
            return Err(KvError::NotSupported { what: "deletions in a reverse or filtered scan".to_owned() });
        }
        let (stored, mut end) =
            mvcc::written_keys(self.snapshot, span, self.read.at, KEYS_MAX).map_err(engine_error)?;
        let pending = self.intents.visible.range::<Key, _>(&span.start..&end).map(|(key, _)| key.clone());
        let keys: BTreeSet<Key> = stored.into_iter().chain(pending).collect();
        let mut rows = Vec::with_capacity(keys.len());
        for key in keys {
            if self.is_full() {
                end = key;
                break;
            }
            let (value, mut write) = (self.version(&key)?.map(|version| version.value), Vec::new());
            PackedWrite { value: value.as_deref(), ..PackedWrite::default() }.encode(&mut write);
            let row = KeyValue { key, value: write.into(), at: self.read.at };
            self.bytes += row_bytes(&row);
            rows.push(row);
        }
        Ok(ReadResult { rows, resume: rest_of(scan, &Span::new(span.start.clone(), end), None), filtered: 0 })
    }
}
