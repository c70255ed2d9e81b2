//! All integration tests of this crate in one binary: each would link everything below it once more.
//! The architecture test checks that no file is missing here.
#![expect(clippy::disallowed_methods, reason = "a test is its own host")]

mod clearing;
mod cluster;
mod colocated;
mod contention;
mod damage;
mod deferred;
mod disk_work;
mod entries;
mod export;
mod follower_reads;
mod leases;
mod locks;
mod members;
mod merges;
mod node_leases;
mod one_node;
mod queues;
mod raft_threads;
mod recovery;
mod replication;
mod room;
mod runs;
mod slow_nodes;
mod snapshots;
mod span_sets;
mod splits;
mod three_nodes;
mod transactions;
mod undated_reads;
