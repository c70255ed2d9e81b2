//! `SKIP LOCKED`: finding and locking the first available rows in one request (rule 38).
//!
//! Only the rows that are returned count as read. So the request neither raises the timestamp cache over the rows that it
//! passes nor waits for their writers, and consumers of a queue push no commit of each other or of a producer.

use std::collections::BTreeSet;

use env::probe;
use keyspace::branch::INHERITED;
use keyspace::{Key, Span, Timestamp};
use mvcc::{Limits, Row, Visit};
use rpc::KvResult;
use rpc::branch::LayerRow;
use rpc::range::{Candidates, KeyValue, ReadReply, ReadResult, ScanOp, SkipLockedRequest};

use super::fence::Covered;
use super::lock::BRIEF_WAIT;
use super::page::{Failure, ROW_OVERHEAD, RowFilter, VISITED_BYTES_MAX, direction, scan_occupied, split_before};
use super::{Evaluation, Obstacle, engine_error, layer};
use crate::replica::leadership::Ticket;
use crate::replica::locks::Taken;
use crate::replica::timestamp_cache::Read;

pub async fn lock_available(request: &Evaluation<'_>, wanted: SkipLockedRequest) -> KvResult<ReadReply> {
    let below = wanted.layer.as_ref().map_or(&[][..], |layer| &layer.below[..]);
    let oldest = wanted.layer.as_ref().map_or(wanted.at, |layer| wanted.at.min(Timestamp(layer.linked_at)));
    loop {
        let ticket = request.admit().await?;
        let inherited: BTreeSet<&[u8]> = below.iter().map(|row| &row.key[..]).collect();
        let locker = Locker { request, wanted: &wanted, inherited };
        // The id is read before the first lock is taken, so that the commit notices if the table is lost meanwhile.
        let (lock_table, results) = match &wanted.candidates {
            Candidates::Keys { keys, rows_max } => {
                request.check_keys_inside(keys)?;
                (request.replica.locks.common_table_id(wanted.txn, keys), locker.lock_keys(keys, *rows_max)?)
            }
            Candidates::Scan(scan) => {
                request.check_span_inside(&scan.span)?;
                let ids = request.replica.locks.table_ids(wanted.txn);
                let part = ScanOp { span: ids.limit_span(scan.span.clone(), scan.reverse), ..scan.clone() };
                if !env::sabotage("skip_committed_intents") {
                    locker.settle_intents(&part).await?;
                }
                let mut result = locker.scan_between(&ticket, &part, below)?;
                if part.span != scan.span {
                    result.resume = Some(rest_after(scan, &part.span, result.resume));
                }
                (ids.at(&part.span.start), vec![result])
            }
        };
        let overwritten_at = layer::overwritten_at(request, wanted.layer.as_deref(), wanted.at)?;
        request.replica.check_gc_threshold(oldest)?;
        if request.confirm(&ticket).await {
            return Ok(ReadReply { results, lock_table, overwritten_at, ..ReadReply::default() });
        }
    }
}

/// The rest of a scan that was limited to `part`, of which `unread` is left.
fn rest_after(scan: &ScanOp, part: &Span, unread: Option<Span>) -> Span {
    match scan.reverse {
        true => Span::new(scan.span.start.clone(), unread.map_or_else(|| part.start.clone(), |unread| unread.end)),
        false => Span::new(unread.map_or_else(|| part.end.clone(), |unread| unread.start), scan.span.end.clone()),
    }
}

struct Locker<'l> {
    request: &'l Evaluation<'l>,
    wanted: &'l SkipLockedRequest,
    /// The keys that have a row in the bases of a branch.
    inherited: BTreeSet<&'l [u8]>,
}

