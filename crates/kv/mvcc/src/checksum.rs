//! A checksum of some spans, for consistency checks. It covers the versions that are visible above a threshold, which
//! are all of them if that is zero, and the intents and records of undecided transactions.

use keyspace::{Span, SpanSet, Timestamp};
use storage::{Family, Snapshot, entries_end};

use crate::version::{decode_head, split_data_key};
use crate::{Intents, Record, Result, records};

pub fn checksum(snapshot: &dyn Snapshot, spans: &SpanSet, threshold: Timestamp) -> Result<u64> {
    let mut hash = Fnv::new();
    for span in spans {
        add_span(&mut hash, snapshot, span, threshold)?;
    }
    Ok(hash.0)
}

fn add_span(hash: &mut Fnv, snapshot: &dyn Snapshot, span: &Span, threshold: Timestamp) -> Result<()> {
    let mut iter = snapshot.iter(Family::Data, &span.start, &entries_end(&span.end));
    let mut covered: Option<Vec<u8>> = None;
    iter.seek(&span.start)?;
    while iter.valid() {
        let (key, at) = split_data_key(iter.key())?;
        if span.contains(key) {
            let is_hidden = at <= threshold && covered.as_deref() == Some(key);
            let is_old_deletion = at <= threshold && decode_head(at, iter.value())?.deleted;
            if !is_hidden && !is_old_deletion {
                hash.part(iter.key());
                hash.part(iter.value());
            }
            if at <= threshold && !is_hidden {
                covered = Some(key.to_vec());
            }
        }
        iter.next()?;
    }
    let mut intents = Intents::new(snapshot, span)?;
    while let Some((key, intent)) = intents.next()? {
        hash.part(&key);
        hash.part(&intent.encode());
    }
    for (anchor, txn, record) in records(snapshot, span)? {
        if matches!(record, Record::Pending | Record::Prepared | Record::Staging { .. }) {
            hash.part(&anchor);
            hash.part(&txn.0.to_be_bytes());
            hash.part(&record.encode());
        }
    }
    Ok(())
}

/// 64-bit FNV-1a, chosen because it is stable across platforms and releases.
struct Fnv(u64);

impl Fnv {
    fn new() -> Fnv {
        Fnv(0xcbf2_9ce4_8422_2325)
    }

    fn part(&mut self, bytes: &[u8]) {
        self.bytes(&(bytes.len() as u64).to_be_bytes());
        self.bytes(bytes);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}
