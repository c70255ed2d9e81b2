//! The keys of shapes, cubes, geometries and geographies in GiST and SP-GiST indexes (docs/internals/decisions/0110).
//!
//! They extend [`range_keys`](crate::range_keys) to two and three dimensions. A value has one key, from its bounding box:
//!
//! ```text
//! dimensions (1 byte)   size class (1)   the lower corner in Z-order   the upper corner, unless it is the same
//! ```
//!
//! The first two bytes are its *group*. No side of a box of class `c` is as long as 4<sup>c</sup>, so within a group any
//! condition confines the lower corner to a box. Z-order interleaves the bits of the coordinates:
//!
//! ```text
//!  5  7 | 13 15      The box with 3, 6, 9 and 12 lies in the keys from 3 to 12. A search reads a short page of them.
//!  4  6 | 12 14      If that does not reach the end, it halves the box at its highest bit, into 3..=6 and 9..=12, and
//! ------+------      goes on halving toward the last key that it has read. So it skips foreign keys only where there
//!  1  3 |  9 11      are many, and needs to know nothing about the scale or the density of the data.
//!  0  2 |  8 10
//! ```
//!
//! A search for neighbours halves toward its target instead, down to cells that are as dense as the page that it has read.
//!
//! A value without a usable box, such as one with a NaN, has no dimensions, and every search finds it. Coordinates are
//! rounded, and a cube counts only with its first three dimensions, so a search finds a superset. The keys are stored, and
//! must not change.

mod bounds;
mod entry;
mod search;

pub use bounds::is_spatial;
pub use entry::{Entry, key_of};
pub use search::{Metric, Piece, Region, Relation, Target};
