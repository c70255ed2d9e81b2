//! Exporting the versions of a span (protocol.md, rule 41).
//!
//! Each page is a historical read (rules 12 and 17). It waits until the intents at or below its timestamp are resolved, so
//! it reads only final versions.

use keyspace::{Span, Timestamp};
use mvcc::{History, HistoryPage};
use rpc::KvResult;
use rpc::range::{ExportReply, ExportRequest, ExportedVersion};

use super::{Evaluation, Obstacle, engine_error};
use crate::replica::timestamp_cache::Read;

/// The most intents in the span of one page, so that a large unresolved transaction does not make the request time out.
pub(super) const PAGE_INTENTS_MAX: usize = 4000;

pub async fn export(request: &Evaluation<'_>, export: ExportRequest) -> KvResult<ExportReply> {
    let ExportRequest { after, at, first_key_at, .. } = export;
    if export.span.is_empty() {
        return Ok(ExportReply { versions: Vec::new(), resume: None });
    }
    loop {
        let ticket = request.admit().await?;
        request.check_keys_inside([&export.span.start])?;
        let span = export.span.intersection(&request.replica.descriptor().span);
        let span = request.replica.intents.limit_span(span, false, PAGE_INTENTS_MAX);
        if let Some(obstacle) = close_spans(request, std::slice::from_ref(&span), at) {
            request.wait_out(obstacle, None).await?;
            continue;
        }
        let (env, snapshot, within) = (&request.shared.env, request.shared.engine.snapshot(), span.clone());
        let (history, bytes_max) = (History { after, at, first_key_at }, env.knobs().scan_page_bytes);
        let page = env.blocking(move || mvcc::read_history(&*snapshot, &within, history, bytes_max)).await;
        let page = page.map_err(engine_error)?;
        // Garbage collection removes only versions at or below the threshold.
        let oldest = after.map_or(at, |after| Timestamp(after.0.saturating_add(1)));
        request.replica.check_gc_threshold(oldest)?;
        if request.confirm(&ticket).await {
            return Ok(reply(&export, span, page));
        }
    }
}

/// Forbids further commits into the spans at or below `at`, unless it returns a write that must be waited for first.
pub(super) fn close_spans(request: &Evaluation<'_>, spans: &[Span], at: Timestamp) -> Option<Obstacle> {
    let obstacle = || spans.iter().find_map(|span| request.obstacle(span, at, None));
    // A transaction that is already committing goes first and is not pushed (rule 11).
    obstacle().or_else(|| {
        for span in spans {
            request.replica.cache.raise(span, Read { at, reader: None });
        }
        obstacle()
    })
}

/// `covered` is the part of the request's span that the page was read from.
fn reply(export: &ExportRequest, covered: Span, page: HistoryPage) -> ExportReply {
    let versions = page.versions.into_iter().map(|(key, at, value)| ExportedVersion { key, at, value }).collect();
    let (start, first_key_at) = page.resume.unwrap_or((covered.end, export.at));
    let span = Span::new(start, export.span.end.clone());
    let resume = (!span.is_empty()).then_some(ExportRequest { span, after: export.after, at: export.at, first_key_at });
    ExportReply { versions, resume }
}
