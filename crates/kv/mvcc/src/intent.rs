//! Intents: writes of transactions that are not decided yet. At most one per key.
//!
//! An intent may also hold a whole sorted run of writes. It is then stored at the first key of the run.

use bytes::Bytes;
use keyspace::{Key, LockMode, Span, Timestamp, TxnId};
use storage::{Batch, Family, Iter, Snapshot};

use crate::codec::{Reader, put_bytes};
use crate::{DurableLock, Result, put_version};

const FORMAT: u8 = 1;
const DELETES: u8 = 1;
const CHANGES_KEY: u8 = 2;
const IS_RUN: u8 = 4;
const IS_LOCK: u8 = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Intent {
    pub txn: TxnId,
    /// The timestamp of the prewrite.
    pub at: Timestamp,
    /// Where the record of the transaction is.
    pub anchor: Key,
    /// The commit attempt that wrote it.
    pub attempt: u32,
    /// Part of the stored format. Prewrites always set it to 0.
    pub sequence: u32,
    /// `None` for a deletion.
    pub value: Option<Bytes>,
    pub changes_key: bool,
    /// The last key, if `value` is a run. `changes_key` then tells whether any of its writes does.
    pub run_last: Option<Key>,
    /// Set if it writes nothing, and only stores this lock.
    pub lock: Option<Box<DurableLock>>,
}

pub fn get_intent(snapshot: &dyn Snapshot, key: &[u8]) -> Result<Option<Intent>> {
    let decode = |stored: Bytes| Intent::decode_with(&stored, |value| stored.slice_ref(value));
    snapshot.get(Family::Intents, key)?.map(decode).transpose()
}

pub fn put_intent(batch: &mut Batch, key: &Key, intent: &Intent) {
    assert!(!key.is_empty(), "the empty key is only a bound");
    batch.put(Family::Intents, key.to_bytes(), intent.encode());
}

pub fn remove_intent(batch: &mut Batch, key: &Key) {
    batch.delete(Family::Intents, key.to_bytes());
}

/// Turns the intent of `txn` on `key` into a version, or removes it if `commit_at` is `None`. Returns false if there is
/// no such intent.
pub fn resolve_intent(
    snapshot: &dyn Snapshot,
    batch: &mut Batch,
    key: &Key,
    txn: TxnId,
    commit_at: Option<Timestamp>,
) -> Result<bool> {
    let Some(intent) = get_intent(snapshot, key)?.filter(|intent| intent.txn == txn && intent.run_last.is_none())
    else {
        return Ok(false);
    };
    assert!(intent.lock.is_none(), "a durable lock never becomes a version");
    if let Some(at) = commit_at {
        put_version(batch, key, at, txn, intent.value.as_deref(), intent.changes_key);
    }
    remove_intent(batch, key);
    Ok(true)
}

/// All intents of a span, in the order of their keys.
pub struct Intents<'s> {
    iter: Box<dyn Iter + 's>,
    started: bool,
    start: Key,
}

impl<'s> Intents<'s> {
    pub fn new(snapshot: &'s dyn Snapshot, span: &Span) -> Result<Intents<'s>> {
        let iter = snapshot.iter(Family::Intents, &span.start, &span.end);
        Ok(Intents { iter, started: false, start: span.start.clone() })
    }

    #[expect(clippy::should_implement_trait, reason = "it may fail")]
    pub fn next(&mut self) -> Result<Option<(Key, Intent)>> {
        if self.started {
            self.iter.next()?;
        } else {
            self.started = true;
            self.iter.seek(&self.start)?;
        }
        if !self.iter.valid() {
            return Ok(None);
        }
        let intent = Intent::decode(self.iter.value())?;
        Ok(Some((self.iter.key().into(), intent)))
    }
}

impl Intent {
    pub fn encode(&self) -> Vec<u8> {
        let value = self.value.as_deref();
        let mut stored = Vec::with_capacity(32 + self.anchor.len() + value.map_or(0, <[u8]>::len));
        stored.push(FORMAT);
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        stored.push(
            flag(value.is_none(), DELETES)
                | flag(self.changes_key, CHANGES_KEY)
                | flag(self.run_last.is_some(), IS_RUN)
                | flag(self.lock.is_some(), IS_LOCK),
        );
        stored.extend_from_slice(&self.txn.0.to_be_bytes());
        stored.extend_from_slice(&self.at.0.to_be_bytes());
        stored.extend_from_slice(&self.attempt.to_be_bytes());
        stored.extend_from_slice(&self.sequence.to_be_bytes());
        put_bytes(&mut stored, &self.anchor);
        if let Some(last) = &self.run_last {
            put_bytes(&mut stored, last);
        }
        if let Some(lock) = &self.lock {
            put_bytes(&mut stored, &lock.span.start);
            put_bytes(&mut stored, &lock.span.end);
            stored.push(lock.mode as u8);
        }
        stored.extend_from_slice(value.unwrap_or_default());
        stored
    }

    pub fn decode(stored: &[u8]) -> Result<Intent> {
        Intent::decode_with(stored, Bytes::copy_from_slice)
    }

    /// Like [`Intent::decode`], but leaves a value empty instead of copying it.
    pub fn decode_without_value(stored: &[u8]) -> Result<Intent> {
        Intent::decode_with(stored, |_| Bytes::new())
    }

    fn decode_with(stored: &[u8], take_value: impl FnOnce(&[u8]) -> Bytes) -> Result<Intent> {
        let mut reader = Reader::new("an intent", stored);
        reader.expect_version(FORMAT)?;
        let flags = reader.flags(DELETES | CHANGES_KEY | IS_RUN | IS_LOCK)?;
        let txn = TxnId(reader.u64()?);
        let at = Timestamp(reader.u64()?);
        let attempt = reader.u32()?;
        let sequence = reader.u32()?;
        let anchor = Key::from(reader.bytes()?);
        let run_last = if flags & IS_RUN != 0 { Some(Key::from(reader.bytes()?)) } else { None };
        let mut lock = None;
        if flags & IS_LOCK != 0 {
            let span = Span::new(reader.bytes()?.into(), reader.bytes()?.into());
            let mode = LockMode::ALL.get(usize::from(reader.u8()?)).copied();
            let mode = mode.ok_or_else(|| reader.corrupt("has an unknown lock mode"))?;
            lock = Some(Box::new(DurableLock { span, mode }));
        }
        let deletes = flags & DELETES != 0;
        if deletes {
            reader.expect_end()?;
        }
        let value = (!deletes).then(|| take_value(reader.rest()));
        Ok(Intent { txn, at, anchor, attempt, sequence, value, changes_key: flags & CHANGES_KEY != 0, run_last, lock })
    }
}
