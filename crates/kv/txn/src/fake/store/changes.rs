//! Committed changes in the fake. A page has all changes of the first span that are in the range.

use keyspace::{Span, SpanSet};
use rpc::range::{ChangesReply, ChangesRequest, KeyChange, RangeReply, ReadRequest};

use super::{Outcome, Store};

impl Store {
    pub fn changes(&mut self, range: &SpanSet, request: &ChangesRequest) -> Outcome<RangeReply> {
        let (first, others) = request.spans.split_first().expect("a request has spans");
        let own = range.span_at(&first.start).expect("the first span begins in the range");
        let (span, at) = (first.intersection(own), request.at);
        self.prepare_read(
            &ReadRequest { at, txn: None, reads: Vec::new(), lock: None, bytes_max: 0, layer: None },
            &span,
        )?;
        let mut changes = Vec::new();
        for (key, versions) in self.versions.range(span.start.clone()..span.end.clone()) {
            for (position, version) in versions.iter().enumerate() {
                if request.after < version.at && version.at <= at {
                    let old = versions.get(position + 1).and_then(|older| older.value.clone());
                    changes.push(KeyChange { key: key.clone(), at: version.at, old, new: version.value.clone() });
                }
            }
        }
        let rest = Some(Span::new(span.end, first.end.clone())).filter(|rest| !rest.is_empty());
        let spans: Vec<Span> = rest.into_iter().chain(others.iter().cloned()).collect();
        let resume = (!spans.is_empty()).then_some(ChangesRequest { spans, ..*request });
        Ok(RangeReply::Changed(ChangesReply { changes, resume }))
    }
}
