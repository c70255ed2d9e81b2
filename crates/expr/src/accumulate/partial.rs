//! Partial aggregation: states that are computed apart and merged later.
