//! Exports in the fake. Its pages are tiny, so that callers have to resume, also within the versions of one key.

use keyspace::{Span, SpanSet};
use rpc::range::{ExportReply, ExportRequest, ExportedVersion, RangeReply, ReadRequest};

use super::{Outcome, Store, Version};

const PAGE_VERSIONS: usize = 5;

impl Store {
    pub fn export(&mut self, range: &SpanSet, request: &ExportRequest) -> Outcome<RangeReply> {
        let own = range.span_at(&request.span.start).expect("an export begins in its range");
        let (span, at) = (request.span.intersection(own), request.at);
        self.prepare_read(
            &ReadRequest { at, txn: None, reads: Vec::new(), lock: None, bytes_max: 0, layer: None },
            &span,
        )?;
        let mut wanted = self.versions.range(span.start.clone()..span.end.clone()).flat_map(|(key, versions)| {
            let newest = if *key == request.span.start { request.first_key_at } else { at };
            let older = versions.iter().filter(move |version| version.at <= newest);
            let is_wanted = move |(position, version): &(usize, &Version)| match request.after {
                Some(after) => version.at > after,
                None => *position == 0 && version.value.is_some(),
            };
            let exported = move |(_, version): (usize, &Version)| ExportedVersion {
                key: key.clone(),
                at: version.at,
                value: version.value.clone(),
            };
            older.enumerate().filter(is_wanted).map(exported)
        });
        let versions = wanted.by_ref().take(PAGE_VERSIONS).collect();
        let (start, first_key_at) = wanted.next().map_or((span.end, at), |next| (next.key, next.at));
        let span = Span::new(start, request.span.end.clone());
        let resume = (!span.is_empty()).then(|| ExportRequest { span, first_key_at, ..request.clone() });
        Ok(RangeReply::Exported(ExportReply { versions, resume }))
    }
}
