//! The carrier of the cluster's messages. It injects faults into the requests of gateways, and lists their responses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use env::Env;
use env::sync::Mutex;
use keyspace::{Key, NodeId, RangeId};
use rpc::range::{GetMode, GetRequest, RangeBody, RangeRequest, RecordOp};
use rpc::{Content, KvError, Message, Request, Response};

use crate::Cluster;

/// The kinds of requests that can be disturbed and counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Read,
    Refresh,
    ReleaseLocks,
    CommitOneRange,
    Prewrite,
    PrewriteRun,
    Ingest,
    CommitRecord,
    AbortRecord,
    Heartbeat,
    CheckKeys,
    Resolve,
    Forget,
}

/// What happens to one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    LoseRequest,
    /// The request is executed, and its response is lost.
    LoseAnswer,
    /// A copy of the request arrives after this time.
    RepeatAfter(Duration),
    Delay(Duration),
}

impl Cluster {
    /// Injects `fault` into a gateway's next request of this kind. With `key`, only a request to its present range counts.
    pub fn inject(&self, step: Step, key: Option<Key>, fault: Fault) {
        let range = key.map(|key| self.range_of(&key).0.id);
        self.faults.state.lock().injected.push((step, range, fault));
    }

    /// Delays each request of a gateway, and each response, by up to `latency_max`.
    pub fn set_latency(&self, latency_max: Duration) {
        self.faults.state.lock().latency_max = latency_max;
    }

    /// Makes the n-th request of the gateways from now (1 is the next) fail permanently, as on a corrupt block. Lock releases do not
    /// count. `None` disables the fault. Returns the rest of the previous countdown.
    pub fn fail_at(&self, request: Option<u64>) -> Option<u64> {
        std::mem::replace(&mut self.faults.state.lock().until_failure, request)
    }

    /// All connections to and from a node that is down are refused.
    pub fn set_down(&self, node: NodeId, is_down: bool) {
        let down = &mut self.faults.state.lock().down;
        if is_down {
            down.insert(node);
        } else {
            down.remove(&node);
        }
    }

    /// The requests of gateways that were executed since the last call, each with its range and its error.
    pub fn take_traffic(&self) -> Vec<String> {
        std::mem::take(&mut self.faults.state.lock().traffic)
    }
}

pub(crate) struct Faults {
    env: Env,
    /// The nodes after this one are gateways.
    last_store: NodeId,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    injected: Vec<(Step, Option<RangeId>, Fault)>,
    /// The requests whose responses will be lost.
    unanswered: Vec<Arc<Request>>,
    latency_max: Duration,
    until_failure: Option<u64>,
    down: BTreeSet<NodeId>,
    traffic: Vec<String>,
}

impl Faults {
    pub fn new(env: Env, nodes: u64) -> Faults {
        Faults { env, last_store: NodeId(nodes), state: Mutex::default() }
    }

    pub fn is_down(&self, node: NodeId) -> bool {
        self.state.lock().down.contains(&node)
    }

    pub fn carry(&self, message: Message) {
        let (from, to) = message.ends();
        let [from, to] = [from, to].map(|address| NodeId(address.parse().expect("an address is a node's number")));
        if self.is_down(from) || self.is_down(to) {
            return message.refuse();
        }
        match message.content().clone() {
            Content::Request(request) if from > self.last_store => self.carry_request(message, request),
            Content::Response(request, response) if to > self.last_store => {
                if self.state.lock().note_response(&request, &response) {
                    self.travel(message, Duration::ZERO);
                } else {
                    message.lose();
                }
            }
            _ => message.deliver(),
        }
    }

    fn carry_request(&self, message: Message, request: Arc<Request>) {
        let Request::Range(to_range) = &*request else { return self.travel(message, Duration::ZERO) };
        if self.state.lock().meets_a_bad_block(&to_range.body) {
            return message.respond(Response::Range(Err(KvError::Corrupt { what: "a simulated bad block".into() })));
        }
        let mut delay = Duration::ZERO;
        let fault = self.state.lock().take_fault(to_range);
        match fault {
            None => {}
            Some(Fault::LoseRequest) => return message.lose(),
            Some(Fault::LoseAnswer) => self.state.lock().unanswered.push(request),
            Some(Fault::RepeatAfter(pause)) => message.copy().deliver_after(pause),
            Some(Fault::Delay(pause)) => delay = pause,
        }
        self.travel(message, delay);
    }

    fn travel(&self, message: Message, mut delay: Duration) {
        let latency_max = self.state.lock().latency_max;
        if !latency_max.is_zero() {
            delay += Duration::from_micros(self.env.random_below(latency_max.as_micros() as u64));
        }
        if delay.is_zero() { message.deliver() } else { message.deliver_after(delay) }
    }
}

impl State {
    fn meets_a_bad_block(&mut self, body: &RangeBody) -> bool {
        match &mut self.until_failure {
            // Releasing locks reads no stored data.
            Some(left) if Step::of(body) != Some(Step::ReleaseLocks) => *left -= 1,
            _ => return false,
        }
        self.until_failure.take_if(|left| *left == 0).is_some()
    }

    fn take_fault(&mut self, request: &RangeRequest) -> Option<Fault> {
        let step = Step::of(&request.body)?;
        let mut injected = self.injected.iter();
        let position = injected.position(|(at, range, _)| *at == step && range.is_none_or(|id| id == request.range))?;
        Some(self.injected.remove(position).2)
    }

    /// Adds the request to the traffic. Returns false if its response is lost.
    fn note_response(&mut self, request: &Arc<Request>, response: &Response) -> bool {
        if let (Request::Range(request), Response::Range(response)) = (&**request, response)
            && let Some(step) = Step::of(&request.body)
        {
            let outcome = response.as_ref().err().map_or(String::new(), |error| format!(": {error}"));
            self.traffic.push(format!("{step:?} {}{outcome}", request.range));
        }
        self.unanswered.extract_if(.., |unanswered| Arc::ptr_eq(unanswered, request)).count() == 0
    }
}

impl Step {
    fn of(body: &RangeBody) -> Option<Step> {
        Some(match body {
            RangeBody::Read(_)
            | RangeBody::Get(GetRequest { mode: GetMode::At { .. }, .. })
            | RangeBody::ClaimWithParents { .. }
            | RangeBody::SkipLocked(_) => Step::Read,
            RangeBody::Refresh(_) => Step::Refresh,
            RangeBody::ReleaseLocks(_) | RangeBody::KeepLocks(_) => Step::ReleaseLocks,
            RangeBody::CommitOneRange(_) => Step::CommitOneRange,
            RangeBody::Prewrite(_) => Step::Prewrite,
            RangeBody::PrewriteRun(_) => Step::PrewriteRun,
            RangeBody::Ingest(_) => Step::Ingest,
            RangeBody::Resolve(_) | RangeBody::ResolveLater(_) => Step::Resolve,
            RangeBody::CheckKeys(_) => Step::CheckKeys,
            RangeBody::Record(record) => match record.op {
                RecordOp::Commit { .. } | RecordOp::CommitAndResolve { .. } => Step::CommitRecord,
                RecordOp::Abort => Step::AbortRecord,
                RecordOp::Heartbeat => Step::Heartbeat,
                RecordOp::Forget => Step::Forget,
                _ => return None,
            },
            _ => return None,
        })
    }
}
