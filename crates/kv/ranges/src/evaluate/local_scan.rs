//! Reads of many rows for this node's own gateway, which sees each row where it is stored. The steps are those of `fence.rs`.

use columnar::BlockPage;
use env::buggify;
use keyspace::{Key, Span};
use mvcc::{Row, Visit};
use rpc::KvResult;
use rpc::local::{LocalGets, LocalPage, LocalScan, RowVisitor, ValueVisitor};

use super::fence::{Covered, Fenced};
use super::page::{Page, ROW_OVERHEAD, RowFilter, Walk};
use super::point::{has_writer, ticket_at_once};
use super::prefetch::{has_columns, reads_from_disk};
use super::read::{is_short, span_of_page};
use super::{Evaluation, engine_error};
use crate::replica::leadership::Ticket;
use crate::replica::timestamp_cache::Read;

/// Fences the span of the next page, and calls `read` with it. `None` if the page would have to wait, or to merge intents.
fn page_at_once(
    request: &Evaluation<'_>,
    LocalScan { scan, at, txn }: LocalScan<'_>,
    read: impl FnOnce(&Fenced<'_>, &Ticket, &Span) -> KvResult<Option<LocalPage>>,
) -> KvResult<Option<LocalPage>> {
    debug_assert!(scan.program.is_none() && !scan.span.is_empty());
    let (replica, env) = (&request.replica, &request.shared.env);
    let Some(ticket) = ticket_at_once(request) else { return Ok(None) };
    if !replica.descriptor().spans.contains_span(&scan.span) || buggify!(env, "fast_path_declined", 0.3) {
        return Ok(None);
    }
    let mut narrowing = is_short(scan).then(|| RowFilter::new(None)).transpose()?;
    let span = span_of_page(request, &ticket, scan, at, env.knobs().scan_page_bytes, narrowing.as_mut(), &mut 0)?;
    let has_own_intents = || txn.is_some_and(|txn| !replica.intents.of_txn(&span, txn, 1).is_empty());
    let look = || if request.obstacle(&span, at, txn).is_some() || has_own_intents() { Err(()) } else { Ok(()) };
    let Ok((fenced, ())) = request.fence(Read { at, reader: txn }, [Covered::Span(&span)], look) else {
        return Ok(None);
    };
    let Some(page) = read(&fenced, &ticket, &span)? else { return Ok(None) };
    Ok(fenced.confirm_at_once(&ticket, at)?.then_some(page))
}

/// If the result is `None`, the blocks in `page` are invalid.
pub fn blocks_at_once(
    request: &Evaluation<'_>,
    scan: LocalScan<'_>,
    page: &mut BlockPage,
) -> KvResult<Option<LocalPage>> {
    if reads_from_disk(request) && !has_columns(request, scan.scan) {
        return Ok(None);
    }
    page_at_once(request, scan, |_, ticket, span| Page::read_blocks(request, Some(*ticket), scan, span, page).map(Some))
}

/// `None` also if `visit` has refused a row.
pub fn scan_at_once(
    request: &Evaluation<'_>,
    scan: LocalScan<'_>,
    visit: RowVisitor<'_>,
) -> KvResult<Option<LocalPage>> {
    if reads_from_disk(request) {
        return Ok(None);
    }
    page_at_once(request, scan, |fenced, ticket, span| visit_rows(fenced, ticket, scan, span, visit))
}

fn visit_rows(
    fenced: &Fenced<'_>,
    ticket: &Ticket,
    LocalScan { scan, at, .. }: LocalScan<'_>,
    span: &Span,
    visit: RowVisitor<'_>,
) -> KvResult<Option<LocalPage>> {
    let request = fenced.request();
    let bytes_max = request.shared.env.knobs().scan_page_bytes;
    let (mut rows, mut is_refused) = (0, false);
    let visit_row = |row: Row<'_>| {
        if !visit(row.key, row.value) {
            is_refused = true;
            return Ok(Visit::StopBefore);
        }
        rows += 1;
        Ok(Visit::Take { bytes: row.key.len() + row.value.len() + ROW_OVERHEAD })
    };
    let (empty, latest) = (fenced.empty_spans(ticket), fenced.latest());
    let (resume, visited) =
        Walk { request, empty: &empty, snapshot: &latest, at, bytes_max }.page(scan, span, visit_row)?;
    let page = LocalPage { rows: rows as u64, bytes: (visited - rows * ROW_OVERHEAD) as u64, resume };
    Ok((!is_refused).then_some(page))
}

/// Reads the leading keys that are in the range, and returns their count. `None` if one would have to wait, or if `visit` has
/// refused a row.
pub fn gets_at_once(
    request: &Evaluation<'_>,
    LocalGets { keys, at, txn }: LocalGets<'_>,
    visit: ValueVisitor<'_>,
) -> KvResult<Option<usize>> {
    let Some(ticket) = ticket_at_once(request) else { return Ok(None) };
    let (descriptor, reader) = (request.replica.descriptor(), &request.shared.reader);
    let Some(span) = keys.first().and_then(|key| descriptor.spans.span_at(key)) else { return Ok(None) };
    let is_inside = |key: &&Key| span.start <= **key && **key < span.end || descriptor.spans.contains(key);
    let keys = &keys[..keys.iter().take_while(is_inside).count()];
    if reader.needs_prefetch() && !keys.iter().all(|key| reader.has_cached(key))
        || buggify!(&request.shared.env, "fast_path_declined", 0.3)
    {
        return Ok(None);
    }
    let look = || keys.iter().find(|key| has_writer(request, key, at, txn)).map_or(Ok(()), Err);
    let Ok((fenced, ())) = request.fence(Read { at, reader: txn }, keys.iter().map(Covered::Key), look) else {
        return Ok(None);
    };
    let latest = fenced.latest();
    let mut lookups = latest.lookups();
    for (position, key) in keys.iter().enumerate() {
        let value = mvcc::get_in_place(&mut lookups, key, at).map_err(engine_error)?;
        if value.is_some_and(|value| !visit(position, value)) {
            return Ok(None);
        }
    }
    Ok(fenced.confirm_at_once(&ticket, at)?.then_some(keys.len()))
}
