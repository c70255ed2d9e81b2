//! Incremental materialized views: computing one, and moving it from one timestamp to a later one.
//!
//! A *delta* is a bag of rows with weights: +1 for each copy that a result has gained, and -1 for each that it has lost. Each
//! operator of the view's circuit turns the deltas of its inputs into its own.
//!
//! ```text
//!   UPDATE orders SET amount = 7 WHERE id = 1       orders      -(ann, 5)  +(ann, 7)      from the MVCC history
//!                                                   join        -(oslo, 5) +(oslo, 7)     looks ann up, then and now
//!                                                   group       -(oslo, 40) +(oslo, 42)   updates oslo's stored sum
//!                                                   the view    one row is updated
//! ```
//!
//! The method is that of DBSP (Budiu et al., 2023). A join needs indexes on its sources, and a round holds its changes
//! in memory. With triggers, writers would conflict on groups. Stored inputs of joins would copy each source for each
//! view.
//!
//! Any other operator, such as `array_agg`, a window or a subquery, runs at both timestamps for the groups or rows that a change
//! concerns.
//!
//! The job runs the whole query again after:
//!
//! * a truncation or rewrite of a source, or a change of its partitions or children, if that concerns more than 100,000
//!   rows;
//! * a change of a definition on which the query relies;
//! * a restore, or a copy of the database. A branch continues from its parent's state, unless that contains OIDs;
//! * a transaction whose changes exceed the owner's `statement_memory`, or a pause of more than an hour;
//! * CREATE or REFRESH in a transaction that had changed a source or the schema. The view has no timestamp until then.
//!
//! # Invariants
//!
//! * If a view has a [`Progress`], its rows and its state are those of its query at that timestamp. One transaction writes all
//!   three, under the lock of the progress.
//! * A delta removes only rows of the old result, and adds only rows of the new one. No expression sees a version of a row from
//!   between the two timestamps, or a pair of rows that never existed together.
//! * No count becomes negative. Where one would, the round fails, and the caller computes the view again.

mod bag;
mod build;
mod check;
mod consistency;
mod fold;
mod groups;
mod join;
mod progress;
mod reader;
mod recompute;
mod round;
mod row_changes;
mod rows;
mod source;
mod spellings;
mod state;

pub use self::build::build;
pub use self::check::check;
pub use self::progress::Progress;
pub use self::reader::{Reader, ViewPlan};
pub use self::round::apply;
pub use self::row_changes::RowChanges;
