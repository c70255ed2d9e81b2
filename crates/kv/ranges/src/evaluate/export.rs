//! Exporting the versions of a span (protocol.md, rule 41).
//!
//! Each page is a historical read (rules 12 and 17). It waits until the intents at or below its timestamp are resolved, so
//! it reads only final versions.

use keyspace::{Span, Timestamp};
use mvcc::{History, HistoryPage};
use rpc::KvResult;
use rpc::range::{ExportReply, ExportRequest, ExportedVersion};

use super::{Evaluation, engine_error};

/// The most intents in the span of one page, so that a large unresolved transaction does not make the request time out.
pub(super) const PAGE_INTENTS_MAX: usize = 4000;

pub async fn export(request: &Evaluation<'_>, export: ExportRequest) -> KvResult<ExportReply> {
    let ExportRequest { after, at, first_key_at, .. } = export;
    if export.span.is_empty() {
        return Ok(ExportReply { versions: Vec::new(), resume: None });
    }
    loop {
        let ticket = request.admit().await?;
        let span = export.span.intersection(&request.span_at(&export.span.start)?);
        let span = request.replica.intents.limit_span(span, false, PAGE_INTENTS_MAX);
        let fenced = match request.fence_history(std::slice::from_ref(&span), at) {
            Ok(fenced) => fenced,
            Err(obstacle) => {
                request.wait_out(*obstacle, None).await?;
                continue;
            }
        };
        let (env, snapshot, within) = (&request.shared.env, fenced.snapshot(), span.clone());
        let (history, bytes_max) = (History { after, at, first_key_at }, env.knobs().scan_page_bytes);
        let page = env.blocking(move || mvcc::read_history(&*snapshot, &within, history, bytes_max)).await;
        let page = page.map_err(engine_error)?;
        // Garbage collection removes only versions at or below the threshold.
        let oldest = after.map_or(at, |after| Timestamp(after.0.saturating_add(1)));
        if fenced.confirm(&ticket, oldest).await? {
            return Ok(reply(&export, span, page));
        }
    }
}

/// `covered` is the part of the request's span that the page was read from.
fn reply(export: &ExportRequest, covered: Span, page: HistoryPage) -> ExportReply {
    let versions = page.versions.into_iter().map(|(key, at, value)| ExportedVersion { key, at, value }).collect();
    let (start, first_key_at) = page.resume.unwrap_or((covered.end, export.at));
    let span = Span::new(start, export.span.end.clone());
    let resume = (!span.is_empty()).then_some(ExportRequest { span, after: export.after, at: export.at, first_key_at });
    ExportReply { versions, resume }
}
