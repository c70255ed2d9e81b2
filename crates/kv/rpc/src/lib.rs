//! The messages and the transport between nodes.
//!
//! The storage side (`ranges`) and the gateway side (`txn`, `sql`) depend on each other only through
//! this crate. The frequent messages are plain Rust types.
//!
//! * [`range`]: requests to one range: reads, locks, the commit protocol, administration.
//! * [`cluster`]: the oracle, the node registry, the directory.
//! * [`branch`]: the links of branches, and reads through them.
//! * [`fetch_log`]: a node's requests to the oracle, which its leaders date their reads by.
//! * [`load`]: the estimated processor time of ranges and nodes.
//! * [`prepared`]: prepared transactions.
//! * [`retention`]: protected timestamps and garbage collection.
//! * [`Network`]: delivers a message to a node. A call to the node itself is a plain function call, without encoding,
//!   copying or a thread hop. [`TcpNetwork`] connects processes, and [`InProcessNetwork`] connects the nodes of one
//!   process, also in tests and in the simulator.
//! * [`local`]: reads and one-range commits at a replica on this node, without a message.
//! * [`leader`]: the retry loop that finds the leader of a range.
//! * [`codec`]: the wire encoding.
//!
//! Messages may be lost, duplicated and reordered, and each request's documentation says why that is harmless. After
//! [`NetworkError::Unreachable`] or [`NetworkError::Timeout`] it is unknown whether the request was executed.

pub mod branch;
pub mod cluster;
pub mod fetch_log;
pub mod forward;
pub mod knobs;
pub mod leader;
pub mod load;
pub mod local;
pub mod prepared;
pub mod range;
pub mod retention;

mod batch;
pub mod codec;
pub mod disks;
mod error;
pub mod fuzzing;
mod in_process;
mod network;
mod tcp;
#[cfg(test)]
mod testing;

pub use error::{AskError, KvError, KvResult, NetworkError};
pub use in_process::{Content, Fate, InProcessEndpoint, InProcessNetwork, Message, Passage, Process};
pub use network::{
    BoxFuture, Lane, LinkHealth, Network, RaftEnvelope, Request, Response, Service, Transport, prompt_response,
};
pub use tcp::{Claim, Listening, TcpNetwork};
