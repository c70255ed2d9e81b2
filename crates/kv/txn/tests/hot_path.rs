//! The cost of one statement on one range, in messages, timestamps and heap allocations. A change that raises a
//! limit must justify it.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use env::BoxFuture;
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, Span, Timestamp, TxnId};
use rpc::cluster::IdKind;
use rpc::local::{CommitPart, Freshness, LocalRanges, LocalValue};
use rpc::range::{
    Allocation, GetRequest, KeyValue, LockMode, LockSpec, LockTableId, LockWait, RangeBody, RangeDescriptor,
    RangeReply, ReadReply, ReadRequest, ReadResult, ReplicaDescriptor, ReplicaRole, SequenceRequest,
};
use rpc::{KvError, KvResult, Network, NetworkError, RaftEnvelope, Request, Response};
use txn::{CatalogTimestamp, Directory, Oracle, TxnClient, TxnOptions, TxnResult};

thread_local! {
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

struct Counting;

// SAFETY: everything is left to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.with(|count| count.set(count.get() + 1));
        // SAFETY: the caller keeps the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller keeps the contract of `dealloc`.
        unsafe { System.dealloc(block, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// A range that has one row, and accepts every commit at once.
#[derive(Default)]
struct Instant {
    messages: AtomicU64,
    numbers: AtomicU64,
}

impl Network for Instant {
    fn call(&self, _to: NodeId, request: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
        self.messages.fetch_add(1, Ordering::Relaxed);
        let Request::Range(request) = request else { panic!("only ranges are asked") };
        let reply = match request.body {
            RangeBody::Read(read) => {
                let row = KeyValue { key: Key::from("k"), value: Bytes::from_static(b"v"), at: Timestamp(1) };
                let results = read.reads.iter().map(|_| ReadResult::of_key(Some(row.clone()))).collect();
                Ok(RangeReply::Read(ReadReply { results, ..ReadReply::default() }))
            }
            RangeBody::CommitOneRange(commit) => Ok(RangeReply::Committed { at: commit.writes.at }),
            other => Err(KvError::NotSupported { what: format!("{other:?}") }),
        };
        Box::pin(std::future::ready(Ok(Response::Range(reply))))
    }

    fn send_raft(&self, _to: NodeId, _envelopes: Vec<RaftEnvelope>) {}
}

impl LocalRanges for Instant {
    fn get(&self, _range: RangeId, _epoch: Epoch, _get: &GetRequest) -> Option<LocalValue> {
        Some(LocalValue { value: Some(Bytes::from_static(b"v")), lock_table: LockTableId(1) })
    }

    fn read_replica(&self, _read: ReadRequest, _freshness: Freshness) -> BoxFuture<'_, KvResult<ReadReply>> {
        unreachable!("the only replica is the leader")
    }

    fn allocate(&self, _range: RangeId, _epoch: Epoch, _wanted: &SequenceRequest) -> Option<Allocation> {
        None
    }

    fn commit<'a>(&'a self, parts: &'a [CommitPart]) -> BoxFuture<'a, KvResult<Timestamp>> {
        Box::pin(std::future::ready(Ok(parts[0].writes.at)))
    }
}

impl Oracle for Instant {
    fn fresh(&self) -> BoxFuture<'_, TxnResult<CatalogTimestamp>> {
        Box::pin(std::future::ready(Ok(self.try_fresh().unwrap())))
    }

    fn try_fresh(&self) -> Option<CatalogTimestamp> {
        let at = Timestamp(self.numbers.fetch_add(1, Ordering::Relaxed) + 1);
        Some(CatalogTimestamp { at, catalog: Timestamp::ZERO, unsettled: false })
    }

    fn announce_catalog_change(&self, _txn: TxnId) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn allocate_ids(&self, _kind: IdKind, _count: u32) -> BoxFuture<'_, TxnResult<u64>> {
        Box::pin(std::future::ready(Ok(1)))
    }
}

impl Directory for Instant {
    fn locate(&self, _key: &Key) -> BoxFuture<'_, TxnResult<(RangeDescriptor, Option<NodeId>)>> {
        let replica = ReplicaDescriptor { node: NodeId(1), replica: ReplicaId(1), role: ReplicaRole::Voter };
        let descriptor = RangeDescriptor {
            id: RangeId(1),
            epoch: Epoch::default(),
            spans: Span::all().into(),
            replicas: vec![replica],
        };
        Box::pin(std::future::ready(Ok((descriptor, Some(NodeId(1))))))
    }
}

struct Cost {
    allocations: u64,
    messages: u64,
    numbers: u64,
}

