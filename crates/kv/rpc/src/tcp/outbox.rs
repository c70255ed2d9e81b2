//! The sending side of a connection.
//!
//! Senders append their messages to the connection's [`Outbox`], and a flush sends all of them as one batch. Nothing waits for a
//! batch to fill, unless its sender allows that ([`Flush`]).
//!
//! The sender that flushes writes to the socket itself, without blocking. The connection's task ([`Outbox::write`])
//! takes over when the socket is full or the batch is large.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use env::sync::{Mutex, MutexGuard};
use env::{Counter, Env, Mono, TaskPriority};
use futures::task::AtomicWaker;
use tokio::sync::Notify;

use super::socket::Writer;
use crate::batch::{self, Kind};
use crate::codec::{self, Wire};
use crate::knobs;

/// A batch is closed when it reaches this size, which it can exceed by one message.
const BATCH_BYTES: usize = 256 << 10;

/// The capacity of an outbox. Beyond it requests wait, and raft messages are dropped.
pub const OUTBOX_BYTES_MAX: usize = 64 << 20;

/// A sender writes at most this much itself, because it may be a Raft thread.
const DIRECT_BYTES_MAX: usize = 64 << 10;

/// The most batches that one flush writes. The later ones have been flushed by other threads in the meantime.
const DIRECT_BATCHES_MAX: usize = 3;

/// A shorter rest of a deferral is not worth a timer.
const TIMER_RESOLUTION: Duration = Duration::from_millis(1);

/// When a message leaves. Messages keep their order, so each one takes all earlier ones with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flush {
    /// When this thread [flushes](env::cork).
    Now,
    /// With the next other message, with a full batch, or after [`knobs::MESSAGE_DEFERRAL`].
    Deferred,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotSent {
    /// The connection is gone.
    Closed,
    /// The outbox is at its capacity.
    Full,
    TooLarge {
        bytes: usize,
    },
}

/// The counters that all outboxes of a node share.
#[derive(Clone)]
pub struct Counters {
    pub messages: Counter,
    pub writes: Counter,
}

impl Counters {
    pub fn register(env: &Env) -> Counters {
        let metrics = env.metrics();
        Counters {
            messages: metrics.counter("peer_messages_sent", "Messages sent to other nodes"),
            writes: metrics.counter("peer_writes", "Batches of messages written to the connections to other nodes"),
        }
    }
}

/// The queued messages of one connection.
pub struct Outbox {
    env: Env,
    counters: Counters,
    queue: Mutex<Queue>,
    /// Notified when a full outbox has free space again, and when it is closed.
    changed: Notify,
    starts_timer: Notify,
    /// The task that reads the connection, which ends when the outbox is closed.
    reader: AtomicWaker,
    is_closed: AtomicBool,
}

#[derive(Default)]
struct Queue {
    closed_batches: VecDeque<Vec<u8>>,
    open_batch: Vec<u8>,
    /// Bytes of all batches.
    bytes: usize,
    /// The batches have been flushed, and wait only for the connection.
    is_due: bool,
    /// `None` while a thread is writing, which looks for more work when it returns the socket, and once the outbox is closed.
    writer: Option<Writer>,
    /// The connection's task, while it waits for a batch.
    task: Option<Waker>,
    /// When the oldest deferred message was queued.
    deferred_at: Option<Mono>,
    timer: Timer,
    /// A batch has left since the last call of [`Outbox::ping_if_idle`].
    has_sent: bool,
}

/// The timer of deferred messages. It runs for as long as some are queued in each period, so that their senders wake no task.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Timer {
    #[default]
    Stopped,
    Unused,
    Used,
}

impl Queue {
    /// True if there is something to send, and no thread is sending.
    fn needs_writing(&self) -> bool {
        self.writer.as_ref().is_some_and(|writer| self.is_due || !writer.is_idle())
    }
}

impl Outbox {
    pub fn new(env: Env, counters: Counters, writer: Writer) -> Arc<Outbox> {
        let queue = Mutex::new(Queue { writer: Some(writer), ..Queue::default() });
        let (changed, starts_timer, reader, is_closed) = Default::default();
        Arc::new(Outbox { env, counters, queue, changed, starts_timer, reader, is_closed })
    }

