//! # Consistency checks of client histories
//!
//! Each client records its requests and their responses in the order of time. A checker reads this [`History`]
//! afterwards, reports the guarantees that it violates, and shows the transactions involved. It knows nothing of the
//! database, so the same code checks the simulator's runs, real clusters and other databases.
//!
//! ```text
//!   clients ──► History ──► check ──► Verdict          anomalies by name, each with an explanation
//!                  │          ▲
//!                  └─► file ──┘                        a failed run can be checked again
//! ```
//!
//! A checker counts steps and has no clock, so a verdict is the same on every machine. It holds a whole history in
//! memory.
//!
//! The tests have a history for each anomaly, and an in-memory store with switchable bugs, each of which must be
//! detected. `CAIRN_CHECKER_TXNS=1000000` runs that store without bugs for longer.
//!
//! ## Outcomes
//! Every operation is *invoked*, and later completes as one of these:
//! * `ok`: it was acknowledged, so it has taken effect and its results are valid;
//! * `fail`: it has had no effect, and never will;
//! * `info`: the outcome is unknown. The operation may take effect at any time after its start, or never. Its process
//!   id is not used again.
//!
//! Recording an unknown outcome as `fail` causes false alarms. Recording a failure as `info` only weakens the check.
//!
//! ## The checkers
//!
//! | module | what clients do | what must hold |
//! | --- | --- | --- |
//! | [`append`] | transactions that read lists and append to them | strict serializability, and each weaker level |
//! | [`register`] | reads, writes, deletions and compare-and-set of single keys | linearizability |
//! | [`set`] | inserts, reads of whole sets | an element that was acknowledged or read is in all later reads |
//! | [`long_fork`] | single writes, reads of several keys | all readers see the writes in one order |
//! | [`causal`] | blind inserts, reads of whole groups | a read that sees a write sees all that were acknowledged before that write began |
//! | [`g2`] | two transactions look for rows and insert one if there are none | at most one of them succeeds |
//! | [`monotonic`] | inserts of the highest value plus one | values, real time and commit timestamps have one order; reads never go back |
//! | [`sequential`] | consecutive writes, reads in the opposite order | no write is visible without the earlier ones |
//! | [`upsert`] | concurrent upserts of one unique key | there is one row, which counts every upsert |
//!
//! [`index`] takes no history. It compares an index with its table, as one transaction sees both.
//!
//! All checkers take nearly linear time except [`register`], whose problem is NP-complete. It works key by key, and
//! reports "unknown" after a limited number of steps.

mod any_workload;
mod checked;
mod graph;
mod history;
mod text;
mod verdict;

pub mod append;
pub mod causal;
pub mod g2;
pub mod index;
pub mod load;
pub mod long_fork;
pub mod monotonic;
pub mod register;
pub mod sequential;
pub mod set;
pub mod upsert;

pub use any_workload::check_text;
pub use checked::Checked;
pub use history::{Call, Event, History, Kind, Malformed, Operation, Outcome, Process};
pub use load::Load;
pub use text::BadText;
pub use verdict::{Anomaly, Counts, Level, Verdict};

type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;
type Set<T> = hashbrown::HashSet<T, foldhash::fast::FixedState>;
