//! A task that works ahead of its consumer, within the statement's memory.

use std::sync::Arc;

use env::{Budget, Reservation};
use sqlstate::{SqlError, SqlResult};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::Context;

/// A task stops working ahead at this much, or at this fraction of the statement's free memory.
const AHEAD_BYTES_MAX: usize = 8 << 20;
const AHEAD_MEMORY_DIVISOR: usize = 32;

/// The free memory that it takes to start a task: about two pages.
const SPARE_BYTES_MIN: usize = 4 << 20;

/// Working ahead leaves this fraction of the memory to the operators, however many tasks there are.
const SPARED_DIVISOR: usize = 8;

/// Work that can be done by the consumer's task or by another. It must not hold the transaction, which could then not commit.
pub trait Producer: Send + 'static {
    type Item: Send + 'static;

    /// `None` at the end.
    fn produce(&mut self) -> impl Future<Output = SqlResult<Option<Self::Item>>> + Send;

    /// An estimate of the item's memory.
    fn bytes(item: &Self::Item) -> usize;

    /// Called before the work moves to another task. See [`txn::Scan::track_rest`].
    fn track_rest(&self);
}

/// The task stops when this is dropped, which is how a statement is cancelled.
pub struct Prefetch<T>(mpsc::UnboundedReceiver<SqlResult<Option<Queued<T>>>>);

/// An item with its shares of the statement's memory and of the queue.
struct Queued<T> {
    item: T,
    _held: Reservation,
    _room: OwnedSemaphorePermit,
}

/// Whether an operator with so many `running` tasks may start another. Without memory to spare, or beside other operators that
/// share its requests, it works on the consumer's task.
pub fn may_start(ctx: &Context, running: usize) -> bool {
    let (knobs, memory) = (ctx.shared.env.knobs(), &ctx.shared.memory);
    knobs.caches.has(env::Caching::ScanTasks)
        && !ctx.txn().reads().shares_requests()
        && running < knobs.scan_tasks
        && memory.available_bytes() >= SPARE_BYTES_MIN
        && has_room(memory)
}

fn has_room(memory: &Budget) -> bool {
    memory.available_bytes() >= memory.used_bytes() / (SPARED_DIVISOR - 1)
}

impl<T: Send + 'static> Prefetch<T> {
    /// An item for which the memory has no room waits until the queue is empty.
    pub fn start<P: Producer<Item = T>>(ctx: &Context, mut producer: P) -> Prefetch<T> {
        producer.track_rest();
        let memory = ctx.shared.memory.clone();
        let bytes_max = (memory.available_bytes() / AHEAD_MEMORY_DIVISOR).clamp(1, AHEAD_BYTES_MAX) as u32;
        let ((sender, receiver), room) = (mpsc::unbounded_channel(), Arc::new(Semaphore::new(bytes_max as usize)));
        ctx.shared.env.spawn_at(env::TaskPriority::current(), "scan fragment", async move {
            let work = async {
                while let Some(item) = producer.produce().await? {
                    let (mut held, bytes) = (memory.reservation(), P::bytes(&item));
                    let is_charged = has_room(&memory) && held.grow(bytes).is_ok();
                    let bytes = u32::try_from(bytes).ok().filter(|_| is_charged);
                    let room = room.clone().acquire_many_owned(bytes.map_or(bytes_max, |bytes| bytes.min(bytes_max)));
                    let queued = Queued { item, _held: held, _room: room.await.expect("it is never closed") };
                    let _consumer_is_gone = sender.send(Ok(Some(queued)));
                    // A range on this node responds without suspending the task.
                    tokio::task::yield_now().await;
                }
                Ok(None)
            };
            tokio::select! {
                biased;
                () = sender.closed() => {}
                end = work => drop(sender.send(end)),
            }
        });
        Prefetch(receiver)
    }

    /// `None` at the end.
    pub async fn next(&mut self) -> SqlResult<Option<T>> {
        let lost = || SqlError::new(sqlstate::INTERNAL_ERROR, "the task of a scan ended without a result");
        Ok(self.0.recv().await.ok_or_else(lost)??.map(|queued| queued.item))
    }
}
