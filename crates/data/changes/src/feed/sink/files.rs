//! Files of one message per line, in a folder or a bucket. Their names sort in the order of the messages.

use bytes::Bytes;
use env::BoxFuture;
use external::Store;
use sqlstate::SqlResult;

use super::message::{Message, SendError, Sink};
use crate::service::Service;

/// An empty file. Hadoop, Spark and shell patterns pass over a name that begins with a dot.
const PROBE: &str = ".cairn-probe";

pub(super) struct Files {
    store: Store,
    run: String,
    written: u64,
}

impl Files {
    pub fn new(service: &Service, url: &str, run: &str) -> SqlResult<Files> {
        Ok(Files { store: Store::of_url(url, service.external_dir.as_ref(), true)?, run: run.to_owned(), written: 0 })
    }
}

impl Sink for Files {
    fn name(&self) -> &str {
        self.store.name()
    }

    fn probe(&mut self) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move {
            self.store.put(PROBE, Bytes::new()).await?;
            // A feed does not need the right to delete.
            if let Err(error) = self.store.delete(PROBE).await {
                tracing::debug!(%error, "the probe of a change feed stays at its destination");
            }
            Ok(())
        })
    }

    fn send<'a>(&'a mut self, _first: u64, batch: &'a [Message]) -> BoxFuture<'a, Result<(), SendError>> {
        Box::pin(async move {
            let lines: String = batch.iter().map(|message| message.to_json() + "\n").collect();
            self.store.put(&format!("{}-{:010}.ndjson", self.run, self.written), lines.into()).await?;
            self.written += 1;
            Ok(())
        })
    }
}
