//! Locking the first available rows in the fake.

use bytes::Bytes;
use keyspace::{Key, Span, Timestamp};
use rpc::KvError;
use rpc::range::{Candidates, KeyValue, LockTableId, RangeReply, ReadReply, ReadResult, ScanOp, SkipLockedRequest};

use super::{Outcome, Store};

impl Store {
    pub fn lock_available(&mut self, request: &SkipLockedRequest) -> Outcome<RangeReply> {
        if self.locks.is_over(request.txn) {
            return Err(KvError::TxnAborted.into());
        }
        let results = match &request.candidates {
            Candidates::Scan(scan) => vec![self.scan_available(request, scan)?],
            Candidates::Keys { keys, rows_max } => self.lock_keys(request, keys, *rows_max),
        };
        Ok(RangeReply::Read(ReadReply { results, lock_table: LockTableId(1), ..ReadReply::default() }))
    }

    fn scan_available(&mut self, request: &SkipLockedRequest, scan: &ScanOp) -> Outcome<ReadResult> {
        let span = &scan.span;
        let intents: Vec<Key> =
            self.intents.range::<Key, _>(&span.start..&span.end).map(|(key, _)| key.clone()).collect();
        for key in intents {
            let _skipped_if_undecided = self.settle(&key);
        }
        let versions = self.versions.range::<Key, _>(&span.start..&span.end);
        let mut candidates: Vec<KeyValue> = versions.filter_map(|(key, _)| self.available(request, key)).collect();
        if scan.reverse {
            candidates.reverse();
        }
        let mut rows = self.run(scan.program.as_ref(), candidates)?;
        let rows_max = if scan.rows_max == 0 { usize::MAX } else { scan.rows_max as usize };
        let resume = rows.get(rows_max).map(|next| match scan.reverse {
            true => Span::new(span.start.clone(), next.key.successor()),
            false => Span::new(next.key.clone(), span.end.clone()),
        });
        rows.truncate(rows_max);
        rows.iter().for_each(|row| self.grant(request, &row.key));
        Ok(ReadResult { rows, resume, filtered: 0 })
    }

    fn lock_keys(&mut self, request: &SkipLockedRequest, keys: &[Key], rows_max: u64) -> Vec<ReadResult> {
        let (mut results, mut locked) = (Vec::new(), 0);
        for key in keys {
            if locked == rows_max {
                break;
            }
            let row = self.available(request, key).map(|row| KeyValue { value: Bytes::new(), ..row });
            if row.is_some() {
                self.grant(request, key);
                locked += 1;
            }
            results.push(ReadResult::of_key(row));
        }
        results
    }

    fn available(&self, request: &SkipLockedRequest, key: &Key) -> Option<KeyValue> {
        let is_busy = self.intents.contains_key(key) || self.locks.in_the_way(key, request.txn, request.mode).is_some();
        self.visible(key, Timestamp::MAX).filter(|row| row.at <= request.at && !is_busy)
    }

    fn grant(&mut self, request: &SkipLockedRequest, key: &Key) {
        self.locks.take(key, request.txn, request.mode);
        self.cache.raise(&Span::point(key.clone()), request.at, Some(request.txn));
    }
}
