//! A page of a scan for this node's own gateway, which sees each row where it is stored. The steps are those of `fence.rs`.

use env::buggify;
use mvcc::{Limits, Row, Visit};
use rpc::KvResult;
use rpc::local::{LocalPage, LocalScan, RowVisitor};

use super::Evaluation;
use super::fence::Covered;
use super::page::{ROW_OVERHEAD, RowFilter, VISITED_BYTES_MAX, direction, rest_of, scan_occupied};
use super::point::ticket_at_once;
use super::prefetch::reads_from_disk;
use super::read::{NARROWED_ROWS_MAX, PAGE_INTENTS_MAX, narrow};
use crate::replica::timestamp_cache::Read;

/// `None` if the page would have to wait, or to merge intents, or if `visit` has refused a row.
pub fn scan_at_once(
    request: &Evaluation<'_>,
    LocalScan { scan, at, txn }: LocalScan<'_>,
    visit: RowVisitor<'_>,
) -> KvResult<Option<LocalPage>> {
    debug_assert!(scan.program.is_none() && !scan.span.is_empty());
    let (replica, env) = (&request.replica, &request.shared.env);
    let Some(ticket) = ticket_at_once(request) else { return Ok(None) };
    if !replica.descriptor().spans.contains_span(&scan.span)
        || reads_from_disk(request)
        || buggify!(env, "fast_path_declined", 0.3)
    {
        return Ok(None);
    }
    let limits = Limits { rows: scan.rows_max, bytes: env.knobs().scan_page_bytes };
    let span = match scan.rows_max {
        1..=NARROWED_ROWS_MAX => narrow(request, &ticket, scan, at, limits.bytes, &mut RowFilter::new(None)?, &mut 0)?,
        _ => scan.span.clone(),
    };
    let span = replica.intents.limit_span(span, scan.reverse, PAGE_INTENTS_MAX);
    let has_own_intents = || txn.is_some_and(|txn| !replica.intents.of_txn(&span, txn, 1).is_empty());
    let look = || if request.obstacle(&span, at, txn).is_some() || has_own_intents() { Err(()) } else { Ok(()) };
    let Ok((fenced, ())) = request.fence(Read { at, reader: txn }, [Covered::Span(&span)], look) else {
        return Ok(None);
    };
    let (mut rows, mut bytes, mut is_refused) = (0, 0, false);
    let visit_row = |row: Row<'_>| {
        if bytes + rows * ROW_OVERHEAD >= VISITED_BYTES_MAX {
            return Ok(Visit::StopBefore);
        }
        is_refused = !visit(row.key, row.value);
        let size = row.key.len() + row.value.len();
        (rows, bytes) = (rows + 1, bytes + size);
        Ok(if is_refused { Visit::StopBefore } else { Visit::Take { bytes: size + ROW_OVERHEAD } })
    };
    let empty = fenced.empty_spans(&ticket);
    let rest = scan_occupied(&empty, &fenced.latest(), &span, at, direction(scan), limits, visit_row)?;
    if is_refused || !fenced.confirm_at_once(&ticket, at)? {
        return Ok(None);
    }
    let resume = rest_of(scan, &span, rest);
    if let Some(rest) = resume.as_ref().filter(|_| !scan.reverse) {
        request.shared.reader.read_ahead(replica, bytes + rows * ROW_OVERHEAD, rest);
    }
    Ok(Some(LocalPage { rows: rows as u64, bytes: bytes as u64, resume }))
}
