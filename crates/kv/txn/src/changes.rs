//! Reading the changes of spans, for change streams (protocol.md, rule 41).

use keyspace::{Key, Span};
use rpc::leader::Backoff;
use rpc::range::{ChangesReply, ChangesRequest, RangeBody, RangeReply};

use crate::error::unexpected;
use crate::{TxnClient, TxnResult};

impl TxnClient {
    /// Fetches one page.
    pub async fn changes(&self, request: ChangesRequest) -> TxnResult<ChangesReply> {
        let key = request.spans.first().map_or(Key::MIN, |span| span.start.clone());
        match self.ask(&key, RangeBody::Changes(request)).await? {
            RangeReply::Changed(mut page) => {
                // The range of a branch cannot tell that a deleted row never existed.
                page.changes.retain(|change| change.old.is_some() || change.new.is_some());
                Ok(page)
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Divides sorted spans among the ranges that the range cache knows, so that those can be read in parallel.
    pub async fn by_range(&self, spans: &[Span]) -> TxnResult<Vec<Vec<Span>>> {
        debug_assert!(spans.is_sorted_by(|a, b| a.start <= b.start), "a range would skip a span that is out of order");
        let spans: Vec<Span> = spans.iter().filter(|span| !span.is_empty()).cloned().collect();
        let shares = self.shared.router.divide(spans, &mut Backoff::new()).await.map_err(|(_, error)| error)?;
        Ok(shares.into_iter().map(|(_, share)| share).collect())
    }
}
