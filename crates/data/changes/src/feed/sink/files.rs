//! Files of one message per line, in a folder or a bucket. Their names sort in the order of the messages.

use async_trait::async_trait;
use external::Store;
use sqlstate::SqlResult;

use super::message::{Message, Sink};
use crate::service::Service;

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

#[async_trait]
impl Sink for Files {
    fn name(&self) -> &str {
        self.store.name()
    }

    async fn send(&mut self, batch: &[Message]) -> SqlResult<()> {
        if !batch.is_empty() {
            let lines: String = batch.iter().map(|message| message.to_json() + "\n").collect();
            self.store.put(&format!("{}-{:010}.ndjson", self.run, self.written), lines.into()).await?;
            self.written += 1;
        }
        Ok(())
    }
}
