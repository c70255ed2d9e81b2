//! A part of a scan that a task of its own reads ahead of the consumer.

use std::sync::Arc;

use env::{Budget, Env, Reservation};
use sqlstate::{SqlError, SqlResult};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::part::{Page, Part};

/// Reading ahead leaves this fraction of the memory to the operators, however many scans are open.
const SPARED_DIVISOR: usize = 8;

/// The task stops when this is dropped, which is how a statement is cancelled.
pub struct Prefetch(mpsc::UnboundedReceiver<SqlResult<Option<Queued>>>);

/// A page with its shares of the statement's memory and of the queue.
struct Queued {
    page: Page,
    _held: Reservation,
    _room: OwnedSemaphorePermit,
}

impl Prefetch {
    pub fn has_room(memory: &Budget) -> bool {
        memory.available_bytes() >= memory.used_bytes() / (SPARED_DIVISOR - 1)
    }

    /// The task queues up to `bytes_max`. A page for which `memory` has no room waits until the queue is empty.
    pub fn start(env: &Env, mut part: Part, memory: Budget, bytes_max: u32) -> Prefetch {
        part.track_rest();
        let ((sender, receiver), room) = (mpsc::unbounded_channel(), Arc::new(Semaphore::new(bytes_max as usize)));
        env.spawn_at(env::TaskPriority::current(), "scan fragment", async move {
            let read = async {
                while let Some(page) = part.next().await? {
                    let mut held = memory.reservation();
                    let is_charged = Prefetch::has_room(&memory) && held.grow(page.bytes).is_ok();
                    let bytes = u32::try_from(page.bytes).ok().filter(|_| is_charged);
                    let room = room.clone().acquire_many_owned(bytes.map_or(bytes_max, |bytes| bytes.min(bytes_max)));
                    let queued = Queued { page, _held: held, _room: room.await.expect("it is never closed") };
                    let _consumer_is_gone = sender.send(Ok(Some(queued)));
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
        Prefetch(receiver)
    }

    /// `None` at the end.
    pub async fn next(&mut self) -> SqlResult<Option<Page>> {
        let lost = || SqlError::new(sqlstate::INTERNAL_ERROR, "the task of a scan ended without a result");
        Ok(self.0.recv().await.ok_or_else(lost)??.map(|queued| queued.page))
    }
}