impl Locker<'_> {
    /// An intent may belong to a commit that was acknowledged, whose rows must be found. Transactions that stay undecided
    /// for [`BRIEF_WAIT`] are passed over (rule 23).
    async fn settle_intents(&self, scan: &ScanOp) -> KvResult<()> {
        let (request, txn) = (self.request, Some(self.wanted.txn));
        let env = &request.shared.env;
        let (mut passed_over, mut deadline) = (Vec::new(), None);
        while let Some((key, intent)) =
            request.replica.intents.foreign_in(&scan.span, self.wanted.at, txn, &passed_over)
        {
            let holder = intent.txn;
            let settled = request.wait_out(Obstacle::Intent { key, intent, until: scan.span.end.clone() }, txn);
            let left = deadline.get_or_insert_with(|| env.now() + BRIEF_WAIT).since(env.now());
            match env.timeout(left, settled).await {
                Some(outcome) => outcome?,
                None => {
                    probe!("passed_over_an_undecided_transaction");
                    passed_over.push(holder);
                }
            }
        }
        Ok(())
    }

    /// Tries the inherited rows, and the stored rows between them, in the order of the scan.
    fn scan_between(&self, ticket: &Ticket, scan: &ScanOp, inherited: &[LayerRow]) -> KvResult<ReadResult> {
        let mut program = RowFilter::new(scan.program.as_ref())?;
        let (mut rows, mut rest) = (Vec::new(), scan.span.clone());
        let is_full = |found: usize| scan.rows_max > 0 && found as u64 >= scan.rows_max;
        let part =
            |span, found: usize| ScanOp { span, rows_max: scan.rows_max.saturating_sub(found as u64), ..scan.clone() };
        for row in inherited {
            let key = Key::new(row.key.clone());
            if !rest.contains(&key) || layer::is_overwritten(&self.request.latest(), &key, Timestamp::MAX)? {
                continue;
            }
            let (before, from_key) = split_before(&rest, &key, scan.reverse);
            let stored = self.scan(ticket, &part(before, rows.len()), &mut program)?;
            rows.extend(stored.rows);
            if stored.resume.is_some() || is_full(rows.len()) {
                let unread = stored.resume.unwrap_or(from_key);
                if scan.reverse {
                    rest.end = unread.end
                } else {
                    rest.start = unread.start
                }
                return Ok(ReadResult { rows, resume: Some(rest), filtered: 0 });
            }
            rest = split_before(&rest, &key, !scan.reverse).0;
            if let Some(value) = program.pass(&key, &row.value().unwrap_or_default())?
                && self.try_lock(&key, INHERITED)?
            {
                rows.push(KeyValue { key, value, at: INHERITED });
            }
            if is_full(rows.len()) {
                return Ok(ReadResult { rows, resume: Some(rest).filter(|rest| !rest.is_empty()), filtered: 0 });
            }
        }
        let stored = self.scan(ticket, &part(rest, rows.len()), &mut program)?;
        rows.extend(stored.rows);
        Ok(ReadResult { rows, ..stored })
    }

    fn scan(&self, ticket: &Ticket, scan: &ScanOp, program: &mut RowFilter) -> KvResult<ReadResult> {
        if scan.span.is_empty() {
            return Ok(ReadResult::default());
        }
        let shared = self.request.shared;
        let empty = self.request.replica.empty_spans.view(ticket);
        let latest = self.request.latest();
        let (mut rows, mut visited) = (Vec::new(), 0);
        let visit = |row: Row<'_>| {
            if visited >= VISITED_BYTES_MAX {
                return Ok(Visit::StopBefore);
            }
            visited += row.key.len() + row.value.len() + ROW_OVERHEAD;
            if row.at > self.wanted.at {
                return Ok(Visit::Drop);
            }
            let Some(value) = program.pass(row.key, row.value).map_err(Failure)? else { return Ok(Visit::Drop) };
            let key = Key::from(row.key);
            if !self.try_lock(&key, row.at).map_err(Failure)? {
                return Ok(Visit::Drop);
            }
            let bytes = key.len() + value.len() + ROW_OVERHEAD;
            rows.push(KeyValue { key, value, at: row.at });
            Ok(Visit::Take { bytes })
        };
        let limits = Limits { rows: scan.rows_max, bytes: shared.env.knobs().scan_page_bytes };
        // The newest versions: a row that was changed above the timestamp is skipped in any case.
        let resume = scan_occupied(&empty, &latest, &scan.span, Timestamp::MAX, direction(scan), limits, visit)?;
        Ok(ReadResult { rows, resume, filtered: 0 })
    }

    fn lock_keys(&self, keys: &[Key], rows_max: u64) -> KvResult<Vec<ReadResult>> {
        let (mut results, mut locked) = (Vec::new(), 0);
        for key in keys {
            if locked == rows_max {
                break;
            }
            let mut result = ReadResult::default();
            if let Some(at) = self.newest_version(key)?.filter(|at| *at <= self.wanted.at)
                && self.try_lock(key, at)?
            {
                result.rows.push(KeyValue { key: key.clone(), value: bytes::Bytes::new(), at });
                locked += 1;
            }
            results.push(result);
        }
        Ok(results)
    }

    /// Locks the row if no other transaction has locked it or is writing it, and `version` is still its newest version.
    /// The row then counts as read at the request's timestamp, by the handshake of rule 12.
    fn try_lock(&self, key: &Key, version: Timestamp) -> KvResult<bool> {
        let (replica, SkipLockedRequest { at, txn, mode, .. }) = (&self.request.replica, self.wanted);
        if self.is_being_written(key) {
            return Ok(false);
        }
        let taken = self.request.lock_unless_busy(*txn, key, *mode)?;
        if !taken.is_ok() {
            return Ok(false);
        }
        let look = || if self.is_being_written(key) { Err(()) } else { Ok(()) };
        let fenced = self.request.fence(Read { at: *at, reader: Some(*txn) }, [Covered::Key(key)], look);
        let is_unchanged = fenced.is_ok() && self.newest_version(key)? == Some(version);
        if !is_unchanged && taken == Taken::New {
            replica.locks.release(*txn, std::slice::from_ref(key));
        }
        Ok(is_unchanged)
    }

    fn is_being_written(&self, key: &Key) -> bool {
        let (replica, txn) = (&self.request.replica, self.wanted.txn);
        replica.in_flight.active_of_others(key, txn, false).is_some()
            || replica.intents.get(key).is_some_and(|intent| intent.txn != txn)
            || replica.intents.foreign_lock(key, txn, self.wanted.mode).is_some()
    }

    /// The timestamp of the row's newest version, unless that is a deletion.
    fn newest_version(&self, key: &Key) -> KvResult<Option<Timestamp>> {
        if self.inherited.contains(&key[..]) && !layer::is_overwritten(&self.request.latest(), key, Timestamp::MAX)? {
            return Ok(Some(INHERITED));
        }
        let newest = mvcc::get(&self.request.latest(), key, Timestamp::MAX).map_err(engine_error)?;
        Ok(newest.map(|version| version.at))
    }
}
