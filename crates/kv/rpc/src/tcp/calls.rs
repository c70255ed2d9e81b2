//! The calls that wait for their responses on one connection.
//!
//! A call takes a slot in its connection's table, and nothing else. The request's id names the slot, so the connection's reader
//! leaves the response there and wakes the caller. Most responses arrive long before any timeout, so a caller sets no timer until
//! the [`Reminders`] have woken it.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use env::Env;
use env::sync::Mutex;
use keyspace::NodeId;
use slab::Slab;

use super::outbox::{Flush, NotSent, Outbox};
use crate::batch::{Kind, Message};
use crate::{NetworkError, Request, Response, codec};

/// A caller is woken when its call has lasted for one to two of these intervals.
const REMINDER_INTERVAL: Duration = Duration::from_millis(125);

/// One end of an established connection.
pub struct Connection {
    pub peer: NodeId,
    pub outbox: Arc<Outbox>,
    pub version: u8,
    calls: Mutex<Calls>,
    /// The pending calls, without those whose response is deferrable, because they wait without being a load.
    load: AtomicUsize,
}

#[derive(Default)]
struct Calls {
    slots: Slab<Slot>,
    begun: u32,
    has_ended: bool,
}

struct Slot {
    /// The upper half of the request's id. It tells the response from that to a cancelled call in the same slot.
    number: u32,
    response: Option<Message>,
    caller: Option<Waker>,
    /// True if the call was pending at the last round of reminders.
    is_old: bool,
}

/// The future of a call. Dropping it frees the slot.
pub struct Call {
    connection: Arc<Connection>,
    slot: usize,
    id: u64,
    is_load: bool,
}

impl Connection {
    pub fn new(peer: NodeId, outbox: Arc<Outbox>, version: u8, reminders: &Reminders) -> Arc<Connection> {
        let connection = Arc::new(Connection { peer, outbox, version, calls: Mutex::default(), load: 0.into() });
        let mut connections = reminders.connections.lock();
        connections.retain(|other| other.strong_count() > 0);
        connections.push(Arc::downgrade(&connection));
        connection
    }

    pub fn load(&self) -> usize {
        self.load.load(Ordering::Relaxed)
    }

    /// Sends a request, unless that would have to wait.
    pub fn send(self: Arc<Self>, request: &Request) -> Result<Call, NotSent> {
        let (call, flush) = self.begin(request);
        call.connection.outbox.push(Kind::Request, call.id, request, call.connection.version, flush)?;
        Ok(call)
    }

    /// Like [`Connection::send`], but waits while the outbox is full.
    pub async fn send_when_room(self: Arc<Self>, request: &Request) -> Result<Call, NotSent> {
        let (call, flush) = self.begin(request);
        call.connection.outbox.push_when_room(Kind::Request, call.id, request, call.connection.version, flush).await?;
        Ok(call)
    }

    fn begin(self: Arc<Self>, request: &Request) -> (Call, Flush) {
        let (flush, is_load) = match request {
            Request::Range(request) => {
                let flush = if request.body.is_deferrable() { Flush::Deferred } else { Flush::Now };
                (flush, !request.body.has_deferrable_response())
            }
            Request::Cluster(_) => (Flush::Now, true),
        };
        self.load.fetch_add(usize::from(is_load), Ordering::Relaxed);
        let mut calls = self.calls.lock();
        calls.begun = calls.begun.wrapping_add(1);
        let number = calls.begun;
        let slot = calls.slots.insert(Slot { number, response: None, caller: None, is_old: false });
        drop(calls);
        let id = u64::from(number) << 32 | u64::from(u32::try_from(slot).expect("pending calls fit into memory"));
        (Call { connection: self, slot, id, is_load }, flush)
    }

    /// Hands a response or a refusal to its caller, unless that was cancelled.
    pub fn deliver(&self, response: Message) {
        let (number, slot) = ((response.id >> 32) as u32, response.id as u32 as usize);
        let mut calls = self.calls.lock();
        let Some(slot) = calls.slots.get_mut(slot).filter(|slot| slot.number == number) else { return };
        slot.response = Some(response);
        let caller = slot.caller.take();
        drop(calls);
        caller.into_iter().for_each(Waker::wake);
    }

    /// Fails the pending calls and all later ones.
    pub fn end(&self) {
        self.outbox.close();
        let mut calls = self.calls.lock();
        calls.has_ended = true;
        let callers: Vec<Waker> = calls.slots.iter_mut().filter_map(|(_, slot)| slot.caller.take()).collect();
        drop(calls);
        callers.into_iter().for_each(Waker::wake);
    }

    /// Adds the callers that are due for a reminder to `due`. Returns true if any call is pending.
    fn collect_old_callers(&self, due: &mut Vec<Waker>) -> bool {
        let mut calls = self.calls.lock();
        for (_, slot) in &mut calls.slots {
            if std::mem::replace(&mut slot.is_old, true) {
                due.extend(slot.caller.take());
            }
        }
        !calls.slots.is_empty()
    }
}

impl Future for Call {
    type Output = Result<Response, NetworkError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let (node, mut calls) = (self.connection.peer, self.connection.calls.lock());
        let Some(Message { kind, body, .. }) = calls.slots[self.slot].response.take() else {
            if calls.has_ended {
                return Poll::Ready(Err(NetworkError::Unreachable(node)));
            }
            calls.slots[self.slot].caller = Some(cx.waker().clone());
            return Poll::Pending;
        };
        drop(calls);
        let response = match kind {
            Kind::Refusal => Err(String::from_utf8_lossy(&body).into_owned()),
            _ => codec::decode(body).map_err(|error| error.to_string()),
        };
        Poll::Ready(response.map_err(|why| NetworkError::Refused { node, why }))
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.connection.load.fetch_sub(usize::from(self.is_load), Ordering::Relaxed);
        let _dropped_without_the_lock = self.connection.calls.lock().slots.remove(self.slot);
    }
}

/// The one timer for all calls of a node. It runs only while some are pending.
#[derive(Default)]
pub struct Reminders {
    connections: Mutex<Vec<Weak<Connection>>>,
    is_running: AtomicBool,
}

impl Reminders {
    /// Call it after a call has begun.
    pub fn start(self: &Arc<Self>, env: &Env) {
        if !self.is_running.load(Ordering::SeqCst) && !self.is_running.swap(true, Ordering::SeqCst) {
            env.spawn("rpc reminders", self.clone().run(env.clone()));
        }
    }

    async fn run(self: Arc<Self>, env: Env) {
        loop {
            env.sleep(REMINDER_INTERVAL).await;
            // A call that this round misses starts another task.
            self.is_running.store(false, Ordering::SeqCst);
            let (mut due, mut has_calls) = (Vec::new(), false);
            for connection in self.connections.lock().iter().filter_map(Weak::upgrade) {
                has_calls |= connection.collect_old_callers(&mut due);
            }
            due.into_iter().for_each(Waker::wake);
            if !has_calls || self.is_running.swap(true, Ordering::SeqCst) {
                return;
            }
        }
    }
}