    pub fn push(
        self: &Arc<Self>,
        kind: Kind,
        id: u64,
        body: &impl Wire,
        version: u8,
        flush: Flush,
    ) -> Result<(), NotSent> {
        self.append(kind, id, flush, |bytes| codec::encode_into(body, version, bytes))
    }

    pub fn push_refusal(self: &Arc<Self>, id: u64, why: &str) -> Result<(), NotSent> {
        self.append(Kind::Refusal, id, Flush::Now, |bytes| bytes.extend_from_slice(why.as_bytes()))
    }

    /// Like `push`, but waits while the outbox is full.
    pub async fn push_when_room(
        self: &Arc<Self>,
        kind: Kind,
        id: u64,
        body: &impl Wire,
        version: u8,
        flush: Flush,
    ) -> Result<(), NotSent> {
        loop {
            let changed = self.changed.notified();
            match self.push(kind, id, body, version, flush) {
                Err(NotSent::Full) => changed.await,
                sent => return sent,
            }
        }
    }

    /// Sends a ping if nothing has been sent since the last call. If messages are queued, it sends those instead: the thread that
    /// has postponed their flush may be stalled.
    pub fn ping_if_idle(self: &Arc<Self>) {
        let mut queue = self.queue.lock();
        let (has_sent, is_empty) = (std::mem::take(&mut queue.has_sent), queue.bytes == 0);
        drop(queue);
        match (has_sent, is_empty) {
            (true, _) => {}
            (false, true) => {
                let _peer_is_gone = self.append(Kind::Ping, 0, Flush::Now, |_| {});
            }
            (false, false) => self.flush(),
        }
    }

