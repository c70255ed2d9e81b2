//! A part of a scan that a task of its own reads ahead of the consumer.

use std::sync::Arc;

use catalog::{SqlError, SqlResult};
use env::Env;
use tokio::sync::{Semaphore, mpsc};

use super::part::{Page, Part};

/// The task stops when this is dropped, which is how a statement is cancelled.
pub struct Prefetch {
    pages: mpsc::UnboundedReceiver<SqlResult<Option<Page>>>,
    /// A permit for each byte that may still be queued.
    room: Arc<Semaphore>,
    bytes_max: usize,
}

impl Prefetch {
    /// The task pauses when it has queued `bytes_max`, and has read one more page.
    pub fn start(env: &Env, mut part: Part, bytes_max: usize) -> Prefetch {
        part.track_rest();
        let ((sender, pages), room) = (mpsc::unbounded_channel(), Arc::new(Semaphore::new(bytes_max)));
        let prefetch = Prefetch { pages, room: room.clone(), bytes_max };
        env.spawn("scan fragment", async move {
            let read = async {
                while let Some(page) = part.next().await? {
                    let bytes = u32::try_from(page.bytes.min(bytes_max)).expect("a queue is smaller than 4 GiB");
                    room.acquire_many(bytes).await.expect("it is never closed").forget();
                    let _consumer_is_gone = sender.send(Ok(Some(page)));
                    // A range on this node responds without suspending the task.
                    tokio::task::yield_now().await;
                }
                Ok(None)
            };
            tokio::select! {
                biased;
                () = sender.closed() => {}
                end = read => drop(sender.send(end)),
            }
        });
        prefetch
    }

    /// The memory of the queued pages.
    pub fn bytes(&self) -> usize {
        self.bytes_max - self.room.available_permits()
    }

    /// `None` at the end.
    pub async fn next(&mut self) -> SqlResult<Option<Page>> {
        let lost = || SqlError::new(sqlstate::INTERNAL_ERROR, "the task of a scan ended without a result");
        let page = self.pages.recv().await.ok_or_else(lost)??;
        self.room.add_permits(page.as_ref().map_or(0, |page| page.bytes.min(self.bytes_max)));
        Ok(page)
    }
}
