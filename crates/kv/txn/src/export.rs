//! Exporting the versions of a span, for backups (protocol.md, rule 41).

use rpc::range::{ExportReply, ExportRequest, RangeBody, RangeReply};

use crate::error::unexpected;
use crate::{TxnClient, TxnResult};

impl TxnClient {
    /// Fetches one page.
    pub async fn export(&self, request: ExportRequest) -> TxnResult<ExportReply> {
        let key = request.span.start.clone();
        match self.ask(&key, RangeBody::Export(request)).await? {
            RangeReply::Exported(page) => Ok(page),
            other => Err(unexpected(&other)),
        }
    }
}
