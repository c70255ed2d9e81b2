//! The last day of each node, for the console: traffic, resources, statements and events.
//!
//! ```text
//!   every 2 s:    traffic, resources ─┐               ┌─► Archive: the node's own store, every minute and at a stop
//!   every minute: statements ─────────┼─► Recorder ───┤
//!   as they occur: events ────────────┘               └─► Collector of the node that serves a page
//! ```
//!
//! A node records only itself. Every node fetches and keeps the resources of the others, so the history of a node stays
//! in the charts after the node has died. Nothing here needs a quorum.
//!
//! Replicated time series would fail when the cluster does, and would keep its ranges awake. A node's history is lost
//! with its disk. A period keeps only its largest statements, so a sum over periods can undercount one.

mod archive;
mod collector;
mod history;
mod keys;
mod periods;
pub mod process;
mod recorder;
mod resources;
mod series;
mod traffic;

pub use self::collector::{Collector, FORMAT, Probe};
pub use self::recorder::Recorder;
pub use self::resources::{Meters, gauges};
pub use self::series::{Heatmap, Totals};
pub use self::traffic::Traffic;
