//! The gateway's side of a shuffle: it starts the tasks and collects their results.
//!
//! No row of a task is returned before the task has ended, so a task that fails on another node can simply run again on this
//! one. That also yields the error of a statement that is itself at fault.

use std::collections::VecDeque;
use std::sync::Arc;

use columnar::fragment::Tuples;
use env::{Env, probe};
use futures::future::try_join_all;
use keyspace::NodeId;
use planner::plan::Node;
use prost::Message as _;
use sqlstate::{SqlError, SqlResult};

use super::POLL_TIME;
use super::malformed;
use super::partitions::Tasks;
use super::proto::response::Message;
use super::proto::{Request, Response, Task};
use crate::peers::{Distribution, Peers, Service};
use crate::spill::{Meter, Spool};
use crate::{BATCH_ROWS, Batch, Context, NextBatch, Operator, PlanRef, Scope};

/// The ranges filter their rows once for each partition, so more would cost more than they gain.
const PARTITIONS_MAX: usize = 8;

/// The node of each partition, where `None` is this one. Empty if the statement is not to shuffle.
pub(super) fn choose_nodes(env: &Env, distribution: &Distribution) -> Vec<Option<NodeId>> {
    let mut peers = distribution.peers.available();
    if peers.is_empty() {
        return vec![None; if distribution.shuffle_rows == 0 { 2 } else { 0 }];
    }
    let first = env.random_below(peers.len() as u64) as usize;
    peers.rotate_left(first);
    std::iter::once(None).chain(peers.into_iter().map(Some)).take(PARTITIONS_MAX).collect()
}

pub(super) struct Gather {
    tasks: Tasks,
    /// Emptied when the tasks start.
    nodes: Vec<Option<NodeId>>,
    distribution: Distribution,
    /// The inputs, the step and the top of the shuffled plan.
    plans: Vec<PlanRef>,
    scope: Scope,
    results: VecDeque<Collected>,
    /// The next row of the first result.
    position: usize,
}

/// The output of one task.
struct Collected {
    tuples: Spool,
    width: usize,
    /// The rows that have passed the shuffled plan's filter, and those of its inputs and its step.
    rows_passed: u64,
    rows: Vec<u64>,
}

impl Gather {
    pub fn new(
        tasks: Tasks,
        nodes: Vec<Option<NodeId>>,
        distribution: Distribution,
        plans: Vec<PlanRef>,
        scope: &Scope,
    ) -> Gather {
        Gather { tasks, nodes, distribution, plans, scope: scope.clone(), results: VecDeque::new(), position: 0 }
    }

    async fn run(&mut self, ctx: &Context) -> SqlResult<()> {
        probe!("statement_shuffled");
        let (nodes, began) = (std::mem::take(&mut self.nodes), ctx.shared.env.now());
        self.tasks.delegate_reads(ctx);
        let partitions = nodes
            .iter()
            .enumerate()
            .map(|(number, node)| self.run_partition(ctx, *node, self.tasks.of_partition(number, nodes.len())));
        self.results = try_join_all(partitions).await?.into();
        let (time, top) = (ctx.shared.env.now().since(began), self.plans.len() - 1);
        for (number, plan) in self.plans.iter().enumerate() {
            let rows_of = |result: &Collected| result.rows.get(number).copied().unwrap_or(result.rows_passed);
            let rows = self.results.iter().map(rows_of).sum();
            if let Node::Scan(scan) = &plan.node {
                ctx.count_reads(scan, 1, rows);
            }
            if number < top || matches!(plan.node, Node::Filter { .. }) {
                self.scope.record_shuffled(plan, nodes.len(), rows, time);
            }
        }
        Ok(())
    }

    async fn run_partition(&self, ctx: &Context, node: Option<NodeId>, task: Task) -> SqlResult<Collected> {
        if let Some(node) = node {
            let mut collected = Collected::new(self.tasks.width);
            if Remote::new(ctx, &self.distribution, node).run(ctx, task.clone(), &mut collected).await? {
                return Ok(collected);
            }
            probe!("shuffle_task_repeated");
        }
        let mut collected = Collected::new(self.tasks.width);
        let mut messages = self.distribution.workers.clone().start(task, ctx.shared.memory.clone());
        loop {
            let lost = || SqlError::new(sqlstate::INTERNAL_ERROR, "the task of a shuffle ended without a result");
            if collected.add(ctx, messages.recv().await.ok_or_else(lost)??).await? {
                return Ok(collected);
            }
        }
    }
}

impl Operator for Gather {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if !self.nodes.is_empty() {
                self.run(ctx).await?;
            }
            ctx.yield_if_due().await?;
            while let Some(first) = self.results.front() {
                if let Some(batch) = first.tuples.batch_at(&mut self.position)? {
                    return Ok(Some(batch));
                }
                self.results.pop_front();
                self.position = 0;
            }
            Ok(None)
        })
    }
}

impl Collected {
    fn new(width: usize) -> Collected {
        Collected { tuples: Spool::new(&Meter::default()), width, rows_passed: 0, rows: Vec::new() }
    }

    /// Returns true if the message was the task's last.
    async fn add(&mut self, ctx: &Context, message: Message) -> SqlResult<bool> {
        match message {
            Message::Pending(_) => {}
            Message::End(end) => self.rows = end.rows,
            Message::Chunk(chunk) => {
                let mut tuples = Tuples::new(&chunk).map_err(malformed)?;
                self.rows_passed += tuples.rows_passed;
                while let Some((rows, values)) = tuples.take(self.width, BATCH_ROWS).map_err(malformed)? {
                    self.tuples.append(ctx, Batch::from_values(values, rows))?;
                    ctx.yield_if_due().await?;
                }
            }
        }
        Ok(!self.rows.is_empty())
    }
}

/// A task on another node. Dropping this cancels it.
struct Remote {
    env: Env,
    peers: Arc<dyn Peers>,
    node: NodeId,
    id: u64,
    has_ended: bool,
}

impl Remote {
    fn new(ctx: &Context, distribution: &Distribution, node: NodeId) -> Remote {
        let env = ctx.shared.env.clone();
        Remote { id: env.random_u64(), env, peers: distribution.peers.clone(), node, has_ended: false }
    }

    /// Returns false if the task has failed, or a message of it was lost.
    async fn run(&mut self, ctx: &Context, task: Task, collected: &mut Collected) -> SqlResult<bool> {
        let (mut start, mut expected) = (Some(task), 0);
        while !self.has_ended {
            let Some(Response { sequence, message: Some(message) }) = self.fetch(start.take()).await else {
                return Ok(false);
            };
            if sequence != expected {
                return Ok(false);
            }
            expected += u64::from(!matches!(message, Message::Pending(_)));
            self.has_ended = collected.add(ctx, message).await?;
        }
        Ok(true)
    }

    async fn fetch(&self, start: Option<Task>) -> Option<Response> {
        let request = Request { id: self.id, start, cancel: false }.encode_to_vec();
        let timeout = POLL_TIME + self.env.knobs().rpc_timeout;
        Response::decode(self.peers.request(self.node, Service::Shuffle, &request, timeout).await?).ok()
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        if !self.has_ended {
            let (peers, node, request) =
                (self.peers.clone(), self.node, Request { id: self.id, start: None, cancel: true });
            // If this is lost, the task ends when it has been idle for some seconds.
            let (request, timeout) = (request.encode_to_vec(), self.env.knobs().rpc_timeout);
            let cancel = async move { drop(peers.request(node, Service::Shuffle, &request, timeout).await) };
            self.env.spawn("cancel a shuffle", cancel);
        }
    }
}
