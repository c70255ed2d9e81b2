//! What the sessions of a node share, and how they reach the rest of the cluster.

pub mod providers;
