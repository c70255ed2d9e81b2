//! Incremental materialized views: the job that keeps each of them current, and the work of REFRESH.
//!
//! Both run the same rounds. A view stores its own position, under a lock, so they need not know of each other, and a job needs
//! neither a checkpoint nor a fence.

mod inheritance;
mod job;
mod maintainer;
mod refresh;

pub use self::job::ViewJobs;
pub use self::refresh::catch_up_view;
