//! Adds the rows of a branch's other layers to a page, and lists the writes of one layer.

use keyspace::branch::INHERITED;
use keyspace::{Key, PackedWrite, Span};
use rpc::branch::{Layer, LayerRow};
use rpc::range::{KeyValue, ReadResult, ScanOp};
use rpc::{KvError, KvResult};

use super::{Page, VisibleIntent, rest_of, row_bytes, split_before};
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
        if scan.program.is_some() {
            return Err(KvError::NotSupported { what: "deletions in a filtered scan".to_owned() });
        }
        let list = if scan.reverse { mvcc::last_written_keys } else { mvcc::written_keys };
        let (mut keys, boundary) = list(self.snapshot, span, self.read.at, KEYS_MAX).map_err(engine_error)?;
        let mut covered = match scan.reverse {
            true => Span::new(boundary, span.end.clone()),
            false => Span::new(span.start.clone(), boundary),
        };
        keys.extend(self.intents.visible.range::<Key, _>(&covered.start..&covered.end).map(|(key, _)| key.clone()));
        keys.sort_by(|a, b| if scan.reverse { b.cmp(a) } else { a.cmp(b) });
        keys.dedup();
        let mut rows = Vec::with_capacity(keys.len());
        for key in keys {
            if self.is_full() {
                covered = split_before(&covered, &key, scan.reverse).0;
                break;
            }
            let (value, mut write) = (self.version(&key)?.map(|version| version.value), Vec::new());
            PackedWrite { value: value.as_deref(), ..PackedWrite::default() }.encode(&mut write);
            let row = KeyValue { key, value: write.into(), at: self.read.at };
            self.bytes += row_bytes(&row);
            rows.push(row);
        }
        Ok(ReadResult { rows, resume: rest_of(scan, &covered, None), filtered: 0 })
    }
}
