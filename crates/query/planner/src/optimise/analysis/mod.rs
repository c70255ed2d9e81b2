//! Facts that passes derive from logical plans and their expressions.

pub mod datetimes;
mod distribution;
pub mod estimate;
pub mod fit;
pub mod implication;
pub mod indexes;
pub mod inverted;
pub mod lateral;
pub mod nulls;
pub mod order;
pub mod partition_keys;
pub mod range_size;
pub mod sargs;
pub mod selectivity;
pub mod set_functions;
pub mod sides;
pub mod simplify;
pub mod slots;
pub mod uniqueness;
