//! # A whole cluster in one thread, from one seed
//!
//! The nodes are production code, from `node`'s assembly down. Their environment is simulated:
//!
//! ```text
//!              nodes: ranges, placement, txn, sql …                production code
//!   ───────────────────────────────────────────────────────────
//!   Host            Network              MemoryDisk                simulated
//!   time, tasks,    delay, loss, order,  what a crash loses
//!   randomness      partitions           and what it keeps
//!   ───────────────────────────────────────────────────────────
//!   World: one seed, one tokio thread with paused time, the trace, the violations
//! ```
//!
//! Time jumps from timer to timer, so a simulated minute takes only as long as its work. Every event is hashed into a
//! trace. If one seed gives two hashes, some code has bypassed `env` (a clock, the order of a random hash map), which
//! is a bug.
//!
//! ## Parts
//! * [`World`]: the runtime, the seed, the trace.
//! * [`SimHost`]: one process of one node: its clocks (with offset and drift), its tasks (which end when it
//!   crashes, stop when it is paused), its randomness.
//! * [`SimNetwork`]: the links between processes, with faults.
//! * [`workload`]: the clients, and the invariants that they check.

mod cluster;
mod fault;
pub mod faults;
mod gateway;
mod host;
mod invariant;
mod network;
mod outage;
mod processor;
mod random;
mod region_loss;
mod report;
mod reshaping;
mod rhythm;
mod run;
mod setting;
mod shrink;
mod trace;
pub mod workload;
mod world;

pub use cluster::SimCluster;
pub use fault::Fault;
pub use faults::FaultNumber;
pub use gateway::{Gateway, Gateways, Outcome};
pub use host::{Ambush, ClockFaults, DiskDelay, SimHost};
pub use invariant::LogMatching;
pub use network::{LinkFaults, SimNetwork};
pub use processor::Processor;
pub use random::Random;
pub use report::{Counts, SimReport};
pub use run::{SimOptions, simulate, simulate_twice};
pub use shrink::{Shrunk, shrink};
pub use trace::{Event, TraceEvent, TraceHash};
pub use world::{SEEDS_REPLAY, Violation, World};
