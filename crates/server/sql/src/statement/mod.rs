//! The statement runner: the one way in which SQL is run, for clients and for routines alike.
//!
//! ```text
//! StatementContext ─ snapshot ─ planning ─ table locks ─► Execution ─► rows
//!        ▲                                                    │
//!        └──────────── nested() ◄── function, trigger ◄───────┘ (host)
//! ```
//!
//! * [`StatementContext`] is what one statement runs in. [`StatementContext::nested`] makes one for a routine's body.
//! * [`runner`] starts a statement, which is then an [`Execution`]. A simple query drains it; a portal or a cursor keeps it.
//! * [`shortcut`] decides whether a client's statement can do with fewer requests between nodes.
//! * [`retry`] is the only loop that runs a statement or a transaction again. A nested statement restarts by
//!   itself only if the enclosing ones cannot.
//! * [`transaction`] begins and rolls back the session's [`Block`](block::Block), and [`commit`] commits it.
//! * Statements without a plan, and routines, are implemented above this module and reached through [`Dispatch`].

mod after_commit;
mod amcheck;
pub mod audit;
pub mod block;
mod by_name;
mod caches;
pub mod commit;
mod compiled;
mod context;
pub mod cursor;
pub mod describe;
mod dispatch;
mod dump_clients;
mod error_context;
pub mod execution;
mod forward;
mod forward_query;
mod guard;
pub mod history;
mod host;
mod large_objects;
pub mod latest_schema;
pub mod locks;
mod loops;
pub mod named;
mod nested;
pub mod newer_relations;
mod open_objects;
mod output;
pub mod owner_settings;
mod parameters;
pub mod planning;
pub mod portal;
mod prepared_wait;
mod privileges;
pub mod proxy;
pub mod replication;
mod restricted;
mod results;
pub mod retry;
mod row_styles;
pub mod runner;
pub mod server_file;
mod session_context;
mod settings_guard;
mod settings_mark;
pub mod shortcut;
pub mod snapshot;
mod spare;
pub mod speculation;
mod table_functions;
pub mod table_reads;
mod text_search;
pub mod transaction;
pub mod two_phase;
mod undated;
mod validation;

pub use statement_cache::{Planned, Prepared};

pub use self::context::{Placement, StatementContext};
pub use self::dispatch::{Command, Dispatch, RoutineCall};
pub use self::error_context::name_location;
pub use self::execution::{Execution, ResultShape};
pub use self::loops::{PinnedCursor, SuspendedQuery};
pub use self::nested::Subtransaction;
pub use self::output::{Formats, Mark, Output, ResultRows, TransactionStatus, send_rows};
pub use self::parameters::BoundParameters;
pub use self::planning::Request;
pub use self::results::{ResultWriter, StoredResult};
pub use self::session_context::{Prefetched, SessionContext};
