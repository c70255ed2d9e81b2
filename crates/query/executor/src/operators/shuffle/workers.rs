//! The shuffle tasks that a node runs, for its own statements and for those of other nodes.
//!
//! A task stops when one of its messages is waiting, and ends when its receiver is dropped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use env::{Budget, Env, Mono, TaskPriority};
use prost::Message as _;
use sqlstate::SqlResult;
use tokio::sync::mpsc;
use txn::TxnClient;

use super::proto::response::Message;
use super::proto::{Pending, Request, Response, Task};
use super::{LocalTasks, POLL_TIME, task};
use crate::SpillSpace;
use crate::peers::Resources;

/// A task that has had no request for this long assumes that its gateway has died.
const IDLE_TIME: Duration = Duration::from_secs(5);

pub struct Workers {
    env: Env,
    txn: TxnClient,
    spill_space: Option<SpillSpace>,
    resources: Resources,
    /// The tasks of other nodes, by their ids, each with the time of its last request.
    served: Mutex<BTreeMap<u64, (Mono, Arc<tokio::sync::Mutex<Outbox>>)>>,
}

struct Outbox {
    messages: mpsc::Receiver<SqlResult<Message>>,
    sent: u64,
}

impl Workers {
    pub fn new(env: Env, txn: TxnClient, resources: Resources, spill_space: Option<SpillSpace>) -> Arc<Workers> {
        Arc::new(Workers { env, txn, spill_space, resources, served: Mutex::default() })
    }

    /// Handles a request of another node.
    pub async fn serve(self: &Arc<Self>, request: &[u8]) -> Bytes {
        let response = match Request::decode(request) {
            Ok(Request { id, start, cancel: false }) => self.next_message(id, start).await,
            Ok(Request { id, .. }) => self.served.lock().remove(&id).map(|_| Response::default()),
            Err(_) => None,
        };
        response.unwrap_or_default().encode_to_vec().into()
    }

    async fn next_message(self: &Arc<Self>, id: u64, start: Option<Task>) -> Option<Response> {
        let outbox = self.outbox(id, start)?;
        let Outbox { messages, sent } = &mut *outbox.lock().await;
        let sequence = *sent;
        let Some(received) = self.env.timeout(POLL_TIME, messages.recv()).await else {
            return Some(Response { sequence, message: Some(Message::Pending(Pending {})) });
        };
        *sent += 1;
        let message = received.and_then(Result::ok);
        if !matches!(message, Some(Message::Chunk(_))) {
            self.served.lock().remove(&id);
        }
        Some(Response { sequence, message })
    }

    fn outbox(self: &Arc<Self>, id: u64, start: Option<Task>) -> Option<Arc<tokio::sync::Mutex<Outbox>>> {
        let (served, now) = (&mut *self.served.lock(), self.env.now());
        if let Some(task) = start.filter(|_| !served.contains_key(&id)) {
            let bytes = usize::try_from(task.memory_bytes).unwrap_or(usize::MAX);
            let (priority, memory) = (self.resources)(&task.resource_group, bytes);
            let messages = self.start_at(priority, task, memory);
            served.insert(id, (now, Arc::new(Outbox { messages, sent: 0 }.into())));
            self.env.spawn("shuffle expiry", self.clone().expire(id));
        }
        let (requested_at, outbox) = served.get_mut(&id)?;
        *requested_at = now;
        Some(outbox.clone())
    }

    async fn expire(self: Arc<Self>, id: u64) {
        let is_wanted = || self.served.lock().get(&id).is_some_and(|(at, _)| self.env.now().since(*at) < IDLE_TIME);
        while is_wanted() {
            self.env.sleep(POLL_TIME).await;
        }
        self.served.lock().remove(&id);
    }

    fn start_at(
        self: &Arc<Self>,
        priority: TaskPriority,
        task: Task,
        memory: Budget,
    ) -> mpsc::Receiver<SqlResult<Message>> {
        let (workers, (sender, receiver)) = (self.clone(), mpsc::channel(1));
        self.env.spawn_at(priority, "shuffle task", async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                end = task::run(&workers.env, &workers.txn, workers.spill_space.clone(), task, memory, &sender) => drop(sender.send(end.map(Message::End)).await),
            }
        });
        receiver
    }
}

impl LocalTasks for Workers {
    fn start(self: Arc<Self>, task: Task, memory: Budget) -> mpsc::Receiver<SqlResult<Message>> {
        self.start_at(TaskPriority::current(), task, memory)
    }
}
