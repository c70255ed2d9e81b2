//! Planned changes of ranges in a healthy cluster, which must cost no row and no lock.
//!
//! Under faults a lost lock is legal, and a damaged replica is soon replaced, so both would go unnoticed there. Here a range of two
//! spans is split off, one of its replicas moves if there is a spare node, and it is merged again while one of its rows is locked:
//!
//! ```text
//!   row       0     1     2     3
//!   outer    ───         ───          keeps its rows on the node that the inner range leaves (protocol.md, rule 64)
//!   inner          ───         ───    keeps its locks when the outer range subsumes it (rule 29)
//! ```

use std::time::Duration;

use bytes::Bytes;
use keyspace::{Key, NodeId, Span, SpanSet, TableId, table_span};
use node::Node;
use rpc::cluster::{ClusterRequest, ManualMove};
use txn::{Conflict, Isolation, LockMode, LockSpec, LockWait, TxnError, TxnOptions, TxnResult};

use crate::{SimCluster, World};

const TABLE: TableId = TableId(1070);
const ROWS: u8 = 4;

/// An election can cost a lock even without a fault, but not so many times in a row.
const MERGE_ATTEMPTS: usize = 3;
const MOVE_TIMEOUT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(100);

/// A step that placement refuses, or that meets one of its own changes, ends the check without a verdict.
pub async fn check_reshaping(world: &World, cluster: &SimCluster) {
    let Some((seat, node)) = cluster.nodes().next() else { return };
    let nodes = cluster.nodes().map(|(_, node)| node.id()).collect();
    let reshaping = Reshaping { world: world.clone(), node, nodes };
    let outcome = cluster.run_on(seat, async move { reshaping.run().await }).await;
    world.milestone(format!("the reshaping of a range ends with {outcome:?}"));
}

struct Reshaping {
    world: World,
    /// The node that coordinates all steps.
    node: Node,
    nodes: Vec<NodeId>,
}

fn row(number: u8) -> Key {
    Key::from([&table_span(TABLE).start[..], &[number]].concat())
}

fn inner_spans() -> SpanSet {
    [1, 3].into_iter().map(|number| Span::new(row(number), row(number + 1))).collect()
}

impl Reshaping {
    async fn run(&self) -> TxnResult<()> {
        let txn = self.node.txn().begin(TxnOptions::default()).await?;
        (0..ROWS).try_for_each(|number| txn.writes().put(row(number), Some(Bytes::from_static(b"row")), false))?;
        txn.commit().await?;
        self.node.txn().split_off(inner_spans()).await?;
        if let Some(left) = self.move_a_replica().await? {
            self.count_rows_at(left).await?;
        }
        for _ in 0..MERGE_ATTEMPTS {
            match self.merge_under_a_lock().await {
                Err(TxnError::Serialization { why: Conflict::LockLost, .. }) => {
                    self.node.txn().split_off(inner_spans()).await?
                }
                other => return other,
            }
        }
        self.world.violation("reshaping", "every merge has lost the lock of a row");
        Ok(())
    }

    /// Returns the node that the inner range has left, if it has.
    async fn move_a_replica(&self) -> TxnResult<Option<NodeId>> {
        let (key, deadline) = (row(1), self.world.elapsed() + MOVE_TIMEOUT);
        while self.world.elapsed() < deadline {
            let inner = self.node.txn().describe(&key).await?;
            let outer = self.node.txn().describe(&row(2)).await?;
            let has_inner = |node: &NodeId| inner.replicas.iter().any(|replica| replica.node == *node);
            if let Some(left) = outer.replicas.iter().map(|replica| replica.node).find(|node| !has_inner(node)) {
                return Ok(Some(left));
            }
            let has_outer = |node: &NodeId| outer.replicas.iter().any(|replica| replica.node == *node);
            let Some(to) = self.nodes.iter().copied().find(|node| !has_outer(node)) else { break };
            let (range, from) = (inner.id, outer.replicas[0].node);
            let request = || ClusterRequest::Move { range, manual_move: ManualMove::Replica { from, to } };
            let _may_be_under_way = self.node.placement().leader().ask(request).await;
            self.world.sleep(10 * POLL).await;
        }
        Ok(None)
    }

    /// Reads the outer range at `node`, once that has had the time to remove its replica of the inner one.
    async fn count_rows_at(&self, node: NodeId) -> TxnResult<()> {
        self.world.sleep(10 * POLL).await;
        self.node.txn().move_leader(&row(2), node).await?;
        self.world.sleep(POLL).await;
        let txn = self.node.txn().begin(TxnOptions::default()).await?;
        let count = txn.reads().scan_span(table_span(TABLE)).await?.len();
        if count != usize::from(ROWS) {
            self.world.violation("reshaping", format!("{node} has {count} of {ROWS} rows after a replica has left it"));
        }
        txn.commit().await.map(drop)
    }

    async fn merge_under_a_lock(&self) -> TxnResult<()> {
        let options = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
        let txn = self.node.txn().begin(options).await?;
        let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
        txn.reads().get(txn.snapshot(), &[row(1)], Some(lock)).await?;
        self.node.move_spans(inner_spans(), row(0)).await?;
        txn.writes().put(row(1), Some(Bytes::from_static(b"merged")), true)?;
        txn.commit().await.map(drop)
    }
}
