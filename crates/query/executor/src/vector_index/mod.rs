//! Vector indexes (`hnsw` and `ivfflat`): a tree of k-means clusters, and a log of the rows that have changed since.
//!
//! ```text
//!   writers ──append──►  log  ──merge──►        root          a node is one key-value pair: a centroid,
//!                                              ╱    ╲         and a short code of each member
//!                                          inner    inner     members are nodes, 8 bits for each dimension
//!                                          ╱   ╲    ╱   ╲
//!                                       leaf leaf  leaf leaf  members are rows, 1 bit for each dimension
//! ```
//!
//! A writer reads nothing. It appends an entry under its transaction's id, so it conflicts with no other writer and with no merge.
//! A *merge* takes entries from the log, and places those rows as its snapshot shows them. The order of the entries therefore does
//! not matter. It also splits and dissolves nodes. A search takes candidates from the whole log and from the nearest leaves, and
//! then reads their rows, so an outdated member costs time and is never returned.
//!
//! **Invariant**: at every timestamp, a row either has an entry in the log, or the tree agrees with it. CHECK TABLE verifies that.
//!
//! The tree follows SPANN and SPFresh (Chen et al., 2021; Xu et al., 2023), and the codes RaBitQ (Gao and Long, 2024).

mod candidates;
mod check;
mod codes;
mod format;
mod k_means;
mod maintenance;
mod node;
mod node_cache;
mod rank;
mod rows;
mod settings;
mod shortlist;
mod space;
mod tree;

pub(crate) use self::candidates::{Candidates, rank};
pub(crate) use self::check::first_fault;
pub(crate) use self::format::VectorFormat;
pub use self::maintenance::{MergeProgress, build, merge};
pub(crate) use self::rows::IndexedRows;
pub(crate) use self::settings::SearchSettings;
pub(crate) use self::space::Space;