async fn cost<F: Future<Output = TxnResult<()>>>(is_local: bool, run: impl Fn(TxnClient) -> F) -> Cost {
    let world = Arc::new(Instant::default());
    let client = TxnClient::new(kv_cluster::env(), NodeId(1), world.clone(), world.clone(), world.clone());
    let client = if is_local { client.with_local_ranges(world.clone()) } else { client };
    // These fill the range cache, and allocate every shard of the node's list of lock holders.
    client.read_one(Timestamp(1), &Key::from("k")).await.unwrap();
    for _ in 0..20 {
        run(client.clone()).await.unwrap();
    }
    let before = (ALLOCATIONS.get(), world.messages.load(Ordering::Relaxed), world.numbers.load(Ordering::Relaxed));
    run(client).await.unwrap();
    Cost {
        allocations: ALLOCATIONS.get() - before.0,
        messages: world.messages.load(Ordering::Relaxed) - before.1,
        numbers: world.numbers.load(Ordering::Relaxed) - before.2,
    }
}

#[tokio::test(start_paused = true)]
async fn a_point_read() {
    let key = Key::from("k");
    let cost = cost(false, |client| {
        let key = key.clone();
        async move {
            let txn = client.begin(TxnOptions::default()).await?;
            txn.begin_statement().await?;
            let row = txn.reads().get(txn.snapshot(), std::slice::from_ref(&key), None).await?;
            assert!(row[0].is_some());
            txn.commit().await.map(|_| ())
        }
    })
    .await;
    assert_eq!((cost.messages, cost.numbers), (1, 1));
    // The stub range allocates a future, the list of results and the list of rows. The coordinator allocates two
    // futures, the list of reads and the list of values. The transaction allocates its state and its read set.
    assert!(cost.allocations <= 3 + 4 + 2, "{}", cost.allocations);
}

#[tokio::test(start_paused = true)]
async fn a_point_write() {
    let (key, value) = (Key::from("k"), Bytes::from_static(b"v"));
    let cost = cost(false, |client| {
        let (key, value) = (key.clone(), value.clone());
        async move {
            let txn = client.begin(TxnOptions::default()).await?;
            txn.begin_statement().await?;
            txn.reads().get(txn.snapshot(), std::slice::from_ref(&key), None).await?;
            txn.writes().put(key, Some(value), false)?;
            txn.commit().await.map(|_| ())
        }
    })
    .await;
    assert_eq!((cost.messages, cost.numbers), (2, 1));
    // As above, plus one more future in the stub. The coordinator adds two futures and the list of mutations that is
    // sent.
    // The transaction allocates its state and four of its lists.
    assert!(cost.allocations <= 7 + 1 + 3 + 5, "{}", cost.allocations);
}

#[tokio::test(start_paused = true)]
async fn a_local_point_read_allocates_only_its_state_and_read_set() {
    let cost = cost(true, |client| async move {
        let txn = client.begin(TxnOptions::default()).await?;
        txn.begin_statement().await?;
        let snapshot = txn.register(txn.snapshot());
        assert!(txn.reads().get_now(snapshot.get(), b"k", None).unwrap()?.is_some());
        drop(snapshot);
        // A session keeps both beyond the commit.
        let _handle = txn.locks().handle();
        let _report = txn.commit_report();
        txn.commit().await.map(drop)
    })
    .await;
    assert_eq!((cost.messages, cost.numbers, cost.allocations), (0, 1, 2));
}

#[tokio::test(start_paused = true)]
async fn an_undated_read_fetches_no_timestamp() {
    let cost = cost(true, |client| async move {
        let known = CatalogTimestamp { at: Timestamp(1), catalog: Timestamp::ZERO, unsettled: false };
        let txn = client.begin_undated(known, TxnOptions::default());
        txn.begin_statement().await?;
        assert!(txn.reads().get_now(txn.snapshot(), b"k", None).unwrap()?.is_some());
        txn.commit().await.map(drop)
    })
    .await;
    assert_eq!((cost.messages, cost.numbers, cost.allocations), (0, 0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_local_update_sends_no_request() {
    let cost = cost(true, |client| async move {
        let lock = LockSpec { mode: LockMode::NoKeyUpdate, wait: LockWait::Block { timeout: None }, absent_too: false };
        let txn = client.begin(TxnOptions::default()).await?;
        txn.begin_statement().await?;
        let row = txn.reads().get_now(txn.snapshot(), b"k", Some(lock)).unwrap()?;
        txn.writes().put(Key::from("k"), row, false)?;
        txn.commit().await.map(drop)
    })
    .await;
    assert_eq!((cost.messages, cost.numbers), (0, 1));
    // The stub range allocates a future. So does the coordinator.
    // The other allocations are the transaction's state and its lists.
    assert!(cost.allocations <= 1 + 1 + 8, "{}", cost.allocations);
}