    /// Ends the connection. Queued messages may be lost.
    pub fn close(&self) {
        let mut queue = self.queue.lock();
        self.is_closed.store(true, Ordering::Release);
        queue.writer = None;
        let task = queue.task.take();
        drop(queue);
        task.into_iter().for_each(Waker::wake);
        self.changed.notify_waiters();
        self.reader.wake();
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Like [`Outbox::closed`], but cheaper. It serves only the connection's reader.
    pub fn poll_closed(&self, cx: &Context<'_>) -> Poll<()> {
        self.reader.register(cx.waker());
        if self.is_closed() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Ends when the outbox is closed.
    pub async fn closed(self: Arc<Self>) {
        loop {
            let changed = self.changed.notified();
            if self.is_closed() {
                return;
            }
            changed.await;
        }
    }

    fn append(
        self: &Arc<Self>,
        kind: Kind,
        id: u64,
        flush: Flush,
        body: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), NotSent> {
        let mut queue = self.queue.lock();
        if self.is_closed() {
            return Err(NotSent::Closed);
        }
        if queue.bytes > OUTBOX_BYTES_MAX {
            return Err(NotSent::Full);
        }
        let added = batch::put_message(&mut queue.open_batch, kind, id, body);
        queue.bytes += added.map_err(|bytes| NotSent::TooLarge { bytes })?;
        self.counters.messages.inc();
        let is_batch_full = queue.open_batch.len() >= BATCH_BYTES;
        if is_batch_full {
            let batch = std::mem::take(&mut queue.open_batch);
            queue.closed_batches.push_back(batch);
        }
        match flush {
            Flush::Deferred if !is_batch_full => {
                queue.deferred_at.get_or_insert_with(|| self.env.now());
                if std::mem::replace(&mut queue.timer, Timer::Used) == Timer::Stopped {
                    self.starts_timer.notify_one();
                }
            }
            Flush::Deferred => {
                queue.is_due = true;
                wake_task(queue);
            }
            Flush::Now => {
                drop(queue);
                env::cork::flush(&Waker::from(self.clone()));
            }
        }
        Ok(())
    }

    /// Sends all queued messages, on this thread if that is quick.
    fn flush(&self) {
        let mut queue = self.queue.lock();
        queue.is_due = queue.bytes > 0;
        // A thread of low priority may be suspended for long, and would keep the socket from all other senders.
        let may_write = TaskPriority::current() == TaskPriority::Normal;
        for _ in 0..DIRECT_BATCHES_MAX {
            if !may_write || queue.bytes > DIRECT_BYTES_MAX {
                break;
            }
            let Some(mut writer) = self.take_writer(&mut queue) else { break };
            drop(queue);
            let progress = writer.poll_write(&mut Context::from_waker(Waker::noop()));
            if matches!(progress, Poll::Ready(Err(_))) {
                return self.close();
            }
            queue = self.return_writer(writer);
            if progress.is_pending() {
                break;
            }
        }
        wake_task(queue);
    }

    /// The socket with the batch to write, if there is one and no other thread has the socket.
    fn take_writer(&self, queue: &mut Queue) -> Option<Writer> {
        if !queue.needs_writing() {
            return None;
        }
        let mut writer = queue.writer.take()?;
        if writer.is_idle() {
            writer.begin(|spare| self.take_batch(queue, spare));
        }
        Some(writer)
    }

    fn return_writer(&self, writer: Writer) -> MutexGuard<'_, Queue> {
        let mut queue = self.queue.lock();
        debug_assert!(queue.writer.is_none(), "one thread writes at a time");
        if !self.is_closed() {
            queue.writer = Some(writer);
        }
        queue
    }

    /// Removes the oldest batch. Later messages are appended to the empty buffer `spare`.
    fn take_batch(&self, queue: &mut Queue, spare: Vec<u8>) -> Vec<u8> {
        let batch = queue.closed_batches.pop_front().unwrap_or_else(|| std::mem::replace(&mut queue.open_batch, spare));
        debug_assert!(queue.is_due && !batch.is_empty(), "only a flushed message starts a write");
        if queue.bytes > OUTBOX_BYTES_MAX {
            self.changed.notify_waiters();
        }
        queue.bytes -= batch.len();
        if queue.bytes == 0 {
            (queue.is_due, queue.deferred_at) = (false, None);
        }
        queue.has_sent = true;
        self.counters.writes.inc();
        batch
    }

    /// Writes the batches that their senders have not written, until the socket fails.
    pub async fn write(&self) -> io::Result<()> {
        loop {
            poll_fn(|cx| self.poll_unwritten(cx)).await;
            let writer = self.take_writer(&mut self.queue.lock());
            if let Some(mut writer) = writer {
                poll_fn(|cx| writer.poll_write(cx)).await?;
                drop(self.return_writer(writer));
            }
        }
    }

    fn poll_unwritten(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut queue = self.queue.lock();
        if queue.needs_writing() {
            return Poll::Ready(());
        }
        queue.task = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Flushes the deferred messages that no other message has taken with it. It never ends.
    pub async fn flush_deferred(&self) {
        loop {
            self.starts_timer.notified().await;
            let mut next = Some(knobs::MESSAGE_DEFERRAL.get());
            while let Some(pause) = next {
                self.env.sleep(pause).await;
                next = self.on_timer();
            }
        }
    }

    /// Returns the time until the next call, unless the timer stops.
    fn on_timer(&self) -> Option<Duration> {
        let mut queue = self.queue.lock();
        let Some(deferred_at) = queue.deferred_at else {
            queue.timer = if queue.timer == Timer::Used { Timer::Unused } else { Timer::Stopped };
            return (queue.timer == Timer::Unused).then_some(knobs::MESSAGE_DEFERRAL.get());
        };
        let rest = knobs::MESSAGE_DEFERRAL.get().saturating_sub(self.env.now().since(deferred_at));
        if rest > TIMER_RESOLUTION {
            return Some(rest);
        }
        (queue.deferred_at, queue.timer) = (None, Timer::Unused);
        drop(queue);
        self.flush();
        Some(knobs::MESSAGE_DEFERRAL.get())
    }
}

/// The cork flushes an outbox through its waker.
impl Wake for Outbox {
    fn wake(self: Arc<Self>) {
        self.flush();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.flush();
    }
}

fn wake_task(mut queue: MutexGuard<'_, Queue>) {
    if queue.needs_writing()
        && let Some(task) = queue.task.take()
    {
        drop(queue);
        task.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use bytes::Bytes;
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, DuplexStream, duplex};

    use super::*;
    use crate::batch::MESSAGE_BYTES_MAX;

    /// An outbox whose socket another thread has taken, so that flushed batches stay queued.
    fn busy_outbox() -> Arc<Outbox> {
        let (outbox, _) = outbox(1);
        outbox.queue.lock().writer = None;
        outbox
    }

    /// Also returns the other end of its socket, which holds `socket_bytes`.
    fn outbox(socket_bytes: usize) -> (Arc<Outbox>, DuplexStream) {
        let (env, (near, far)) = (Env::os(), duplex(socket_bytes));
        (Outbox::new(env.clone(), Counters::register(&env), Writer::new(Box::new(near))), far)
    }

    fn push(outbox: &Arc<Outbox>, id: u64, bytes: usize, flush: Flush) -> Result<(), NotSent> {
        outbox.push(Kind::Request, id, &Bytes::from(vec![0; bytes]), codec::VERSION, flush)
    }

    fn ids(batch: Vec<u8>) -> Vec<u64> {
        let mut batch = Bytes::from(batch);
        std::iter::from_fn(|| batch::take_message(&mut batch).unwrap()).map(|message| message.id).collect()
    }

    fn next_batch(outbox: &Outbox) -> Option<Vec<u64>> {
        let mut queue = outbox.queue.lock();
        queue.is_due.then(|| ids(outbox.take_batch(&mut queue, Vec::new())))
    }

    #[tokio::test]
    async fn deferred_messages_leave_with_the_next_other_one() {
        let outbox = busy_outbox();
        push(&outbox, 1, 10, Flush::Deferred).unwrap();
        assert_eq!(next_batch(&outbox), None);
        outbox.push_refusal(2, "no").unwrap();
        assert_eq!(next_batch(&outbox), Some(vec![1, 2]));
        push(&outbox, 3, BATCH_BYTES, Flush::Deferred).unwrap();
        assert_eq!(next_batch(&outbox), Some(vec![3]));
        outbox.close();
        assert_eq!(outbox.push_refusal(4, ""), Err(NotSent::Closed));
    }

    #[tokio::test]
    async fn a_full_outbox_takes_no_more_until_a_batch_has_left() {
        let outbox = busy_outbox();
        (1..=2).for_each(|id| push(&outbox, id, 33 << 20, Flush::Now).unwrap());
        assert_eq!(outbox.push_refusal(3, ""), Err(NotSent::Full));
        assert_eq!(next_batch(&outbox), Some(vec![1]));
        outbox.push_refusal(4, "").unwrap();
        assert!(matches!(push(&outbox, 5, MESSAGE_BYTES_MAX, Flush::Now), Err(NotSent::TooLarge { .. })));
        assert_eq!([next_batch(&outbox), next_batch(&outbox)], [Some(vec![2]), Some(vec![4])]);
    }

    #[tokio::test]
    async fn the_sender_writes_until_the_socket_is_full_and_the_task_finishes() {
        let (outbox, mut far) = outbox(100);
        let mut received = Vec::with_capacity(1 << 10);
        std::thread::scope(|threads| drop(threads.spawn(|| push(&outbox, 1, 10, Flush::Now).unwrap())));
        far.read_buf(&mut received).now_or_never().expect("no task is needed").unwrap();
        assert_eq!(ids(received.clone()), [1]);

        // All messages have the same size.
        let expected_bytes = 20 * received.len();
        (2..=20).for_each(|id| push(&outbox, id, 10, Flush::Now).unwrap());
        let mut task = pin!(outbox.write());
        while received.len() < expected_bytes {
            tokio::select! {
                biased;
                read = far.read_buf(&mut received) => assert!(read.unwrap() > 0),
                ended = &mut task => panic!("{ended:?}"),
            }
        }
        assert_eq!(ids(received), Vec::from_iter(1..=20));
    }
}
