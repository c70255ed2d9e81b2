//! What the SQL layer may ask of the cluster. `node` implements it.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::BoxFuture;
use keyspace::{Key, NodeId, SpanSet, Timestamp, TxnId};
use sqlstate::{SqlError, SqlResult};
use txn::LockMode;

use crate::Loads;

pub trait ClusterView: Send + Sync {
    fn nodes(&self) -> BoxFuture<'_, SqlResult<Vec<NodeRow>>>;

    /// Whether each node is live. One that is not has been declared dead, and learns that before it uses its locks again.
    fn liveness(&self) -> BoxFuture<'_, SqlResult<BTreeMap<NodeId, bool>>> {
        Box::pin(async { Ok(self.nodes().await?.iter().map(|row| (NodeId(row.node), row.live)).collect()) })
    }

    /// What the live nodes report about their processes now, and what the others last did. It asks every node.
    fn processes(&self) -> BoxFuture<'_, Vec<ProcessRow>> {
        Box::pin(async { Vec::new() })
    }
    fn ranges(&self) -> BoxFuture<'_, SqlResult<Vec<RangeRow>>>;

    /// `None` if they are not known.
    fn loads(&self) -> BoxFuture<'_, Option<Loads>> {
        Box::pin(std::future::ready(None))
    }

    /// The active cluster version (`placement::version`), as far as this node knows.
    fn version(&self) -> Option<u32> {
        None
    }

    /// The other nodes that were live when this node last heard of them. It needs no quorum.
    fn peers(&self) -> Vec<NodeId> {
        Vec::new()
    }

    /// Those of them that are in this node's region.
    fn peers_in_region(&self) -> Vec<NodeId> {
        self.peers()
    }

    /// Completes with the reason when this node is known to have no quorum.
    fn until_quorum_is_lost(&self) -> BoxFuture<'_, String> {
        Box::pin(std::future::pending())
    }

    /// The lock waits on all reachable nodes.
    fn waits(&self) -> BoxFuture<'_, SqlResult<Vec<WaitRow>>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Sends a request to the SQL layer of all other nodes, and returns the responses that arrive promptly.
    fn ask_all_sessions(&self, question: Bytes) -> BoxFuture<'_, Vec<Bytes>> {
        let _ = question;
        Box::pin(std::future::ready(Vec::new()))
    }

    /// Tells the deadlock detector that `waiter` waits for `holder`, because one session runs both. The edge lasts
    /// until the future is dropped. The future completes with the cycle if this wait is chosen as the victim.
    fn link(&self, waiter: TxnId, holder: TxnId) -> BoxFuture<'static, Vec<TxnId>> {
        let _ = (waiter, holder);
        Box::pin(std::future::pending())
    }

    /// Like [`ClusterView::link`] for a wait that may have ended unnoticed. A cycle removes the edge and completes the future,
    /// and has no victim.
    fn soft_link(&self, waiter: TxnId, holder: TxnId) -> BoxFuture<'static, ()> {
        let _ = (waiter, holder);
        Box::pin(std::future::pending())
    }

    /// Sends a request to the SQL layer of another node. Fails with 57P03
    /// if it does not respond.
    fn ask_sessions(&self, node: NodeId, question: Bytes) -> BoxFuture<'_, SqlResult<Bytes>> {
        let _ = question;
        Box::pin(std::future::ready(Err(SqlError::new(
            sqlstate::CANNOT_CONNECT_NOW,
            format!("{node} did not respond"),
        ))))
    }

    /// True if the session's node has died or restarted since `began`, a timestamp that the session fetched.
    fn is_session_over(&self, node: NodeId, began: Timestamp) -> bool {
        let _ = (node, began);
        false
    }

    /// The split, merge, rebalancing and leadership decisions of all nodes, oldest first.
    fn placement_log(&self) -> BoxFuture<'_, SqlResult<Vec<PlacementRow>>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Carries out or starts an operator's request, and returns a sentence that describes the outcome.
    fn operate(&self, operation: Operation) -> BoxFuture<'_, SqlResult<String>> {
        let _ = operation;
        Box::pin(std::future::ready(Err(SqlError::not_supported("the operation of a cluster"))))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRow {
    pub node: u64,
    pub rpc_address: String,
    pub sql_address: String,
    pub http_address: String,
    pub live: bool,
    pub silent_ms: u64,
    pub replicas: u64,
    pub leaders: u64,
    /// `live`, `dead`, `draining`, `drained`, `leaving`, `decommissioned`.
    pub state: &'static str,
    /// The work left on a node that is draining or leaving, or the reason why it is stuck.
    pub remaining: Option<String>,
    /// For example `region=eu,zone=a`.
    pub locality: Option<String>,
    /// The problem with its disk, if there is one.
    pub disk: Option<String>,
}

pub struct ProcessRow {
    pub node: u64,
    pub build: String,
    /// Microseconds since 2000.
    pub started: i64,
    pub lag_ms: Option<u64>,
}

/// An operator's request (`CALL cairn.…`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    SplitRange {
        range: u64,
    },
    /// With its right neighbour.
    MergeRange {
        range: u64,
    },
    CheckRange {
        range: u64,
    },
    /// Gives up all history before the calling transaction, and frees its space.
    CollectGarbage {
        caller: TxnId,
    },
    MoveLeader {
        range: u64,
        node: u64,
    },
    MoveReplica {
        range: u64,
        from: u64,
        to: u64,
    },
    DrainNode {
        node: u64,
        /// Also if a range needs the node for its quorum.
        force: bool,
    },
    UndrainNode {
        node: u64,
    },
    DecommissionNode {
        node: u64,
    },
    RecommissionNode {
        node: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementRow {
    /// Microseconds of UTC since 2000-01-01.
    pub decided: i64,
    pub decided_by: u64,
    pub range: u64,
    pub action: String,
    pub reason: String,
    pub failure: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitRow {
    pub waiter: TxnId,
    pub holder: TxnId,
    /// The key that the waiter wants to lock.
    pub key: Key,
    pub mode: LockMode,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeRow {
    pub range: u64,
    pub spans: SpanSet,
    pub leader: Option<u64>,
    /// The nodes of all replicas, including learners.
    pub replicas: Vec<u64>,
    pub voters: Vec<u64>,
    /// The nodes of unresponsive voters, if the range has lost its quorum.
    pub missing: Vec<u64>,
    /// The number of voters that the range lacks; `None` if unknown.
    pub lacking_voters: Option<u64>,
    pub size_bytes: u64,
    pub keys: u64,
    /// The placement rule of its table that is not met, with the reason.
    pub violation: Option<String>,
}
