//! The queue in which the futures of [`Reads::together`](crate::Reads::together) leave their reads.
//!
//! The group is current only while those futures are polled, so other tasks that read for the transaction do not see it.
//! A read whose entry is dropped without a response sends a request of its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use env::sync::Mutex;
use futures::channel::oneshot;
use keyspace::Timestamp;
use rpc::KvResult;
use rpc::leader::Backoff;
use rpc::range::ReadRequest;

use crate::TxnResult;
use crate::route::{Route, Sent};
use crate::state::Core;

tokio::task_local! {
    static CURRENT: ReadGroup;
}

#[derive(Clone)]
pub(crate) struct ReadGroup(Arc<GroupState>);

struct GroupState {
    core: Arc<Core>,
    queue: Mutex<ReadQueue>,
    /// A future has yielded, so more reads may follow without any response.
    is_yielding: AtomicBool,
}

#[derive(Default)]
pub(crate) struct ReadQueue {
    pub reads: Vec<QueuedRead>,
    /// The constraint checks that wait for a fresh timestamp.
    pub checks: Vec<oneshot::Sender<TxnResult<Timestamp>>>,
}

pub(crate) struct QueuedRead {
    pub route: Arc<Route>,
    pub request: ReadRequest,
    pub backoff: Backoff,
    pub response: oneshot::Sender<ResponseShare>,
}

/// One read's part of the response to a shared request.
pub(crate) struct ResponseShare {
    pub outcome: KvResult<Sent>,
    pub backoff: Backoff,
    /// The request is counted for its first read.
    pub is_first: bool,
}

/// Yields to other tasks. Within [`Reads::together`](crate::Reads::together) it also holds the queued reads back,
/// so that the number of requests does not depend on when a statement yields.
pub async fn yield_now() {
    let _outside_a_group = CURRENT.try_with(ReadGroup::begin_yield);
    tokio::task::yield_now().await;
}

impl ReadGroup {
    pub fn new(core: Arc<Core>) -> ReadGroup {
        ReadGroup(Arc::new(GroupState { core, queue: Mutex::default(), is_yielding: AtomicBool::new(false) }))
    }

    /// The group whose futures are being polled, if it belongs to this transaction.
    pub fn of(core: &Core) -> Option<ReadGroup> {
        CURRENT.try_with(|group| std::ptr::eq(&*group.0.core, core).then(|| group.clone())).ok().flatten()
    }

    /// Makes the group current for one poll of its futures.
    pub fn enter<T>(&self, poll: impl FnOnce() -> T) -> T {
        self.0.is_yielding.store(false, Relaxed);
        CURRENT.sync_scope(self.clone(), poll)
    }

    pub fn begin_yield(&self) {
        self.0.is_yielding.store(true, Relaxed);
    }

    pub fn is_yielding(&self) -> bool {
        self.0.is_yielding.load(Relaxed)
    }

    pub fn enqueue(
        &self,
        route: &Arc<Route>,
        request: ReadRequest,
        backoff: &Backoff,
    ) -> oneshot::Receiver<ResponseShare> {
        let (response, receiver) = oneshot::channel();
        self.0.queue.lock().reads.push(QueuedRead {
            route: route.clone(),
            request,
            backoff: backoff.clone(),
            response,
        });
        receiver
    }

    /// The timestamp is fetched after this call, so it is fresh for every check that receives it.
    pub fn enqueue_for_timestamp(&self) -> oneshot::Receiver<TxnResult<Timestamp>> {
        let (response, receiver) = oneshot::channel();
        self.0.queue.lock().checks.push(response);
        receiver
    }

    pub fn take_queue(&self) -> ReadQueue {
        std::mem::take(&mut *self.0.queue.lock())
    }
}
