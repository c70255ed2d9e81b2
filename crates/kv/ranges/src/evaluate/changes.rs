//! Reading the changes of some spans for a change stream (protocol.md, rule 41).
//!
//! It is a historical read like an export. The leader's recent writes name the keys to read, so that the cost follows the
//! change. The spans are scanned only if that list does not reach back far enough.

use keyspace::{Key, Span, Timestamp};
use mvcc::{ChangePage, Interval};
use rpc::KvResult;
use rpc::range::{ChangesReply, ChangesRequest, KeyChange};

use super::export::PAGE_INTENTS_MAX;
use super::fence::Fenced;
use super::{Evaluation, engine_error};

/// The most keys that one page takes from the recent writes.
const PAGE_KEYS_MAX: usize = 4096;

pub async fn changes(request: &Evaluation<'_>, wanted: ChangesRequest) -> KvResult<ChangesReply> {
    let Some((first, last)) = wanted.spans.first().zip(wanted.spans.last()) else {
        return Ok(ChangesReply { changes: Vec::new(), resume: None });
    };
    let (replica, interval) = (&request.replica, Interval { after: wanted.after, at: wanted.at });
    loop {
        let ticket = request.admit().await?;
        let hull = Span::new(first.start.clone(), last.end.clone()).intersection(&request.span_at(&first.start)?);
        let hull = replica.intents.limit_span(hull, false, PAGE_INTENTS_MAX);
        let mut spans = within(&wanted.spans, &hull);
        replica.recent_writes.follow(wanted.stream, wanted.after, wanted.at);
        let fenced = match request.fence_history(&spans, wanted.at) {
            Ok(fenced) => fenced,
            Err(obstacle) => {
                request.wait_out(*obstacle, None).await?;
                continue;
            }
        };
        let mut end = hull.end;
        if let Some((keys, is_complete)) =
            replica.recent_writes.keys_changed(&spans, wanted.after, wanted.at, PAGE_KEYS_MAX)
        {
            end = keys.last().filter(|_| !is_complete).map_or(end, Key::successor);
            spans = keys.into_iter().map(Span::point).collect();
        }
        let page = read(&fenced, spans, interval, (first.start.clone(), wanted.first_key_at)).await?;
        // Garbage collection keeps the versions above the threshold, and the one that is visible at it.
        if fenced.confirm(&ticket, Timestamp(wanted.after.0.saturating_add(1))).await? {
            return Ok(reply(&wanted, end, page));
        }
    }
}

async fn read(
    fenced: &Fenced<'_>,
    spans: Vec<Span>,
    interval: Interval,
    from: (Key, Timestamp),
) -> KvResult<ChangePage> {
    if spans.is_empty() {
        return Ok(ChangePage::default());
    }
    let (env, snapshot) = (&fenced.request().shared.env, fenced.snapshot());
    let bytes_max = env.knobs().scan_page_bytes;
    let page = env.blocking(move || mvcc::read_changes(&*snapshot, &spans, interval, (&from.0, from.1), bytes_max));
    page.await.map_err(engine_error)
}

fn within(spans: &[Span], bounds: &Span) -> Vec<Span> {
    spans.iter().filter(|span| span.overlaps(bounds)).map(|span| span.intersection(bounds)).collect()
}

/// `end` is the end of the part of the request's spans that the page was read from.
fn reply(wanted: &ChangesRequest, end: Key, page: ChangePage) -> ChangesReply {
    let changes = page.changes.into_iter().map(|(key, at, old, new)| KeyChange { key, at, old, new }).collect();
    let (start, first_key_at) = page.resume.unwrap_or((end, wanted.at));
    let spans = within(&wanted.spans, &Span::new(start, Key::MAX));
    ChangesReply { changes, resume: (!spans.is_empty()).then_some(ChangesRequest { spans, first_key_at, ..*wanted }) }
}
